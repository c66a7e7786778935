package dial

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxRaw is the maximum number of bytes in one raw system call. The garbage collector cannot stop the world during such
// a call.
const maxRaw = 64 << 10

// socket is a TCP connection that reads and writes with raw system calls; see [rawCalls]. It returns the same results
// and errors as a [net.TCPConn].
type socket struct {
	net.Conn
	poller  syscall.RawConn
	monitor *monitorTimer
	in, out transfer
}

// transfer is the state of a socket's reads, or of its writes.
type transfer struct {
	mu sync.Mutex
	// attempt makes one system call with data, and reports whether the transfer is finished. The closure is allocated once
	// per socket.
	attempt func(fd uintptr) bool
	data    []byte
	n       int
	errno   syscall.Errno
}

func newSocket(conn *net.TCPConn, monitor *monitorTimer) net.Conn {
	poller, err := conn.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{Conn: conn, poller: poller, monitor: monitor}
	s.in.attempt = func(fd uintptr) bool {
		s.call(syscall.SYS_READ, fd, &s.in)
		return s.in.errno != syscall.EAGAIN
	}
	s.out.attempt = func(fd uintptr) bool {
		s.call(syscall.SYS_WRITE, fd, &s.out)
		return true
	}
	return s
}

// call makes a system call, and repeats it if a signal has interrupted it.
func (s *socket) call(number, fd uintptr, t *transfer) {
	var n uintptr
	for t.errno = syscall.EINTR; t.errno == syscall.EINTR; {
		if s.monitor.allowsRaw() {
			n, _, t.errno = syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&t.data[0])), uintptr(len(t.data)))
		} else {
			n, _, t.errno = syscall.Syscall(number, fd, uintptr(unsafe.Pointer(&t.data[0])), uintptr(len(t.data)))
		}
	}
	t.n = max(0, int(n))
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 || len(b) > maxRaw {
		return s.Conn.Read(b)
	}
	t := &s.in
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = b
	err := s.poller.Read(t.attempt)
	t.data = nil
	switch {
	case err != nil:
		return 0, withOp(err, "read")
	case t.errno != 0:
		return 0, s.opError("read", t.errno)
	case t.n == 0:
		return 0, io.EOF
	}
	return t.n, nil
}

// Write implements net.Conn. Bytes that the kernel does not accept at once are written through the wrapped connection.
func (s *socket) Write(b []byte) (int, error) {
	t := &s.out
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(b) == 0 || len(b) > maxRaw {
		return s.Conn.Write(b)
	}
	t.data = b
	err := s.poller.Write(t.attempt)
	t.data = nil
	switch {
	case err != nil:
		return 0, withOp(err, "write")
	case t.errno != 0 && t.errno != syscall.EAGAIN:
		return 0, s.opError("write", t.errno)
	case t.n == len(b):
		return t.n, nil
	}
	n, err := s.Conn.Write(b[t.n:])
	return t.n + n, err
}

// opError wraps the errno of a system call as package net does.
func (s *socket) opError(op string, errno syscall.Errno) error {
	local := s.LocalAddr()
	return &net.OpError{
		Op: op, Net: local.Network(), Source: local, Addr: s.RemoteAddr(), Err: os.NewSyscallError(op, errno),
	}
}

// withOp sets the operation name in a poller error, which would otherwise be "raw-read" or "raw-write".
func withOp(err error, op string) error {
	if e, ok := err.(*net.OpError); ok {
		e.Op = op
	}
	return err
}
