package main

import (
	"context"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"
)

// pipeGrace is how long an interrupted command waits for the other end of a pipe.
const pipeGrace = time.Second

// await returns the result of a call that can block on a pipe. If the call is still blocked pipeGrace after interrupted
// is closed, await returns context.Canceled, and the call ends with the process.
func await[T any](interrupted <-chan struct{}, call func() (T, error)) (T, error) {
	var value T
	done := make(chan error, 1)
	go func() {
		var err error
		value, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-interrupted:
	}
	select {
	case err := <-done:
		return value, err
	case <-time.After(pipeGrace):
		return *new(T), context.Canceled
	}
}

// openFile is os.OpenFile, but can be interrupted while a named pipe waits for its other end.
func openFile(interrupted <-chan struct{}, path string, flag int) (*os.File, error) {
	return await(interrupted, func() (*os.File, error) { return os.OpenFile(path, flag, 0o666) })
}

// interruptibleWriter returns w, or a [pipeWriter] if w is a pipe or socket.
func interruptibleWriter(interrupted <-chan struct{}, w io.Writer) io.Writer {
	if file, ok := w.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 {
			return &pipeWriter{interrupted: interrupted, w: w}
		}
	}
	return w
}

// pipeWriter lets an interrupted command clean up and end although the reader of its output has stalled.
type pipeWriter struct {
	interrupted <-chan struct{}
	w           io.Writer

	mu sync.Mutex
	// pending is a copy of the bytes of the current write, which may outlive its call.
	pending []byte
	// err is the first error. No write follows it.
	err error
}

// Write implements [io.Writer].
func (p *pipeWriter) Write(b []byte) (n int, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.pending = append(p.pending[:0], b...)
		n, p.err = await(p.interrupted, func() (int, error) { return p.w.Write(p.pending) })
	}
	return n, p.err
}
