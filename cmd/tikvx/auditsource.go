package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/tikvx/tikvx/app/audit"
)

// auditSources are the inputs of an audit, which reads each of them twice.
type auditSources struct {
	list []audit.Source
	// copies are temporary files with the inputs that can be read only once: standard input and pipes.
	copies []*os.File
}

// open checks that each input is named once, and copies those that are not regular files. "-" is standard input.
func (a *auditSources) open(ctx context.Context, s *streams, names []string) error {
	infos := make([]os.FileInfo, len(names))
	for i, name := range names {
		var err error
		if infos[i], err = statInput(s, name); err != nil {
			return err
		}
		for j, other := range infos[:i] {
			if name == names[j] || os.SameFile(infos[i], other) {
				return usageError(name + " and " + names[j] + " are the same file")
			}
		}
	}
	for i, name := range names {
		var err error
		switch {
		case name == "-":
			if isTerminal(s.in) {
				s.note("paste the record, and end it with a line of only Ctrl-D (on Windows Ctrl-Z)")
			}
			err = a.copy(ctx, "standard input", func() (io.ReadCloser, error) { return io.NopCloser(s.in), nil })
		case infos[i].Mode().IsRegular():
			a.add(ctx, name, func() (io.ReadCloser, error) { return os.Open(name) })
		default:
			err = a.copy(ctx, name, func() (io.ReadCloser, error) { return os.Open(name) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// statInput describes a file or a pipe; nil is a standard input of which nothing is known.
func statInput(s *streams, name string) (info os.FileInfo, err error) {
	if name == "-" {
		if file, ok := s.in.(*os.File); ok {
			info, _ = file.Stat() // reading it reports the failure
		}
		return info, nil
	}
	if info, err = os.Stat(name); err != nil {
		return nil, usageError(err.Error())
	}
	if !info.Mode().IsRegular() && info.Mode()&os.ModeNamedPipe == 0 {
		return nil, usageError(name + " is no file or pipe")
	}
	return info, nil
}

func (a *auditSources) add(ctx context.Context, name string, open func() (io.ReadCloser, error)) {
	a.list = append(a.list, audit.Source{Name: name, Open: func() (io.ReadCloser, error) {
		file, err := open()
		return recordFile{ctx, file}, err
	}})
}

// copy reads an input into a temporary file, and adds that. Since a pipe may never end, ctx ends it, too.
func (a *auditSources) copy(ctx context.Context, name string, open func() (io.ReadCloser, error)) error {
	file, err := os.CreateTemp("", "tikvx-audit-")
	if err != nil {
		return fmt.Errorf("%s is read twice, and needs a temporary file: %w", name, err)
	}
	a.copies = append(a.copies, file)
	var size int64
	done := make(chan error, 1)
	go func() {
		from, err := open()
		if err == nil {
			size, err = io.Copy(file, recordFile{ctx, from})
			_ = from.Close() // it was only read
		}
		done <- err
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-done:
		if err != nil {
			return fmt.Errorf("copy %s to a temporary file: %w", name, err)
		}
	}
	a.add(ctx, name, func() (io.ReadCloser, error) { return io.NopCloser(io.NewSectionReader(file, 0, size)), nil })
	return nil
}

// close removes the temporary files.
func (a *auditSources) close() {
	for _, file := range a.copies {
		_ = file.Close()
		_ = os.Remove(file.Name())
	}
}

// recordFile is read until the command is interrupted.
type recordFile struct {
	ctx context.Context
	io.ReadCloser
}

// Read implements [io.Reader].
func (f recordFile) Read(p []byte) (int, error) {
	if err := f.ctx.Err(); err != nil {
		return 0, err
	}
	return f.ReadCloser.Read(p)
}
