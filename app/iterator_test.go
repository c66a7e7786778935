package app

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// drainIterator consumes an iterator, and formats its pairs and error as formatScan does.
func drainIterator(t require.TestingT, it *Iterator) string {
	pairs := formatScan(func(yield func(KV, error) bool) {
		for it.Next() {
			yield(KV{Key: it.Key(), Value: it.Value()}, nil)
		}
		if err := it.Err(); err != nil {
			yield(KV{}, err)
		}
	})
	require.False(t, it.Next())
	require.Nil(t, it.Key())
	require.Nil(t, it.Value())
	require.Equal(t, it.Err(), it.Close())
	return pairs
}

// drawScanOptions generates random scan options, including invalid options.
func drawScanOptions(t *rapid.T) []ScanOption {
	bound := rapid.Custom(func(t *rapid.T) []byte {
		return []byte(rapid.SampledFrom([]string{"", "k", "k1", "k15", "k3", "k5", "l"}).Draw(t, "bound"))
	})
	all := []ScanOption{
		Range(bound.Draw(t, "start"), bound.Draw(t, "end")), Prefix(bound.Draw(t, "prefix")),
		Limit(rapid.IntRange(0, 9).Draw(t, "limit")), Reverse(), KeysOnly(),
	}
	var opts []ScanOption
	for _, o := range all {
		if rapid.Bool().Draw(t, "with option") {
			opts = append(opts, o)
		}
	}
	return opts
}

// An iterator yields the same pairs as a Scan with the same options.
func TestIteratorMatchesScan(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		opts := drawScanOptions(rt)
		deleted := rapid.MapOfN(rapid.IntRange(0, 30), rapid.Bool(), 0, 9).Draw(rt, "own writes")
		var loops, iterators [3]string
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			raw := newCluster().open(t, smallPages()).Raw()
			var pairs []string
			for i := range 20 {
				pairs = append(pairs, fmt.Sprintf("k%d=%d", i, i))
				require.NoError(t, raw.Put(t.Context(), b("k%d", i), b("%d", i)))
			}
			put(t, db, pairs...)
			tx := begin(t, db)
			for k, isDeleted := range deleted {
				if isDeleted {
					require.NoError(t, tx.Delete(b("k%d", k)))
				} else {
					require.NoError(t, tx.Put(b("k%d", k), b("own")))
				}
			}
			s := db.SnapshotAt(tx.StartTS())
			loops = [3]string{
				formatScan(tx.Scan(t.Context(), opts...)), formatScan(s.Scan(t.Context(), opts...)),
				formatScan(raw.Scan(t.Context(), opts...)),
			}
			iterators = [3]string{
				drainIterator(t, tx.Iterator(t.Context(), opts...)), drainIterator(t, s.Iterator(t.Context(), opts...)),
				drainIterator(t, raw.Iterator(t.Context(), opts...)),
			}
		}, smallPages())
		require.Equal(rt, loops, iterators)
	})
}

// Iterators can be dropped without Close. The synctest bubble fails if one leaks a goroutine, and Client.Close fails if
// one leaks an operation.
func TestUnclosedIteratorsLeakNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		for i := range 20 {
			it := tx.Iterator(t.Context())
			for range i % 5 {
				require.True(t, it.Next())
			}
		}
		before := c.count(ports.VerbScan)
		advanceTime(time.Minute)
		require.Equal(t, before, c.count(ports.VerbScan), "pages that are not asked for are not read")
		require.NoError(t, tx.Put(b("a"), b("1")), "none of them uses the transaction")
		require.NoError(t, db.Close(t.Context()))
	}, smallPages())
}

func TestIteratorIgnoresLaterWrites(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		tx := begin(t, db)
		it := tx.Iterator(t.Context())
		var kept [][]byte
		for n := 0; it.Next(); n++ {
			kept = append(kept, it.Key(), it.Value())
			require.NoError(t, tx.Delete(it.Key()))
			require.NoError(t, tx.Put(b("d%dx", n), b("new")))
		}
		require.NoError(t, it.Close())
		var texts []string
		for _, k := range kept {
			texts = append(texts, string(k))
		}
		require.Equal(t, "d0 0 d1 1 d2 2 d3 3 d4 4 d5 5 d6 6 d7 7 d8 8 d9 9", strings.Join(texts, " "),
			"keys and values may be kept")
	}, smallPages())
}

func TestIteratorStopsOnCloseRollbackAndCancel(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putDigits(t, db)
		var zero Iterator
		require.Empty(t, drainIterator(t, &zero))

		tx := begin(t, db)
		it := tx.Iterator(t.Context())
		require.Nil(t, it.Key())
		require.True(t, it.Next())
		require.NoError(t, it.Close())
		require.Empty(t, drainIterator(t, it), "closed")

		it = tx.Iterator(t.Context())
		require.True(t, it.Next())
		require.NoError(t, tx.Rollback(t.Context()))
		require.False(t, it.Next())
		require.ErrorIs(t, it.Err(), ErrFinished)
		require.ErrorIs(t, tx.Iterator(t.Context()).Err(), ErrFinished)

		ctx, cancel := context.WithCancel(t.Context())
		it = db.SnapshotAt(tx.StartTS()).Iterator(ctx)
		require.True(t, it.Next())
		cancel()
		n := 1
		for it.Next() {
			n++
		}
		require.Equal(t, 3, n, "the page that is there is used up")
		require.ErrorIs(t, it.Err(), context.Canceled)
		require.ErrorIs(t, it.Close(), ErrCancelled)
	}, smallPages())
}
