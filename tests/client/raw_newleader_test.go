package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// writeBeside runs concurrent writers while change is called for each round. Each round has keys of its own, which
// begin with the prefix that change gets. It returns the number of failed writes.
func writeBeside(
	c *cluster, write func(ctx context.Context, key []byte, turn int) error, change func(prefix string, round int),
) (failed int) {
	var writers []*sim.Task
	prefix, stop := "", false
	for writer := range sized(64, 16) {
		writers = append(writers, c.start(func(ctx context.Context) {
			for turn := writer; !stop; turn++ {
				if write(ctx, fmt.Appendf(nil, "%s/%02d", prefix, writer), turn) != nil {
					failed++
				}
			}
		}))
	}
	for round := range sized(50, 6) {
		prefix = fmt.Sprintf("%02d", round)
		c.w.Run(c.w.Now().Add(5*time.Millisecond), func() bool { return false })
		change(prefix, round)
		c.w.Run(c.w.Now().Add(time.Millisecond), func() bool { return false })
	}
	stop = true
	c.await(writers...)
	return failed
}

// putOrDelete returns a write that is a put, a delete or one of their batches, in turn.
func putOrDelete(raw *tikvx.Raw) func(context.Context, []byte, int) error {
	return func(ctx context.Context, key []byte, turn int) error {
		switch turn % 4 {
		case 0:
			return raw.Put(ctx, key, b("v"))
		case 1:
			return raw.Delete(ctx, key)
		case 2:
			return raw.BatchPut(ctx, []tikvx.KV{{Key: key, Value: b("v")}})
		}
		return raw.BatchDelete(ctx, [][]byte{key})
	}
}

func TestRawWritesSucceedBesideSplits(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	require.Zero(t, writeBeside(c, putOrDelete(c.db.Raw()), func(prefix string, _ int) {
		require.True(t, c.w.Split(b(prefix+"/08")))
	}))
}

func TestRawWritesSucceedBesideTransfers(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	require.Zero(t, writeBeside(c, putOrDelete(c.db.Raw()), func(string, int) {
		require.True(t, c.w.Transfer(c.w.Regions()[0].ID, c.leader(0)%3+1))
	}))
}

// A swap would compare with stale data, and a store with API v2 could give a write an outdated timestamp.
func TestOnlyAtomicPutsAndDeletesOfAPIV1AskForAStaleSnapshot(t *testing.T) {
	t.Parallel()
	staleWrites := func(w *simtest.World, raw *tikvx.Raw) (names []string) {
		stale := false
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { stale = stale || x.Header.StaleRead })
		for name, write := range rawWrites() {
			stale = false
			_ = write(w.Context(), raw) // an unordered view rejects the swap
			_, _ = raw.Get(w.Context(), b("k"))
			if stale {
				names = append(names, name)
			}
		}
		return names
	}
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
		require.ElementsMatch(w, []string{"put", "delete", "batch put", "batch delete"}, staleWrites(w, db.Raw()))
		require.Empty(w, staleWrites(w, db.Raw(tikvx.Unordered())))
	})
	run(t, sim.Config{Keyspaces: testKeyspaces(), API: sim.APIV2}, func(w *simtest.World, _ *tikvx.Client) {
		require.Empty(w, staleWrites(w, w.Client("tenant", tikvx.WithKeyspace("app")).Raw()))
	})
}
