package grpc_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// streamStore is a server without BatchCommands, like TiFlash. It has the methods of [porttest.StreamRig].
type streamStore struct {
	server *rpc.Server
	to     ports.Endpoint
	hung   atomic.Bool
	// flooded counts the messages that the method Flood has sent, and ended counts its ended calls.
	flooded, ended atomic.Int64
}

// floodMessage is the size of a message of the method Flood.
const floodMessage = 64 << 10

func newStreamStore(t *testing.T) (*streamStore, *fixture) {
	memory, s := new(dialtest.Network), &streamStore{}
	s.server = rpc.NewServer(rpc.ForceServerCodecV2(bytesCodec{}), rpc.UnknownServiceHandler(s.handle),
		rpc.WaitForHandlers(true), rpc.MaxConcurrentStreams(100))
	listener := memory.Listen()
	s.to = ports.Endpoint{Store: 1, Address: listener.Addr().String()}
	go func() { _ = s.server.Serve(listener) }()
	r := newFixture(t, grpc.Config{Dialer: memory})
	t.Cleanup(s.server.Stop)
	return s, r
}

func (s *streamStore) handle(_ any, stream rpc.ServerStream) error {
	var request []byte
	if err := stream.RecvMsg(&request); err != nil {
		return err
	}
	if s.hung.Load() {
		<-stream.Context().Done()
	}
	switch method, _ := rpc.MethodFromServerStream(stream); method {
	case "/test.Test/Echo":
		return stream.SendMsg(&request)
	case "/tikvpb.Tikv/Coprocessor":
		rows := []byte("\x0a\x04rows")
		return stream.SendMsg(&rows)
	case "/test.Test/Spell":
		return spell(stream, request, 0)
	case "/test.Test/Slow":
		return spell(stream, request, porttest.SlowInterval)
	case "/test.Test/Fail":
		_ = spell(stream, request, 0)
		return status.Error(codes.NotFound, "no more")
	case "/test.Test/Flood":
		for message := make([]byte, floodMessage); stream.SendMsg(&message) == nil; {
			s.flooded.Add(1)
		}
		s.ended.Add(1)
	}
	return status.Error(codes.Unimplemented, "unknown method")
}

func spell(stream rpc.ServerStream, text []byte, interval time.Duration) error {
	for letter := range slices.Chunk(text, 1) {
		if err := stream.SendMsg(&letter); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(stream.Context(), interval)
		<-ctx.Done()
		cancel()
	}
	return nil
}

func TestStreamContract(t *testing.T) {
	porttest.Streamer(t, synctest.Test, func(t *testing.T) *porttest.StreamRig {
		s, r := newStreamStore(t)
		return &porttest.StreamRig{
			Clock: r.clock, Network: r.network,
			Endpoint: s.to, Nowhere: ports.Endpoint{Store: 2, Address: "nowhere:1"},
			Echo: "/test.Test/Echo", Spell: "/test.Test/Spell", Slow: "/test.Test/Slow", Fail: "/test.Test/Fail",
			Hang: func() { s.hung.Store(true) }, Crash: s.server.Stop, Close: r.network.Close,
		}
	})
}

// oneEvent is a sink for a single event.
type oneEvent chan ports.Event

func (c oneEvent) Post(ev ports.Event) { c <- ev }

func TestStreamThatIsNotReadHoldsItsStoreBackUntilCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStreamStore(t)
		stream := r.network.Open(s.to, &ports.Header{}, &ports.OpaqueRequest{
			Of: ports.VerbOpaqueStore, Method: "/test.Test/Flood",
		})
		got := make(oneEvent, 1)
		stream.More(ports.Never, ports.Tok{}, got)
		(<-got).Lease.Release()
		synctest.Wait()
		require.Less(t, s.flooded.Load()*floodMessage, int64(2<<20))
		require.Zero(t, s.ended.Load())
		stream.Cancel()
		synctest.Wait()
		require.EqualValues(t, 1, s.ended.Load())
	})
}

// The server allows 100 streams on a connection.
func TestStreamsExceedThoseOfOneConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStreamStore(t)
		slow := &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: "/test.Test/Slow", Data: []byte("ab")}
		got, streams := make(oneEvent, 1), make([]ports.Stream, 250)
		for i := range streams {
			streams[i] = r.network.Open(s.to, &ports.Header{}, slow)
			streams[i].More(r.clock.Now().Add(time.Millisecond), ports.Tok{}, got)
			ev := <-got
			require.Equal(t, ports.EventReply, ev.Kind, "stream %d: %v", i, ev.Cause)
			ev.Lease.Release()
		}
		r.network.Forget(s.to)
		for _, stream := range streams {
			stream.More(ports.Never, ports.Tok{}, got)
			requireFailed(t, <-got, ports.EventLost, ports.CauseConnection)
		}
	})
}

func TestPlanForLearnerNeedsNoBatchCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStreamStore(t)
		got, hdr := make(oneEvent, 1), &ports.Header{Peer: ports.Peer{Role: ports.RoleLearner}}
		r.network.Submit(s.to, hdr, &ports.CoprocessorRequest{}, ports.Never, ports.Tok{}, got)
		ev := <-got
		require.Equal(t, ports.EventReply, ev.Kind, ev.Cause)
		require.Equal(t, "rows", string(ev.Reply.(*ports.CoprocessorReply).Data))
		ev.Lease.Release()
	})
}
