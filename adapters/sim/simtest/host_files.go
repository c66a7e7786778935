package simtest

import (
	"os"
	"slices"
)

// Opened is called on Unix with each file that the start opens. It forgets closed files before the list grows.
func (s *start) Opened(f *os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.files) == cap(s.files) {
		s.files = slices.DeleteFunc(s.files, func(f *os.File) bool { return !withDescriptor(f, func(uintptr) {}) })
		s.files = slices.Grow(s.files, len(s.files))
	}
	s.files = append(s.files, f)
}

// unlockFiles releases the locks on the files that the start has opened. It closes none of them, because a global
// variable, such as a logger, may keep a file for later starts.
func (s *start) unlockFiles() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		withDescriptor(f, unlockFile)
	}
	s.files = nil
}

// withDescriptor calls use with a file's descriptor unless the file is closed, and reports whether it has done so.
func withDescriptor(f *os.File, use func(fd uintptr)) bool {
	raw, err := f.SyscallConn()
	return err == nil && raw.Control(use) == nil
}
