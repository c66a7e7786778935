package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// folderCalls has the calls that a folder may forbid although it permits new files, as an append-only folder or a
// mounted bucket does.
type folderCalls struct {
	rename func(from, to string) error
	link   func(from, to string) error
	remove func(path string) error
}

func systemFolder() folderCalls {
	return folderCalls{rename: os.Rename, link: os.Link, remove: os.Remove}
}

// errPartialRemains means that replaceFile has succeeded except for the removal of the partial file.
var errPartialRemains = errors.New("its temporary copy remains")

// replaceFile moves the closed file partial to path. It follows a symbolic link at path, and preserves permissions,
// owner, hard links and, on Linux, the ACL. If a rename cannot do that, or fails, the content is linked or copied, and
// partial is then removed.
func (f folderCalls) replaceFile(path, partial string) error {
	resolved, err := filepath.EvalSymlinks(path)
	isNew := err != nil
	if isNew {
		resolved = path
	}
	if (isNew || copyAttributes(partial, resolved)) && f.rename(partial, resolved) == nil {
		return syncName(path)
	}
	if err := f.linkOrCopy(resolved, partial, isNew); err != nil {
		return fmt.Errorf("replace %s: %w; the complete output is in %s", path, err, partial)
	}
	if err := f.remove(partial); err != nil {
		return fmt.Errorf("%s is complete, but %w: %w", path, errPartialRemains, err)
	}
	return nil
}

// copyAttributes gives partial the owner, ACL and mode of path, and reports whether it can take the place of path.
// A rename would leave other hard links with the old content.
func copyAttributes(partial, path string) bool {
	info, err := os.Stat(path)
	if err != nil || !hasOneLink(path, info) {
		return false
	}
	// The mode comes last, because it would make the entries of an inherited ACL effective.
	return copyOwner(partial, info) && copyACL(partial, path) && os.Chmod(partial, info.Mode().Perm()) == nil
}

// linkOrCopy gives path the content of partial. A new file is a hard link if possible, because an append-only folder
// would keep a copy that fails halfway.
func (f folderCalls) linkOrCopy(path, partial string, isNew bool) error {
	if isNew && f.link(partial, path) == nil {
		return syncName(path)
	}
	return f.copyFile(path, partial, isNew)
}

// copyFile copies the content of partial to path. A new file gets the permissions of partial, and is removed if the
// copy fails.
func (f folderCalls) copyFile(path, partial string, isNew bool) error {
	from, err := os.Open(partial)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	flag := os.O_TRUNC
	if isNew {
		flag = os.O_CREATE | os.O_EXCL
	}
	to, err := os.OpenFile(path, os.O_WRONLY|flag, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	switch err = cmp.Or(err, to.Sync(), to.Close()); {
	case err == nil && isNew:
		return syncName(path)
	case err == nil, isNew && f.remove(path) == nil:
		return err
	}
	return fmt.Errorf("%w; the file is incomplete", err)
}

// overwriteFile gives the existing file at path a new content of the given size. It first appends the part that needs
// more space, so that a full disk leaves the old content intact. If the file is damaged, the error names a copy of the
// new content.
func overwriteFile(path string, content io.ReaderAt, size int64) error {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	oldSize, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	write := func(from, to int64) error {
		_, err := io.Copy(io.NewOffsetWriter(file, from), io.NewSectionReader(content, from, to-from))
		return cmp.Or(err, file.Sync())
	}
	overlap := min(oldSize, size)
	err = write(overlap, size)
	if err != nil && file.Truncate(oldSize) == nil {
		return fmt.Errorf("%w; %s is unchanged", err, path)
	}
	if err == nil {
		err = cmp.Or(file.Truncate(size), write(0, overlap), file.Close())
	}
	if err == nil {
		return nil
	}
	kept, keepErr := keepCopy(io.NewSectionReader(content, 0, size))
	if keepErr != nil {
		return fmt.Errorf("%w; %s is incomplete, and no copy of the output could be kept: %w", err, path, keepErr)
	}
	return fmt.Errorf("%w; %s is incomplete; the complete output is in %s", err, path, kept)
}

// keepCopy saves content in a temporary file that only its owner can read, and returns that file's name.
func keepCopy(content io.Reader) (string, error) {
	file, err := os.CreateTemp("", "tikvx-*.output")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(file, content)
	if err = cmp.Or(err, file.Sync(), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}
