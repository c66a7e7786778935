//go:build !386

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
//
// A raw call that blocks would freeze the process at the next garbage collection. A dialer can put its socket into
// blocking mode, for example with File().Fd(), and such a socket gets ordinary calls. The mode can also change later,
// through any copy of the descriptor, so every call has the flag MSG_DONTWAIT. Close and deadlines work in either mode.
type socket struct {
	net.Conn
	poller  syscall.RawConn
	monitor *monitorTimer
	// blocking is true if the dialer returned the socket in blocking mode.
	blocking bool
	in, out  transfer
}

// transfer is the state of a socket's reads, or of its writes.
type transfer struct {
	mu sync.Mutex
	// attempt transfers data as far as that needs no wait, and reports whether the transfer is finished. The closure is
	// allocated once per socket.
	attempt func(fd uintptr) bool
	data    []byte
	// n counts the bytes transferred. errno is the result of the last system call.
	n     int
	errno syscall.Errno
}

func newSocket(conn *net.TCPConn, monitor *monitorTimer) net.Conn {
	poller, err := conn.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{Conn: conn, poller: poller, monitor: monitor, blocking: !isNonblocking(poller)}
	s.in.attempt = func(fd uintptr) bool {
		s.call(syscall.SYS_RECVFROM, fd, &s.in)
		return s.in.errno != syscall.EAGAIN
	}
	s.out.attempt = func(fd uintptr) bool {
		for {
			s.call(syscall.SYS_SENDTO, fd, &s.out)
			if s.out.errno != 0 || s.out.n == len(s.out.data) {
				return s.out.errno != syscall.EAGAIN
			}
		}
	}
	return s
}

// isNonblocking reports whether a socket is known to be in non-blocking mode.
func isNonblocking(poller syscall.RawConn) (nonblocking bool) {
	_ = poller.Control(func(fd uintptr) { // fails only if the socket is closed
		flags, _, errno := syscall.Syscall(syscall.SYS_FCNTL, fd, syscall.F_GETFL, 0)
		nonblocking = errno == 0 && flags&syscall.O_NONBLOCK != 0
	})
	return nonblocking
}

// call makes a system call for the rest of t.data, and repeats it if a signal has interrupted it.
func (s *socket) call(number, fd uintptr, t *transfer) {
	var n uintptr
	start, size := unsafe.Pointer(&t.data[t.n]), uintptr(len(t.data)-t.n)
	for t.errno = syscall.EINTR; t.errno == syscall.EINTR; {
		if !s.blocking && size <= maxRaw && s.monitor.allowsRaw() {
			n, _, t.errno = syscall.RawSyscall6(number, fd, uintptr(start), size, syscall.MSG_DONTWAIT, 0, 0)
		} else {
			n, _, t.errno = syscall.Syscall6(number, fd, uintptr(start), size, syscall.MSG_DONTWAIT, 0, 0)
		}
	}
	if t.errno == 0 {
		t.n += int(n)
	}
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return s.Conn.Read(b)
	}
	t := &s.in
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data, t.n = b, 0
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

// Write implements net.Conn.
func (s *socket) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return s.Conn.Write(b)
	}
	t := &s.out
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data, t.n = b, 0
	err := s.poller.Write(t.attempt)
	t.data = nil
	switch {
	case err != nil:
		return t.n, withOp(err, "write")
	case t.errno != 0:
		return t.n, s.opError("write", t.errno)
	}
	return t.n, nil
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
