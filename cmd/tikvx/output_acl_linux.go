package main

import (
	"errors"
	"syscall"
)

const (
	// aclAttribute is the extended attribute that stores a file's POSIX access control list (ACL).
	aclAttribute = "system.posix_acl_access"
	// maxAttributeSize is Linux's limit on the value of an extended attribute, in bytes.
	maxAttributeSize = 64 << 10
)

// copyACL gives partial the ACL of path, and reports whether it has succeeded. The group bits of a file with an ACL are
// the ACL's mask, so the mode alone would grant the owning group what only named users had. If path has no ACL, copyACL
// removes the one that partial may have inherited from its directory.
func copyACL(partial, path string) bool {
	acl := make([]byte, maxAttributeSize)
	size, err := syscall.Getxattr(path, aclAttribute, acl)
	switch {
	case err == nil:
		return syscall.Setxattr(partial, aclAttribute, acl[:size], 0) == nil
	case meansNoACL(err):
		err = syscall.Removexattr(partial, aclAttribute)
		return err == nil || meansNoACL(err)
	}
	return false
}

// meansNoACL reports whether err says that a file has no ACL, or that its file system supports none.
func meansNoACL(err error) bool {
	return errors.Is(err, syscall.ENODATA) || errors.Is(err, errors.ErrUnsupported)
}
