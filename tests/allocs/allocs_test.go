package allocs

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/drive"
)

// measure returns the number of allocations per call of f, after a warm-up.
func measure(f func()) float64 {
	for range 100 {
		f()
	}
	return testing.AllocsPerRun(500, f)
}

func TestAllocsSnapshotGet(t *testing.T) {
	c, w := open(t, 1)
	key := []byte("key")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	snap, err := c.Snapshot(ctx)
	require.NoError(t, err)
	got := measure(func() {
		if v, err := snap.Get(ctx, key); err != nil || string(v) != value {
			t.Fatalf("%q, %v", v, err)
		}
	})
	t.Logf("snapshot get: %v", got)
	require.LessOrEqual(t, got, 1.0, "the value")
	require.NotZero(t, w.sent)
}

func TestAllocsCommit(t *testing.T) {
	c, w := open(t, 1)
	key, val := []byte("key"), []byte(value)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	got := measure(func() {
		tx, err := c.Begin(ctx)
		if err == nil {
			err = tx.Put(key, val)
		}
		if err == nil {
			_, err = tx.Commit(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
	})
	t.Logf("one-key commit: %v", got)
	require.LessOrEqual(t, got, 5.0)
	require.NotZero(t, w.sent)
}

// With a logger, a transaction records the source line of its first lock. The direct host ends each heartbeat machine
// at once, so that the next transaction reuses it.
func TestAllocsOfAPessimisticUpdateDoNotGrowWithALogger(t *testing.T) {
	key := []byte("key")
	put := func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{key}); err != nil {
			return err
		}
		return tx.Put(key, key)
	}
	allocs := func(l *slog.Logger) float64 {
		c, _ := open(t, 1, app.WithLogger(l), app.WithHost(drive.Host{Direct: true}))
		return measure(func() { require.NoError(t, c.Update(t.Context(), put, app.Pessimistic())) })
	}
	require.Equal(t, allocs(nil), allocs(slog.New(slog.DiscardHandler)))
}

// TestAllocsBatchGet checks that the allocations of a batch get do not grow with the number of regions.
func TestAllocsBatchGet(t *testing.T) {
	var keys [][]byte
	for i := range 128 {
		keys = append(keys, []byte{byte(i % 64), byte(i)})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, raw := range []bool{false, true} {
		var got []float64
		for _, regions := range []int{2, 16, 64} {
			c, w := open(t, regions)
			batchGet := c.Raw().BatchGet
			if !raw {
				snap, err := c.Snapshot(ctx)
				require.NoError(t, err)
				batchGet = snap.BatchGet
			}
			calls := 0
			got = append(got, measure(func() {
				calls++
				pairs, err := batchGet(ctx, keys)
				if err != nil || len(pairs) != len(keys) {
					t.Fatalf("%d pairs, %v", len(pairs), err)
				}
			}))
			require.GreaterOrEqual(t, w.sent, calls*regions)
		}
		t.Logf("batch get of 128 keys, raw=%t: %v", raw, got)
		require.LessOrEqual(t, got[1], got[0]+1)
		require.LessOrEqual(t, got[2], got[0]+1)
	}
}

// TestAllocsHundredKeys checks that a batch get allocates only its slices and the buffers for keys and values.
func TestAllocsHundredKeys(t *testing.T) {
	c, _ := open(t, 1)
	ctx := t.Context()
	snap, err := c.Snapshot(ctx)
	require.NoError(t, err)
	var keys [][]byte
	for i := range 100 {
		keys = append(keys, []byte{byte(i)})
	}
	txn := measure(func() {
		if pairs, err := snap.BatchGet(ctx, keys); err != nil || len(pairs) != len(keys) {
			t.Fatalf("%d pairs, %v", len(pairs), err)
		}
	})
	c, _ = open(t, 1)
	view := c.Raw()
	raw := measure(func() {
		if pairs, err := view.BatchGet(ctx, keys); err != nil || len(pairs) != len(keys) {
			t.Fatalf("%d pairs, %v", len(pairs), err)
		}
	})
	t.Logf("batch get of 100 keys: %v, raw: %v", txn, raw)
	require.LessOrEqual(t, txn, 4.0)
	require.LessOrEqual(t, raw, 4.0)
}

// TestAllocsScan checks that a scan allocates per page, not per row.
func TestAllocsScan(t *testing.T) {
	const rows = 10_000
	table := make([][]byte, rows)
	for i := range table {
		table[i] = fmt.Appendf(nil, "row %08d", i)
	}
	ctx := t.Context()
	scan := func(w *stubCluster, pairs func() iter.Seq2[app.KV, error]) float64 {
		w.rows = table
		return testing.AllocsPerRun(20, func() {
			n := 0
			for _, err := range pairs() {
				if err != nil {
					t.Fatal(err)
				}
				n++
			}
			require.Equal(t, rows, n)
		}) / rows
	}
	c, w := open(t, 1)
	snap, err := c.Snapshot(ctx)
	require.NoError(t, err)
	txn := scan(w, func() iter.Seq2[app.KV, error] { return snap.Scan(ctx) })
	c, w = open(t, 1)
	view := c.Raw()
	raw := scan(w, func() iter.Seq2[app.KV, error] { return view.Scan(ctx) })
	t.Logf("allocations for each row of a scan: %v, of a raw scan: %v", txn, raw)
	require.LessOrEqual(t, txn, 0.02)
	require.LessOrEqual(t, raw, 0.02)
}

func TestAllocsRaw(t *testing.T) {
	c, _ := open(t, 1)
	raw := c.Raw()
	key, val := []byte("key"), []byte(value)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	get := measure(func() {
		if _, err := raw.Get(ctx, key); err != nil {
			t.Fatal(err)
		}
	})
	put := measure(func() {
		if err := raw.Put(ctx, key, val); err != nil {
			t.Fatal(err)
		}
	})
	t.Logf("raw get: %v, raw put: %v", get, put)
	require.LessOrEqual(t, get, 1.0, "the value")
	require.LessOrEqual(t, put, 0.0)
}
