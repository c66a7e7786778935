package main

import (
	"os"
	"sync/atomic"
)

// recordWriter appends a client's record to the file of --record, and remembers the last write error.
type recordWriter struct {
	file     *os.File
	writeErr atomic.Pointer[error]
}

func openRecord(name string) (*recordWriter, error) {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, usageError("--record: " + err.Error())
	}
	return &recordWriter{file: file}, nil
}

// Write implements [io.Writer].
func (r *recordWriter) Write(p []byte) (int, error) {
	n, err := r.file.Write(p)
	if err != nil {
		r.writeErr.Store(&err)
	}
	return n, err
}

// close closes the file, and prints a warning if the record is incomplete.
func (r *recordWriter) close(t *target) {
	err := r.file.Close()
	if failed := r.writeErr.Load(); failed != nil {
		err = *failed
	}
	if err != nil {
		t.note("the file of --record is incomplete: %v", err)
	}
}
