package main

import (
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

// aclWithReader returns an ACL that gives access only to the owner, and read access to one more user.
func aclWithReader(t *testing.T, uid uint32) []byte {
	type entry struct {
		Tag, Permissions uint16
		ID               uint32
	}
	const version, owner, user, group, mask, others, noID = 2, 1, 2, 4, 16, 32, 1<<32 - 1
	acl, err := binary.Append([]byte{version, 0, 0, 0}, binary.LittleEndian,
		[]entry{{owner, 6, noID}, {user, 4, uid}, {group, 0, noID}, {mask, 4, noID}, {others, 0, noID}})
	require.NoError(t, err)
	return acl
}

// requireAccess checks that a file has the mode 0640 and the given ACL, or none if want is nil.
func requireAccess(t *testing.T, path string, want []byte) fs.FileInfo {
	t.Helper()
	acl := make([]byte, maxAttributeSize)
	size, err := syscall.Getxattr(path, aclAttribute, acl)
	if want == nil {
		require.ErrorIs(t, err, syscall.ENODATA)
	} else {
		require.NoError(t, err)
		require.Equal(t, want, acl[:size])
	}
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Equal(t, fs.FileMode(0o640), info.Mode())
	return info
}

func TestReplacedFileKeepsItsACL(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "k", "new")
	own, inherited := aclWithReader(t, 1234), aclWithReader(t, 5678)
	for name, c := range map[string]struct{ file, directory []byte }{
		"none": {}, "file": {file: own}, "directory": {directory: inherited}, "both": {own, inherited},
	} {
		t.Run(name, func(t *testing.T) {
			path := existingBackup(t)
			require.NoError(t, os.Chmod(path, 0o640))
			if c.file != nil {
				require.NoError(t, syscall.Setxattr(path, aclAttribute, c.file, 0))
			}
			if c.directory != nil {
				require.NoError(t, syscall.Setxattr(filepath.Dir(path), "system.posix_acl_default", c.directory, 0))
			}
			before := requireAccess(t, path, c.file)
			cli{t: t, pd: u.pd}.expect("", "get", "k", "-o", path)
			require.False(t, os.SameFile(before, requireAccess(t, path, c.file)), "the file was not replaced atomically")
			requireDirectory(t, path, map[string]string{"backup": "new"})
			if c.directory != nil {
				cli{t: t, pd: u.pd}.expect("", "get", "k", "-o", path+"-new")
				requireAccess(t, path+"-new", c.directory)
			}
		})
	}
}
