package serve

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// feedRelay connects a client's gRPC stream with a simulated change feed. It also makes TiKV's checks of the request
// fields that [ports.FeedRegistration] lacks, such as the TiCDC version and the cluster ID (tikv:
// components/cdc/src/service.rs, endpoint.rs: on_register).
type feedRelay struct {
	cluster   *Cluster
	stream    grpc.ServerStream
	simulated ports.Feed
	// version is the version of TiCDC that the first request has named, or nil before it.
	version *string
	// origin is the world's Origin when the feed was opened.
	origin ports.Timestamp
	// registered holds the registrations that have not ended.
	registered map[ports.FeedID]bool
}

// serveFeed serves the change feed of the store.
func (s *storeServer) serveFeed(stream grpc.ServerStream) error {
	c, ctx := s.cluster, stream.Context()
	for _, list := range metadata.ValueFromIncomingContext(ctx, wire.FeedFeatures) {
		for feature := range strings.SplitSeq(list, ",") {
			if strings.TrimSpace(feature) != wire.FeedMultiplexing {
				return status.Error(codes.Unimplemented, feature)
			}
		}
	}
	r := feedRelay{
		cluster: c, stream: stream, simulated: c.caller.OpenFeed(c.endpoint(s.id)), registered: map[ports.FeedID]bool{},
		origin: c.origin(),
	}
	defer r.simulated.Cancel()
	requests, received, next := make(chan []byte), make(chan error, 1), make(eventChan, 1)
	c.goroutines.Go(func() { received <- receiveAll(stream, requests) })
	r.simulated.More(ports.Tok{}, next)
	for {
		var err error
		select {
		case body := <-requests:
			err = r.onRequest(body)
		case err := <-received:
			if errors.Is(err, io.EOF) { // TiKV ends the feed of a client that has half-closed the stream
				return nil
			}
			return err
		case ev := <-next:
			if ev.Cause.Kind == ports.CauseUnimplemented {
				return status.Error(codes.Unimplemented, ev.Cause.Text)
			}
			if ev.Kind != ports.EventReply || s.disconnected() || c.origin() != r.origin {
				return errUnreachable
			}
			if err = r.onEvents(ev.Reply.(*ports.FeedReply).Events); err == nil {
				r.simulated.More(ports.Tok{}, next)
			}
		}
		if err != nil {
			return err
		}
	}
}

func (c *Cluster) origin() (ts ports.Timestamp) {
	c.Do(func(w *sim.World) { ts = w.Origin() })
	return ts
}

// receiveAll passes on the messages of a stream until it ends.
func receiveAll(stream grpc.ServerStream, to chan<- []byte) error {
	for {
		var body []byte
		if err := stream.RecvMsg(&body); err != nil {
			return err
		}
		select {
		case to <- body:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

func (r *feedRelay) onRequest(body []byte) error {
	req, err := wire.DecodeFeedRequest(body)
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	if r.version == nil {
		r.version = &req.Version
	}
	switch {
	case req.Action == wire.FeedNotifyTxnStatus:
		r.cluster.unsupported.add(wire.ChangeFeed + ", NotifyTxnStatus")
		return status.Error(codes.Internal, "NotifyTxnStatus makes a real TiKV panic")
	case req.Action == wire.FeedDeregister && req.Region != 0:
		r.simulated.Deregister(req.FeedID)
	case req.Action == wire.FeedDeregister:
		for id := range r.registered {
			if id.Request == req.Request {
				r.simulated.Deregister(id)
			}
		}
	case req.Cluster != r.cluster.id && checksCluster(*r.version):
		return r.send(ports.FeedEvent{FeedID: req.FeedID, Kind: ports.FeedOtherCluster})
	case req.OtherAPI:
		return r.send(ports.FeedEvent{FeedID: req.FeedID, Kind: ports.FeedIncompatible})
	case req.Checkpoint != 0 && req.Checkpoint < r.origin: // older data is gone, as after a restart of the server
		return r.send(ports.FeedEvent{FeedID: req.FeedID, Kind: ports.FeedTooOld})
	default:
		r.registered[req.FeedID] = true
		r.simulated.Register(&req.FeedRegistration)
	}
	return nil
}

// checksCluster reports whether TiKV checks the cluster ID of a client with this version: from 5.3.0 on.
func checksCluster(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d.", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 3)
}

func (r *feedRelay) onEvents(events []ports.FeedEvent) error {
	for i := range events {
		if e := &events[i]; e.Kind > ports.FeedResolved && e.Kind != ports.FeedDuplicate {
			delete(r.registered, e.FeedID)
		}
	}
	return r.send(events...)
}

func (r *feedRelay) send(events ...ports.FeedEvent) error {
	for message := range wire.FeedMessages(r.cluster.id, events) {
		if err := r.stream.SendMsg(&message); err != nil {
			return err
		}
	}
	return nil
}
