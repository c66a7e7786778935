package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// inbox is a sink for one event.
type inbox chan ports.Event

// Post implements [ports.Sink].
func (in inbox) Post(ev ports.Event) { in <- ev }

// readResolved records the resolved timestamps of watchedKey's region until ctx ends. It registers up to ten times,
// because PD splits the region of a new cluster, and a split ends the registration.
func readResolved(ctx context.Context, endpoint string, after ports.Timestamp, resolved *progress) (err error) {
	for attempt := 0; attempt < 10 && ctx.Err() == nil; attempt++ {
		time.Sleep(time.Duration(attempt) * 100 * time.Millisecond)
		err = readFeed(ctx, endpoint, after, resolved)
	}
	return err
}

// readFeed registers watchedKey with its leader's change feed, bypassing the client, and records the resolved
// timestamps until the feed fails.
func readFeed(ctx context.Context, endpoint string, after ports.Timestamp, resolved *progress) error {
	ticks := clock.New()
	defer ticks.Close()
	placement, err := pd.Open(ctx, pd.Config{Endpoints: []string{endpoint}, Clock: ticks})
	if err != nil {
		return err
	}
	defer placement.Close()
	in := make(inbox, 1)
	ask := func(q ports.Query) ports.Event {
		placement.Ask(&q, ticks.Now().Add(10*time.Second), ports.Tok{}, in)
		return <-in
	}
	bounds := ports.KeyRange{
		Start: key.AppendMemcomparable(nil, watchedKey), End: key.AppendMemcomparable(nil, key.PrefixEnd(watchedKey)),
	}
	regions := ask(ports.Query{Kind: ports.QueryRegion, Key: bounds.Start}).Regions
	if len(regions) == 0 {
		return errors.New("PD knows no region of the watched key")
	}
	leader, _ := regions[0].Peer(regions[0].Leader)
	stores := ask(ports.Query{Kind: ports.QueryStore, Store: leader.Store}).Stores
	if len(stores) == 0 {
		return errors.New("PD knows no leader of the watched key")
	}
	network := grpc.New(grpc.Config{ClusterID: placement.ClusterID(), Clock: ticks})
	defer network.Close()
	defer context.AfterFunc(ctx, network.Close)()
	feed := network.OpenFeed(ports.Endpoint{Store: leader.Store, Address: stores[0].Address})
	feed.Register(&ports.FeedRegistration{
		FeedID: ports.FeedID{Request: 1, Region: regions[0].ID}, Epoch: regions[0].Epoch, Range: bounds, Checkpoint: after,
	})
	for {
		feed.More(ports.Tok{}, in)
		ev := <-in
		if ev.Kind != ports.EventReply {
			return errors.New("the plain feed has ended: " + ev.Cause.Text)
		}
		for _, e := range ev.Reply.(*ports.FeedReply).Events {
			if e.Kind == ports.FeedResolved {
				resolved.advance(e.Resolved)
			} else if e.Kind != ports.FeedRows {
				return fmt.Errorf("the plain feed has failed: %v", e.Kind)
			}
		}
		ev.Lease.Release()
	}
}
