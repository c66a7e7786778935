//go:build !386

package dial

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// tcpPair returns both ends of a new TCP connection.
func tcpPair(t *testing.T) (near, far *net.TCPConn) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer listener.Close()
	near, err = net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr))
	require.NoError(t, err)
	far, err = listener.AcceptTCP()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	return near, far
}

// TestSocketsTransferAllBytes writes and reads pieces of all sizes through a kernel buffer that is smaller than many of
// the pieces.
func TestSocketsTransferAllBytes(t *testing.T) {
	near, far := tcpPair(t)
	require.NoError(t, near.SetWriteBuffer(16<<10))
	monitor := newMonitorTimer()
	writer, reader := newSocket(near, monitor), newSocket(far, monitor)
	sent := make([]byte, 2<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	sizes := []int{0, 1, 100, 5000, maxRaw, maxRaw + 1}
	written := make(chan error, 1)
	go func() {
		defer writer.Close()
		var err error
		for i, rest := 0, sent; len(rest) > 0 && err == nil; i++ {
			size, n := min(len(rest), sizes[i%len(sizes)]), 0
			if n, err = writer.Write(rest[:size]); err == nil && n != size {
				err = io.ErrShortWrite
			}
			rest = rest[n:]
		}
		written <- err
	}()
	var received []byte
	buffer := make([]byte, maxRaw+1)
	for i := 0; ; i++ {
		n, err := reader.Read(buffer[:sizes[i%len(sizes)]])
		received = append(received, buffer[:n]...)
		if err != nil {
			require.Equal(t, io.EOF, err)
			break
		}
	}
	require.NoError(t, <-written)
	require.True(t, bytes.Equal(sent, received))
}

// TestSocketsFailAsTCPConnections compares errors with those of package net.
func TestSocketsFailAsTCPConnections(t *testing.T) {
	read := func(c net.Conn) error {
		_, err := c.Read(make([]byte, 10))
		return err
	}
	// write writes until an error occurs. It blocks once the kernel's buffers are full.
	write := func(c net.Conn) (err error) {
		for data := make([]byte, maxRaw); err == nil; {
			_, err = c.Write(data)
		}
		return err
	}
	reset := func(_ net.Conn, far *net.TCPConn) { _, _ = far.SetLinger(0), far.Close() }
	closed := func(near net.Conn, _ *net.TCPConn) { _ = near.Close() }
	closing := func(near net.Conn, _ *net.TCPConn) { time.AfterFunc(time.Millisecond, func() { _ = near.Close() }) }
	expiring := func(near net.Conn, _ *net.TCPConn) { _ = near.SetDeadline(time.Now().Add(time.Millisecond)) }
	for name, c := range map[string]struct {
		fault func(near net.Conn, far *net.TCPConn)
		use   func(net.Conn) error
	}{
		"read after the end":   {func(_ net.Conn, far *net.TCPConn) { _ = far.Close() }, read},
		"read after a reset":   {reset, read},
		"write after a reset":  {reset, func(c net.Conn) error { _ = read(c); return write(c) }},
		"read after Close":     {closed, read},
		"write after Close":    {closed, write},
		"Close during a read":  {closing, read},
		"Close during a write": {closing, write},
		"deadline of a read":   {expiring, read},
		"deadline of a write":  {expiring, write},
	} {
		outcome := func(wrap func(*net.TCPConn) net.Conn) (string, error) {
			near, far := tcpPair(t)
			conn := wrap(near)
			c.fault(conn, far)
			err := c.use(conn)
			ends := strings.NewReplacer(near.LocalAddr().String(), "near", near.RemoteAddr().String(), "far")
			if op, ok := err.(*net.OpError); ok {
				return ends.Replace(err.Error()), op.Err
			}
			return err.Error(), err
		}
		wantText, wantCause := outcome(func(c *net.TCPConn) net.Conn { return c })
		text, cause := outcome(func(c *net.TCPConn) net.Conn { return newSocket(c, newMonitorTimer()) })
		require.Equal(t, wantText, text, name)
		require.Equal(t, wantCause, cause, name)
	}
}

// makeBlocking does what a dialer does that sets a socket option through File().Fd().
func makeBlocking(t *testing.T, conn *net.TCPConn) {
	file, err := conn.File()
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, syscall.SetsockoptInt(int(file.Fd()), syscall.IPPROTO_IP, syscall.IP_TOS, 0x10))
}

func TestBlockingSocketGetsNoRawCalls(t *testing.T) {
	for _, blocking := range []bool{false, true} {
		near, _ := tcpPair(t)
		if blocking {
			makeBlocking(t, near)
		}
		monitor := &monitorTimer{}
		monitor.armed.Store(true)
		_, err := newSocket(near, monitor).Write([]byte("ping"))
		require.NoError(t, err)
		require.Equal(t, !blocking, monitor.calls.Load() > 0)
	}
}

// A deadline ends only a wait in the poller, so these calls cannot have blocked in the kernel. If one does, the
// kernel's own timeout ends it, and the test fails instead of freezing.
func TestCallsOnABlockingSocketDoNotBlock(t *testing.T) {
	const kernelTimeout = 20 * time.Second
	for _, later := range []bool{false, true} {
		near, _ := tcpPair(t)
		require.NoError(t, near.SetWriteBuffer(4<<10))
		if !later {
			makeBlocking(t, near)
		}
		conn := newSocket(near, newMonitorTimer()).(*socket)
		makeBlocking(t, near)
		require.NoError(t, conn.poller.Control(func(fd uintptr) {
			timeout := syscall.NsecToTimeval(int64(kernelTimeout))
			require.NoError(t, syscall.SetsockoptTimeval(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVTIMEO, &timeout))
			require.NoError(t, syscall.SetsockoptTimeval(int(fd), syscall.SOL_SOCKET, syscall.SO_SNDTIMEO, &timeout))
		}))
		began := time.Now()
		for _, size := range []int{maxRaw, maxRaw + 1} {
			for _, call := range []func([]byte) (int, error){conn.Read, conn.Write} {
				err := conn.SetDeadline(time.Now().Add(10 * time.Millisecond))
				for data := make([]byte, size); err == nil; {
					_, err = call(data)
				}
				require.ErrorIs(t, err, os.ErrDeadlineExceeded)
				require.Less(t, time.Since(began), kernelTimeout/2)
			}
		}
	}
}

// A client's connections use raw system calls, unless NoRawSyscalls is set or the race detector is enabled.
func TestClientsUseSockets(t *testing.T) {
	for _, off := range []bool{false, true} {
		near, _ := tcpPair(t)
		var handshaken net.Conn
		security := WrapConns(Security{}.Credentials(), func(conn net.Conn) net.Conn {
			handshaken = conn
			return conn
		})
		_, _, err := Transport{NoRawSyscalls: off}.Credentials(security).Clone().ClientHandshake(t.Context(), "", near)
		require.NoError(t, err)
		if off || raceDetector {
			require.Same(t, near, handshaken)
		} else {
			require.IsType(t, &socket{}, handshaken)
		}
	}
}
