package backup

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tikvx/tikvx/internal/dumpfile"
)

// disk is the folder as Run uses it. Tests replace it with one that fails and loses writes.
type disk interface {
	fs.FS
	// lock creates the folder if necessary, and fails with ErrInUse if it is locked.
	lock() (io.Closer, error)
	create(name string) (diskFile, error)
	rename(from, to string) error
	remove(name string) error
	// sync makes the names in the folder durable.
	sync() error
}

type diskFile interface {
	io.WriteCloser
	Sync() error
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

// commit renames a staged file to its final name, and syncs the folder. After an error it removes the file.
func commit(d disk, name string) error {
	if err := d.rename(name+partialSuffix, name); err != nil {
		discard(d, name)
		return err
	}
	err := d.sync()
	if err != nil {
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
}

func (d osDisk) lock() (io.Closer, error) {
	if err := makeDir(d.path); err != nil {
		return nil, err
	}
	return lockFile(filepath.Join(d.path, lockName))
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
	return syncDir(parent)
}

func (d osDisk) create(name string) (diskFile, error) {
	return os.OpenFile(filepath.Join(d.path, name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

func (d osDisk) rename(from, to string) error {
	return os.Rename(filepath.Join(d.path, from), filepath.Join(d.path, to))
}

func (d osDisk) remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }

func (d osDisk) sync() error { return syncDir(d.path) }
