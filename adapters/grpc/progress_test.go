package grpc

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// chunkedConn is a connection whose reads return chunks of the lengths that next chooses.
type chunkedConn struct {
	net.Conn
	left []byte
	next func(limit int) int
}

func (s *chunkedConn) Read(b []byte) (int, error) {
	if len(s.left) == 0 {
		return 0, io.EOF
	}
	n := copy(b, s.left[:s.next(min(len(b), len(s.left)))])
	s.left = s.left[n:]
	return n, nil
}

// Frames of several streams are read in pieces. The progress counter must change with every piece of a DATA payload on
// the first stream, and with nothing else.
func TestReadProgressCountsOnlyFirstStream(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var all []byte
		var counted []bool
		for range rapid.IntRange(1, 8).Draw(t, "frames") {
			kind := rapid.SampledFrom([]byte{dial.DataFrame, dial.DataFrame, 1, 4, 6, 8}).Draw(t, "type")
			stream := rapid.SampledFrom([]byte{0, batchStream, batchStream, 3, 5}).Draw(t, "stream")
			size := rapid.IntRange(0, 600).Draw(t, "size")
			all = append(all, 0, byte(size>>8), byte(size), kind, 0, 0, 0, 0, stream)
			counted = append(counted, make([]bool, 9)...)
			all = append(all, bytes.Repeat([]byte{0xFF}, size)...)
			for range size {
				counted = append(counted, kind == dial.DataFrame && stream == batchStream)
			}
		}
		var p readProgress
		c := &trackedConn{progress: &p, onGoAway: func() {}, Conn: &chunkedConn{left: all, next: func(limit int) int {
			return rapid.IntRange(1, limit).Draw(t, "piece")
		}}}
		for buf := make([]byte, 700); ; {
			before := p.Load()
			n, err := c.Read(buf)
			if err != nil {
				break
			}
			changes := false
			for _, x := range counted[:n] {
				changes = changes || x
			}
			counted = counted[n:]
			require.Equal(t, changes, p.Load() != before)
		}
		require.Empty(t, counted)
	})
}

// readProgress assumes that gRPC numbers a connection's streams in the order in which they are opened. This test checks
// the assumption against a real server.
func TestFirstGRPCStreamIsTheBatchStream(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	echo := func(_ any, stream grpc.ServerStream) error {
		for {
			var in incoming
			if err := stream.RecvMsg(&in); err != nil {
				return nil
			}
			if err := stream.SendMsg(&outgoing{data: new(in.buffer.ReadOnlyData()), pool: new(framePool)}); err != nil {
				return err
			}
		}
	}
	server := grpc.NewServer(grpc.ForceServerCodecV2(codec{}), grpc.UnknownServiceHandler(echo))
	go server.Serve(listener)
	defer server.Stop()
	n := New(Config{Clock: stoppedClock{}})
	defer n.Close()
	ch, err := n.acquire(path{to: ports.Endpoint{Address: listener.Addr().String()}}, forLink)
	require.NoError(t, err)
	client, p := ch.ClientConn, &ch.progress
	defer client.Close()
	exchange := func(stream grpc.ClientStream) {
		data := bytes.Repeat([]byte("x"), 100<<10)
		require.NoError(t, stream.SendMsg(&outgoing{data: &data, pool: &n.frames}))
		var in incoming
		require.NoError(t, stream.RecvMsg(&in))
		require.Equal(t, 100<<10, in.buffer.Len())
	}
	open := func(method string) grpc.ClientStream {
		both := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
		stream, err := client.NewStream(t.Context(), both, method, grpc.ForceCodecV2(codec{}))
		require.NoError(t, err)
		return stream
	}
	first := open(wire.BatchCommands)
	exchange(first)
	counted := p.Load()
	require.Greater(t, counted, uint64(5), "a message is counted in parts")
	exchange(open(wire.Method(ports.VerbRawGetKeyTTL)))
	require.Equal(t, counted, p.Load())
	exchange(first)
	require.Greater(t, p.Load(), counted)
}
