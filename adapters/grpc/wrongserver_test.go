package grpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// The server of denyRegions leads the regions from led on, is a follower of those from followed on, and has no
// peer of those from missing on.
const led, followed, missing = 1, 10, 20

func denyRegions(_ any, stream rpc.ServerStream) error {
	if method, _ := rpc.MethodFromServerStream(stream); method != wire.ChangeFeed {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	for {
		var body []byte
		if err := stream.RecvMsg(&body); err != nil {
			return err
		}
		r, err := wire.DecodeFeedRequest(body)
		if err != nil {
			return err
		}
		e := ports.FeedEvent{FeedID: r.FeedID, Kind: ports.FeedRegionError}
		switch {
		case r.Region >= missing:
			e.Fault = &ports.RegionFault{Kind: ports.FaultRegionNotFound}
		case r.Region >= followed:
			e.Fault = &ports.RegionFault{Kind: ports.FaultNotLeader}
		default:
			e.Kind, e.Rows = ports.FeedRows, []ports.FeedRow{{Kind: ports.RowInitialized}}
		}
		for message := range wire.FeedMessages(1, []ports.FeedEvent{e}) {
			_ = stream.SendMsg(&message)
		}
	}
}

func TestDenialsEndAFeedOnlyIfTheRightStoreCannotSendThem(t *testing.T) {
	type rounds = [][]ports.RegionID
	for name, c := range map[string]struct {
		// rounds lists the regions that are registered, gap apart.
		rounds        rounds
		gap           time.Duration
		retired, ends bool
	}{
		"briefly":          {rounds{{followed}, {followed}}, time.Second, false, false},
		"rarely":           {rounds{{followed}, {followed}}, 10 * time.Second, false, false},
		"accepted between": {rounds{{followed}, {led}, {followed}}, time.Second, false, false},
		"follower":         {rounds{{followed}, {followed}}, 2 * time.Second, true, true},
		"leaders move":     {rounds{{followed}, {followed + 1}, {followed + 2}}, 2 * time.Second, true, false},
		"keys with r":      {rounds{{missing, missing + 1}, {missing, missing + 1}}, 2 * time.Second, true, false},
		"also other moves": {rounds{{missing}, {missing, followed, missing + 1, missing + 2}}, 2 * time.Second, true, false},
		"no peers": {
			rounds{{missing, missing + 1, missing + 2}, {missing, missing + 1, missing + 2}}, 2 * time.Second, true, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				memory := new(dialtest.Network)
				s := &feedStore{Listener: memory.Listen()}
				s.to = ports.Endpoint{Store: 1, Address: s.Addr().String()}
				server := rpc.NewServer(rpc.ForceServerCodecV2(bytesCodec{}), rpc.UnknownServiceHandler(denyRegions))
				go func() { _ = server.Serve(s) }()
				defer server.Stop()
				r := newFixture(t, grpc.Config{Dialer: memory})
				feed := r.network.OpenFeed(s.to)
				var last ports.Event
				for i, regions := range c.rounds {
					if i > 0 {
						time.Sleep(c.gap)
					}
					for _, region := range regions {
						feed.Register(&ports.FeedRegistration{Request: uint64(i), Region: region})
						require.NotEqual(t, ports.EventLost, last.Kind, "the feed has ended early")
						last = nextOf(feed)
					}
				}
				require.Equal(t, c.ends, last.Kind == ports.EventLost)
				require.Equal(t, ports.EventReply, nextOf(r.register(s.to, led, 0)).Kind)
				require.Equal(t, c.retired, s.accepted.Load() == 2)
			})
		})
	}
}
