package pd_test

import (
	"strings"
	"testing"
	"time"

	manager "github.com/pingcap/kvproto/pkg/resource_manager"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// tokenServer serves one stream of token requests.
type tokenServer struct {
	response *manager.TokenBucketsResponse
	// linger is how long the stream stays open after the client has closed its side.
	linger time.Duration
	// cancelled receives whether the client has cancelled the stream before its end.
	cancelled chan bool
}

func (s *tokenServer) serve(_ any, stream grpc.ServerStream) error {
	if method, _ := grpc.MethodFromServerStream(stream); !strings.HasSuffix(method, "/AcquireTokenBuckets") {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	for stream.RecvMsg(&manager.TokenBucketsRequest{}) == nil {
		_ = stream.SendMsg(s.response) // RecvMsg returns the error too
	}
	select {
	case <-stream.Context().Done():
		s.cancelled <- true
	case <-time.After(s.linger):
		s.cancelled <- false
	}
	return nil
}

// A cancelled stream makes PD close the connection over which it relays the token requests of all clients.
func TestTokenStreamIsReadToItsEnd(t *testing.T) {
	granted := &manager.TokenBucketsResponse{Responses: []*manager.TokenBucketResponse{{}}}
	failed := &manager.TokenBucketsResponse{Error: &manager.Error{Message: "failed"}}
	const soon, never, timeout = 10 * time.Millisecond, time.Hour, 3 * time.Second
	for _, tt := range []struct {
		name                   string
		response               *manager.TokenBucketsResponse
		linger, deadline, took time.Duration
		want                   ports.EventKind
	}{
		{"tokens", granted, soon, time.Minute, soon, ports.EventPlaced},
		{"an unknown group", &manager.TokenBucketsResponse{}, soon, time.Minute, soon, ports.EventPlaced},
		{"an error", failed, soon, time.Minute, soon, ports.EventPlaced},
		{"no end before the timeout", granted, never, time.Minute, timeout, ports.EventPlaced},
		{"no end before the deadline", granted, 2 * time.Second, time.Second, time.Second, ports.EventRefused},
	} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			server := &tokenServer{response: tt.response, linger: tt.linger, cancelled: make(chan bool, 1)}
			listener, address := n.listen()
			r := n.open(t, startPD(t, listener, address, grpc.UnknownServiceHandler(server.serve)))
			box, began := make(porttest.Mailbox, 1), r.clock.Now()
			req := &ports.AdminRequest{Kind: ports.AdminAcquireTokens, Name: "g"}
			r.client.Administer(req, began.Add(tt.deadline), ports.Tok{}, box)
			ev := box.Next(t)
			require.Equal(t, tt.want, ev.Kind, tt.name)
			require.Equal(t, tt.took, ev.Now.Sub(began), tt.name)
			require.Equal(t, tt.linger == never, <-server.cancelled, tt.name)
		})
	}
}
