package serve_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// mergedGets is a hook that counts the gets that have shared a request.
type mergedGets struct{ txn, raw atomic.Int64 }

func (*mergedGets) OnRequestStart(context.Context, ports.RequestStart) context.Context { return nil }

func (m *mergedGets) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	switch {
	case r.Expense.Shared == 0:
	case r.Attempt.Verb == ports.VerbGet:
		m.txn.Add(1)
	default:
		m.raw.Add(1)
	}
}

const hotKeys = 16

func hotKey(i int) []byte { return fmt.Appendf(nil, "k%02d", i%hotKeys) }

// hotTraffic reads and writes hotKeys keys from many goroutines, and records what the gets return.
type hotTraffic struct {
	db   *tikvx.Client
	stop atomic.Bool

	mu    sync.Mutex
	reads []hotRead
}

type hotRead struct {
	key, value []byte
	ts         tikvx.Timestamp
}

// repeat calls step until the traffic stops or step fails.
func (h *hotTraffic) repeat(t *testing.T, wg *sync.WaitGroup, step func(ctx context.Context, n int) error) {
	wg.Go(func() {
		for n := 0; !h.stop.Load(); n++ {
			if err := step(t.Context(), n); err != nil {
				t.Error(err)
				return
			}
		}
	})
}

// write changes the first key, or deletes it.
func (h *hotTraffic) write(ctx context.Context, n int) error {
	return h.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if _, err := tx.Get(ctx, hotKey(1)); err != nil { // waits in the store's queue
			return err
		}
		if n%3 == 0 {
			return tx.Delete(hotKey(0))
		}
		return tx.Put(hotKey(0), fmt.Append(nil, n))
	})
}

func (h *hotTraffic) view(ctx context.Context, key []byte) error {
	return h.db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
		value, err := s.Get(ctx, key)
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.reads = append(h.reads, hotRead{key, value, s.TS()})
		return nil
	})
}

// getRaw reads a raw key, whose value is the key. It tolerates the timeouts of impatient calls.
func (h *hotTraffic) getRaw(ctx context.Context, key []byte, impatient bool) error {
	if impatient {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 15*time.Millisecond)
		defer cancel()
	}
	value, err := h.db.Raw().Get(ctx, key)
	if err == nil && !bytes.Equal(value, key) {
		return fmt.Errorf("the raw key %s has the value %q", key, value)
	}
	if impatient && !errors.Is(err, tikvx.ErrNotFound) {
		return nil
	}
	return err
}

// Gets in a keyspace are merged over gRPC, while regions split and move and the cluster stands still. Each must return
// the version of its timestamp.
func TestMergedGetsEqualStoredVersions(t *testing.T) {
	t.Parallel()
	c, _ := start(t, sim.Config{
		Stores: 3, API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}, Reads: sim.Capacity{PerSecond: 1000},
	})
	stored := func(key []byte) []byte { return append([]byte("x\x00\x00\x07"), key...) }
	var merged mergedGets
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithKeyspace("app"), tikvx.WithHooks(&merged))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	h := &hotTraffic{db: db}
	for i := range hotKeys {
		require.NoError(t, db.Raw().Put(t.Context(), hotKey(i), hotKey(i)))
		put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(hotKey(i), hotKey(i)) }
		require.NoError(t, db.Update(t.Context(), put))
		require.NoError(t, h.view(t.Context(), hotKey(i)))
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	defer h.stop.Store(true)
	h.repeat(t, &wg, h.write)
	for i := range 64 {
		h.repeat(t, &wg, func(ctx context.Context, n int) error { return h.view(ctx, hotKey(i+n)) })
		h.repeat(t, &wg, func(ctx context.Context, n int) error { return h.getRaw(ctx, hotKey(i+n), i%16 == 0) })
	}
	awaitMerging := func() {
		txn, raw := merged.txn.Load(), merged.raw.Load()
		more := func() bool { return merged.txn.Load() > txn+50 && merged.raw.Load() > raw+50 }
		require.Eventually(t, more, time.Minute, 5*time.Millisecond)
	}
	awaitMerging()
	c.Do(func(w *sim.World) { require.True(t, w.Split(stored(hotKey(hotKeys/2)))) })
	awaitMerging()
	c.Do(func(w *sim.World) {
		regions, boundary := w.Regions(), w.Boundary(stored(hotKey(0)))
		region := regions[slices.IndexFunc(regions, func(r ports.Region) bool { return r.Range.Contains(boundary) })]
		leader, _ := region.Peer(region.Leader)
		require.True(t, w.Transfer(region.ID, leader.Store%3+1))
	})
	awaitMerging()
	c.Wall().Pause()
	<-time.After(150 * time.Millisecond)
	c.Wall().Resume()
	awaitMerging()
	h.stop.Store(true)
	wg.Wait()

	require.NoError(t, h.write(t.Context(), 1)) // earlier commits have left no lock afterwards
	c.Do(func(w *sim.World) {
		for _, r := range h.reads {
			var want []byte
			for _, v := range w.Versions(stored(r.key)) {
				if v.CommitTS <= r.ts {
					want = v.Value
					break
				}
			}
			require.Equal(t, string(want), string(r.value), "%s at %d", r.key, r.ts)
		}
	})
}
