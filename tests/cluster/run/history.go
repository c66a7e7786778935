package main

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// history describes the old versions and the leftover lock that GC must remove.
type history struct {
	// key was written three times. Snapshots at first and second see its first and second version.
	key    []byte
	first  tikvx.Timestamp
	second tikvx.Timestamp
	// orphan is a key that a crashed client locked before the timestamp second.
	orphan []byte
}

// simulateHistory returns a simulated cluster whose history was written age ago. Its virtual clock has been advanced to
// the current time.
func simulateHistory(age time.Duration) (*sim.World, *history, error) {
	epoch := time.Now().Add(-age)
	world, err := sim.New(sim.Config{Epoch: epoch.UnixMilli()})
	if err != nil {
		return nil, nil, err
	}
	p := &history{}
	err = errors.New("the history was not written in time")
	world.Go("past", func(*sim.Task) {
		ctx, cancel := embed.Context(world, time.Minute)
		defer cancel()
		db, process, failure := embed.Tasks(world, "past", 1)
		if err = failure; err == nil {
			err = p.write(ctx, db)
			process.Close() // the client crashes and leaves its lock
		}
	})
	world.Run(world.Now().Add(time.Since(epoch)-time.Second), nil)
	if err != nil {
		world.Close()
		return nil, nil, err
	}
	return world, p, nil
}

// writeHistory writes the history to a real cluster, with a client whose connections are then closed.
func writeHistory(ctx context.Context, endpoint string) (*history, error) {
	timers := clock.New()
	defer timers.Close()
	placement, err := pd.Open(ctx, pd.Config{Endpoints: []string{endpoint}, Clock: timers})
	if err != nil {
		return nil, err
	}
	defer placement.Close()
	network := grpc.New(grpc.Config{ClusterID: placement.ClusterID(), Clock: timers})
	db, err := app.New(app.Ports{Network: network, Oracle: placement, Placement: placement, Timers: timers})
	if err != nil {
		network.Close()
		return nil, err
	}
	p := &history{}
	err = p.write(ctx, db)
	network.Close()
	brief, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = db.Close(brief) // the client cannot release its lock
	return p, err
}

func (p *history) write(ctx context.Context, db *tikvx.Client) error {
	p.key, p.orphan = []byte("k"), []byte("orphan")
	dead, err := db.Begin(ctx, tikvx.Pessimistic())
	if err != nil {
		return err
	}
	if _, err := dead.Lock(ctx, [][]byte{p.orphan}); err != nil {
		return err
	}
	for _, seen := range []*tikvx.Timestamp{&p.first, &p.second, new(tikvx.Timestamp)} {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(p.key, []byte("v")) })
		if err != nil {
			return err
		}
		if *seen, err = db.Timestamp(ctx); err != nil {
			return err
		}
	}
	return nil
}
