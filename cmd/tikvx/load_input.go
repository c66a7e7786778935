package main

import (
	"context"
	"errors"
	"io"
	"os"
)

// loadInput is the open input of a load.
type loadInput struct {
	r     io.Reader
	name  string
	close func()
}

// openLoadInput opens a file, or standard input for "-". A read of a pipe or terminal ends when ctx is done.
func (t *target) openLoadInput(ctx context.Context, path string) (*loadInput, error) {
	in := &loadInput{r: t.in, name: "standard input", close: func() {}}
	if path != "-" {
		file, err := openFile(ctx.Done(), path, os.O_RDONLY)
		if errors.Is(err, context.Canceled) {
			return nil, err
		} else if err != nil {
			return nil, usageError(err.Error())
		}
		in = &loadInput{r: file, name: path, close: func() { _ = file.Close() }} // the file was only read
	}
	if file, ok := in.r.(*os.File); ok {
		switch info, err := file.Stat(); {
		case err != nil:
		case info.Mode().IsRegular():
			return in, nil
		case info.IsDir():
			in.close()
			return nil, usageError(in.name + " is a directory")
		}
	}
	r, w := io.Pipe()
	go func() {
		_, err := io.Copy(w, in.r)
		w.CloseWithError(err)
	}()
	stop := context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	return &loadInput{r: r, name: in.name, close: func() {
		stop()
		_ = r.Close() // never fails
		in.close()
	}}, nil
}

// isStandardInput reports whether path is "-", or another name of standard input, such as /dev/stdin.
func (t *target) isStandardInput(path string) bool {
	in, isFile := t.in.(*os.File)
	if path == "-" || !isFile {
		return path == "-"
	}
	named, err := os.Stat(path)
	open, openErr := in.Stat()
	return err == nil && openErr == nil && os.SameFile(named, open)
}
