//go:build overlay

package overlay

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// keepDialing starts a task that uses ten connections to a host's port 7, one after the other.
func keepDialing(w *simtest.World, host string, pause time.Duration, use func(net.Conn)) {
	w.Go("user", func(context.Context) error {
		for range 10 {
			time.Sleep(pause)
			if c, err := net.Dial("tcp", host+":7"); err == nil {
				use(c)
				_ = c.Close()
			}
		}
		return nil
	})
}

// requireShrinksTo requires that some seed fails, and that its transcript shrinks to some decisions and has a line.
func requireShrinksTo(t *testing.T, cfg sim.Config, decisions int, line string, test func(*simtest.World)) {
	t.Helper()
	for seed := range uint64(200) {
		if r := simtest.Try(t, cfg, seed, testOf(test)); r.Failed() {
			small := simtest.Shrink(t, cfg, r.Transcript, 200, testOf(test))
			require.Equal(t, decisions, small.Len(), small)
			require.Regexp(t, line, small.String())
			return
		}
	}
	require.Fail(t, "no seed fails", line)
}

// takesOneRead runs a server that takes one Read for a frame of a size.
func takesOneRead(size int, send func(net.Conn)) func(*simtest.World) {
	return func(w *simtest.World) {
		w.Host("server", serveTCP(func(c *net.TCPConn) {
			if n, err := c.Read(make([]byte, 4096)); err == nil {
				require.Equal(w, size, n)
			}
		}))
		keepDialing(w, "server", 100*time.Millisecond, send)
	}
}

func writeZeros(size int) func(net.Conn) {
	return func(c net.Conn) { _, _ = c.Write(make([]byte, size)) }
}

func TestLongWriteArrivesInParts(t *testing.T) {
	requireShrinksTo(t, onlyStalls, 1, `!! stall: 1448 of 3000 bytes from simtest to server arrive before the others`,
		takesOneRead(3000, writeZeros(3000)))
}

func TestOneSegmentArrivesWhole(t *testing.T) {
	requirePasses(t, onlyStalls, 20, takesOneRead(1448, writeZeros(1448)))
}

func TestWritesArriveInOneRead(t *testing.T) {
	for _, pause := range []time.Duration{0, 100 * time.Millisecond} {
		requireShrinksTo(t, onlyStalls, 1, `!! stall: 5 bytes from simtest to server arrive \w+ late, in one read`,
			takesOneRead(5, func(c net.Conn) {
				writeZeros(5)(c)
				time.Sleep(pause)
				writeZeros(5)(c)
			}))
	}
}

func TestKilledHostEndsAStreamCleanlyOrWithAReset(t *testing.T) {
	for line, clean := range map[string]bool{"!! kill: the connections of server end with FIN": true, "!! kill": false} {
		decisions := map[bool]int{true: 2, false: 1}[clean]
		requireShrinksTo(t, onlyKills, decisions, line, func(w *simtest.World) {
			w.Host("server", serveTCP(func(c *net.TCPConn) {
				_, _ = io.WriteString(c, "half")
				_, _ = io.WriteString(c, " and the rest")
			}))
			keepDialing(w, "server", 5*time.Second, func(c net.Conn) {
				reply, err := io.ReadAll(c)
				require.False(w, string(reply) == "half" && (err == nil) == clean)
			})
		})
	}
}

// ignoresTruncation runs a client that takes any part of a reply, sent in one write, for all of it.
func ignoresTruncation(size int) func(*simtest.World) {
	return func(w *simtest.World) {
		w.Host("server", serveTCP(func(c *net.TCPConn) { writeZeros(size)(c) }))
		keepDialing(w, "server", 5*time.Second, func(c net.Conn) {
			n, _ := io.Copy(io.Discard, c)
			require.Contains(w, []int{0, size}, int(n))
		})
	}
}

func TestConnectionBreaksDuringALongWrite(t *testing.T) {
	requireShrinksTo(t, onlyCuts, 1, `!! cut-off: a connection breaks after 1448 of 3000 bytes from server to simtest`,
		ignoresTruncation(3000))
	requirePasses(t, onlyCuts, 20, ignoresTruncation(1448))
}

func TestHostIsKilledDuringALongWrite(t *testing.T) {
	requireShrinksTo(t, onlyKills, 1, `!! kill: server is killed after 65536 of 100000 bytes to simtest`,
		ignoresTruncation(100_000))
	requirePasses(t, onlyKills, 20, ignoresTruncation(64<<10))
}

func TestCloseReadEndsARead(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		w.Host("echo", serveTCP(echo))
		c := dialTCP(w, "echo:7")
		time.AfterFunc(time.Second, func() { _ = c.CloseRead() })
		w.NoErr(c.SetReadDeadline(time.Now().Add(time.Minute)))
		require.Equal(w, io.EOF, errorOf(c.Read(make([]byte, 1))))
	})
}
