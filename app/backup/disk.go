package backup

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// disk is the folder as Run uses it. Tests replace it with one that fails and loses writes.
//
// Reads follow the folder's path, and so see what other readers see. Changes go to the directory that was locked, even
// if the path now leads to another one.
type disk interface {
	fs.FS
	// lock creates the folder if necessary, and fails with ErrInUse if it is locked.
	lock() (io.Closer, error)
	// checkLock fails with ErrFolderLost unless the path leads to the file that lock has locked.
	checkLock() error
	create(name string) (diskFile, error)
	// overwrite opens an existing file for writing from its start, and keeps its content.
	overwrite(name string) (diskFile, error)
	rename(from, to string) error
	remove(name string) error
	// sync makes the names in the folder durable.
	sync() error
}

type diskFile interface {
	io.WriteCloser
	Sync() error
}

// guardedDisk is a disk that changes a name only after check has succeeded.
type guardedDisk struct {
	disk
	check func() error
}

func (d guardedDisk) create(name string) (diskFile, error) {
	if err := d.check(); err != nil {
		return nil, err
	}
	return d.disk.create(name)
}

func (d guardedDisk) rename(from, to string) error {
	if err := d.check(); err != nil {
		return err
	}
	return d.disk.rename(from, to)
}

func (d guardedDisk) remove(name string) error {
	if err := d.check(); err != nil {
		return err
	}
	return d.disk.remove(name)
}

// publish writes a file so that it is complete or absent after a crash. It returns the file's size.
func publish(d disk, name string, write func(io.Writer) error) (int64, error) {
	size, err := stage(d, name, write)
	if err != nil {
		return 0, err
	}
	return size, commit(d, name)
}

// stage writes and syncs the file name+partialSuffix, and returns its size. After an error it removes the file.
func stage(d disk, name string, write func(io.Writer) error) (int64, error) {
	file, err := d.create(name + partialSuffix)
	if err != nil {
		return 0, err
	}
	counter := countingWriter{w: file}
	w := bufio.NewWriterSize(&counter, dumpfile.BlockSize)
	err = write(w)
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = file.Sync()
	}
	if err := cmp.Or(err, file.Close()); err != nil {
		discard(d, name)
		return 0, err
	}
	return counter.size, nil
}

// commit renames a staged file to its final name, and syncs the folder. After an error it removes the file,
// unless that has replaced the settings.
func commit(d disk, name string) error {
	if err := d.rename(name+partialSuffix, name); err != nil {
		discard(d, name)
		return err
	}
	err := d.sync()
	if err != nil && name != settingsName {
		_ = d.remove(name) // a base is retried under a new name, so failed attempts would pile up
	}
	return err
}

// discard removes a partial file. If that fails, the next run removes it.
func discard(d disk, name string) { _ = d.remove(name + partialSuffix) }

type countingWriter struct {
	w    io.Writer
	size int64
}

// Write implements [io.Writer].
func (c *countingWriter) Write(p []byte) (int, error) {
	c.size += int64(len(p))
	return c.w.Write(p)
}

// osDisk is a directory of the operating system. What it creates is private to the user.
type osDisk struct {
	fs.FS
	path string
	// root and locked are the open directory and its lock file, once lock has succeeded.
	root   *os.Root
	locked *os.File
}

func newOSDisk(path string) *osDisk { return &osDisk{FS: os.DirFS(path), path: path} }

func (d *osDisk) lock() (_ io.Closer, err error) {
	if err := makeDir(d.path); err != nil {
		return nil, err
	}
	if d.root, err = os.OpenRoot(d.path); err != nil {
		return nil, err
	}
	if d.locked, err = lockFile(filepath.Join(d.path, lockName)); err != nil {
		_ = d.root.Close() // nothing was written
		return nil, err
	}
	return d, nil
}

// Close releases the lock.
func (d *osDisk) Close() error { return errors.Join(d.locked.Close(), d.root.Close()) }

func (d *osDisk) checkLock() error {
	own, err := d.locked.Stat()
	// The lock must be both in the directory that is read and in the one that is written.
	for _, dir := range []fs.FS{d.FS, d.root.FS()} {
		switch found, statErr := fs.Stat(dir, lockName); {
		case errors.Is(statErr, fs.ErrNotExist):
			return fmt.Errorf("%w: %s is gone", ErrFolderLost, lockName)
		case statErr != nil || err != nil:
			return cmp.Or(statErr, err)
		case !os.SameFile(own, found):
			return fmt.Errorf("%w: %s was replaced", ErrFolderLost, lockName)
		}
	}
	return nil
}

// makeDir durably creates a directory and its parents.
func makeDir(path string) error {
	parent := filepath.Dir(filepath.Clean(path))
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || parent == path {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return syncDir(os.Open, parent)
}

func (d *osDisk) create(name string) (diskFile, error) {
	return d.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

func (d *osDisk) overwrite(name string) (diskFile, error) {
	return d.root.OpenFile(name, os.O_WRONLY, 0)
}

func (d *osDisk) rename(from, to string) error { return d.root.Rename(from, to) }

func (d *osDisk) remove(name string) error { return d.root.Remove(name) }

func (d *osDisk) sync() error { return syncDir(d.root.Open, ".") }
