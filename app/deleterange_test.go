package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// putNumbered commits the keys k000, k001, … with the values 0, 1, …
func putNumbered(t *testing.T, db *Client, n int) {
	t.Helper()
	var pairs []string
	for i := range n {
		pairs = append(pairs, fmt.Sprintf("k%03d=%d", i, i))
	}
	put(t, db, pairs...)
}

// visibleKeys returns the keys that a new transaction sees.
func visibleKeys(t *testing.T, db *Client) string {
	t.Helper()
	return formatScan(begin(t, db).Scan(t.Context(), KeysOnly()))
}

// A transaction that mixes DeleteRange with other writes and savepoint rollbacks behaves like a map whose keys are
// deleted one by one.
func TestTxnDeleteRangeMatchesModel(t *testing.T) {
	type step struct {
		kind     int
		from, to int
	}
	rapid.Check(t, func(rt *rapid.T) {
		steps := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step {
			from := rapid.IntRange(0, 30).Draw(t, "from")
			return step{rapid.IntRange(0, 3).Draw(t, "kind"), from, rapid.IntRange(from, 31).Draw(t, "to")}
		}), 1, 12).Draw(rt, "steps")
		var got, want []string
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			putNumbered(t, db, 25)
			model := map[string]bool{}
			for i := range 25 {
				model[fmt.Sprintf("k%03d", i)] = true
			}
			tx := begin(t, db)
			for _, s := range steps {
				from, to := b("k%03d", s.from), b("k%03d", s.to)
				switch s.kind {
				case 0:
					require.NoError(t, tx.Put(from, b("own")))
					model[string(from)] = true
				case 1:
					require.NoError(t, tx.Delete(from))
					delete(model, string(from))
				case 2:
					point := tx.Savepoint()
					require.NoError(t, tx.DeleteRange(t.Context(), KeyRange{Start: from}))
					require.NoError(t, point.Rollback())
				default:
					require.NoError(t, tx.DeleteRange(t.Context(), KeyRange{Start: from, End: to}))
					for k := range model {
						if k >= string(from) && k < string(to) {
							delete(model, k)
						}
					}
				}
				want = append(want, strings.Join(slices.Sorted(func(yield func(string) bool) {
					for k := range model {
						if !yield(k) {
							return
						}
					}
				}), " "))
				got = append(got, formatScan(tx.Scan(t.Context(), KeysOnly())))
			}
			_, err := tx.Commit(t.Context())
			require.NoError(t, err)
			got, want = append(got, visibleKeys(t, db)), append(want, want[len(want)-1])
		}, smallPages())
		require.Equal(rt, want, got)
	})
}

// Txn.DeleteRange scans without values, and sends no write before the commit.
func TestTxnDeleteRangeReadsKeysOnly(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, db, 10)
		values := false
		c.setBehavior(func(r ports.Request) behavior {
			if s, ok := r.(*ports.ScanRequest); ok && !s.KeyOnly {
				values = true
			}
			return served
		})
		tx := begin(t, db)
		before := c.count()
		require.NoError(t, tx.DeleteRange(t.Context(), PrefixRange(b("k"))))
		require.Equal(t, c.count()-before, c.count(ports.VerbScan))
		require.False(t, values)
		_, err := tx.Commit(t.Context())
		require.NoError(t, err)
		require.Empty(t, visibleKeys(t, db))
	}, smallPages())
}

// A failed Txn.DeleteRange changes neither the transaction nor the cluster.
func TestFailedTxnDeleteRangeChangesNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, c.open(t), 10)
		tx := begin(t, db)
		require.NoError(t, tx.Put(b("k0005"), b("own")))
		before := formatScan(tx.Scan(t.Context()))

		err := tx.DeleteRange(t.Context(), AllKeys())
		require.ErrorIs(t, err, ErrTooLarge)
		require.Equal(t, "tikvx: delete range: too large (transaction): the range has more keys; "+
			"Client.DeleteRange deletes them in batches: 33 bytes, limit 30", err.Error())
		require.Equal(t, before, formatScan(tx.Scan(t.Context())))

		err = tx.DeleteRange(t.Context(), KeyRange{Start: b("b"), End: b("a")})
		require.ErrorIs(t, err, ErrMisuse)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		scans := 0
		c.setBehavior(func(r ports.Request) behavior {
			if scans++; scans > 1 {
				return hung
			}
			return served
		})
		require.ErrorIs(t, tx.DeleteRange(ctx, KeyRange{End: b("k006")}), context.DeadlineExceeded)
		c.setBehaviorForAll(served)
		require.Equal(t, before, formatScan(tx.Scan(t.Context())))

		require.NoError(t, tx.DeleteRange(t.Context(), KeyRange{End: b("k004")}), "the transaction can be used further")
		_, err = tx.Commit(t.Context())
		require.NoError(t, err)
		require.Equal(t, "k004 k005 k006 k007 k008 k009", visibleKeys(t, db))
		require.ErrorIs(t, tx.DeleteRange(t.Context(), AllKeys()), ErrFinished)
	}, smallPages(), WithLimits(Limits{Txn: 30}))
}

// Txn.DeleteRange has exclusive access to the transaction for the whole call, including its scans.
func TestTxnDeleteRangeExcludesConcurrentCalls(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, db, 10)
		tx := begin(t, db)
		done := make(chan error, 1)
		go func() { done <- tx.DeleteRange(t.Context(), AllKeys()) }()
		advanceTime(latency / 2)
		_, err := tx.Get(t.Context(), b("k000"))
		require.ErrorIs(t, err, ErrConcurrentUse)
		require.ErrorIs(t, tx.Put(b("a"), b("1")), ErrConcurrentUse)
		require.NoError(t, <-done)
		require.NoError(t, tx.Put(b("a"), b("1")))
	}, smallPages())
}

func TestDeleteRangeDeletesInBatchesAndReportsProgress(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, db, 200)
		put(t, db, "a=before", "z=after")
		var seen []RangeReport
		report, err := db.DeleteRange(t.Context(), PrefixRange(b("k")), LowPriority(),
			OnProgress(func(r RangeReport) { seen = append(seen, r) }))
		require.NoError(t, err)
		require.Equal(t, RangeReport{Regions: 1, Items: 200}, report)
		require.Equal(t, "a z", visibleKeys(t, db))

		require.Greater(t, len(seen), 3)
		require.Equal(t, report, seen[len(seen)-1])
		for i, r := range seen[:len(seen)-1] {
			require.Equal(t, 3*maxDeletePages*(i+1), r.Items)
			require.Equal(t, []KeyRange{{Start: b("k%03d\x00", r.Items-1), End: b("l")}}, r.Rest)
		}

		before := c.count()
		report, err = db.DeleteRange(t.Context(), PrefixRange(b("k")))
		require.NoError(t, err)
		require.Equal(t, RangeReport{Regions: 1}, report)
		require.Equal(t, 1, c.count()-before, "a second call costs one scan per region")
	}, smallPages())
}

// Client.DeleteRange deletes exactly the keys of the range, for any transaction size limit and key length. A key that
// exceeds the limit fails the call. That key starts the report's Rest, and the caller can resume after it.
func TestDeleteRangeDeletesExactlyTheRange(t *testing.T) {
	keys := rapid.SliceOfNDistinct(rapid.StringMatching(`[ab]{1,7}`), 1, 40, rapid.ID)
	rapid.Check(t, func(rt *rapid.T) {
		all := slices.Sorted(slices.Values(keys.Draw(rt, "keys")))
		limit := rapid.IntRange(3, 30).Draw(rt, "limit")
		knobs := sm.DefaultKnobs()
		knobs.ScanPage = rapid.IntRange(1, 9).Draw(rt, "page")
		r := KeyRange{Start: b("%s", rapid.SampledFrom(all).Draw(rt, "start"))}
		if end := rapid.SampledFrom(all).Draw(rt, "end"); end > string(r.Start) {
			r.End = b("%s", end)
		}
		var want []string
		var got, violation string
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			var pairs []string
			for _, k := range all {
				pairs = append(pairs, k+"=1")
				if !r.Contains(b("%s", k)) || len(k) > limit {
					want = append(want, k)
				}
			}
			put(t, db, pairs...)
			small := c.open(t, WithLimits(Limits{Txn: limit}), WithKnobs(knobs))
			for rest := r; violation == ""; {
				report, err := small.DeleteRange(t.Context(), rest)
				if err == nil {
					break
				}
				first := report.Rest[0].Start
				if !errors.Is(err, ErrTooLarge) || len(first) <= limit {
					violation = fmt.Sprintf("%v, and the rest begins at %q", err, first)
				}
				rest.Start = append(first, 0)
			}
			got = visibleKeys(t, db)
		})
		require.Empty(rt, violation)
		require.Equal(rt, strings.Join(want, " "), got)
	})
}

// A call that fails before any request reports the whole range as its Rest. An empty range succeeds without a Rest.
func TestDeleteRangeSendsNothingForEmptyOrInvalidCalls(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		for _, tt := range []struct {
			ctx  context.Context
			r    KeyRange
			want error
		}{
			{t.Context(), KeyRange{Start: b("b"), End: b("a")}, ErrMisuse},
			{t.Context(), KeyRange{Start: b("b"), End: b("b")}, nil},
			{cancelled, KeyRange{Start: b("a")}, ErrCancelled},
			{nil, KeyRange{Start: b("a")}, ErrMisuse},
		} {
			report, err := db.DeleteRange(tt.ctx, tt.r, nil)
			if tt.want == nil {
				require.NoError(t, err)
				require.Empty(t, report.Rest)
				continue
			}
			require.ErrorIs(t, err, tt.want)
			require.Equal(t, Aborted, OutcomeOf(err))
			require.Len(t, report.Rest, 1)
			require.True(t, bytes.Equal(tt.r.Start, report.Rest[0].Start) && bytes.Equal(tt.r.End, report.Rest[0].End))
		}
		require.Zero(t, c.count())
	})
}

// After an outage the deletion can resume from the report's Rest. All keys before Rest are deleted.
func TestDeleteRangeResumesAfterOutage(t *testing.T) {
	for _, f := range []behavior{requestLost, replyLost, hung, busy} {
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			putNumbered(t, db, 200)
			requests, items, calls := 0, 0, 0
			rest := []KeyRange{AllKeys()}
			for ; len(rest) > 0; calls++ {
				requests = 0
				c.setBehavior(func(r ports.Request) behavior {
					// Each call gets further than the previous call.
					if requests++; requests > 15*(calls+1) {
						return f
					}
					return served
				})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				report, err := db.DeleteRange(ctx, rest[0])
				cancel()
				c.setBehaviorForAll(served)
				require.Equal(t, err == nil, len(report.Rest) == 0)
				if err != nil {
					require.ErrorIs(t, err, ErrUnavailable)
					require.Equal(t, 0, strings.Count(err.Error(), "k0"), "errors show no keys")
				}
				if OutcomeOf(err) == Aborted {
					require.Zero(t, report.Items)
				}
				items, rest = items+report.Items, report.Rest
				if len(rest) > 0 && len(rest[0].Start) > 0 {
					advanceTime(time.Minute) // let in-flight requests take effect
					require.Empty(t, formatScan(begin(t, db).Scan(t.Context(), Range(nil, rest[0].Start))))
				}
			}
			require.Empty(t, visibleKeys(t, db))
			require.LessOrEqual(t, items, 200)
			require.Greater(t, calls, 1)
		}, smallPages())
	}
}

// A key that is written constantly does not block the deletion, and delays its neighbours only briefly.
func TestDeleteRangeFinishesDespiteHotKey(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, db, 40)
		done := make(chan struct{})
		var writes atomic.Int32
		go func() {
			defer close(done)
			for ; writes.Load() < 300; writes.Add(1) {
				put(t, db, "k020=again")
				advanceTime(3 * latency)
			}
		}()
		report, err := db.DeleteRange(t.Context(), AllKeys())
		require.NoError(t, err)
		require.GreaterOrEqual(t, report.Items, 39)
		require.Less(t, writes.Load(), int32(300), "the deletion ends while the writer is still running")
		<-done
		require.Equal(t, "k020", visibleKeys(t, db))
	}, smallPages())
}

// The transaction size limit only makes batches smaller. The deletion fails only on a key that alone exceeds the limit.
func TestDeleteRangeFailsOnKeyAboveTxnLimit(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		putNumbered(t, db, 2)
		put(t, db, "k01"+strings.Repeat("5", 10)+"=long")
		small := c.open(t, WithLimits(Limits{Txn: 9}))
		report, err := small.DeleteRange(t.Context(), AllKeys())
		require.ErrorIs(t, err, ErrTooLarge)
		require.Equal(t, RangeReport{Items: 2, Rest: []KeyRange{{Start: b("k015555555555")}}}, report)
		require.Equal(t, "tikvx: delete range: too large (transaction): after 2 keys were deleted: "+
			"13 bytes, limit 9; outcome unknown", err.Error())
		require.Equal(t, Unknown, OutcomeOf(err))
	})
}

// The number of requests is bounded by the number of pages and batches.
func TestDeleteRangeCostsNoMoreThanItsPages(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		const n = 3 * maxDeleteKeys
		var pairs []string
		for i := range n {
			pairs = append(pairs, fmt.Sprintf("k%05d=%d", i, i))
		}
		put(t, db, pairs...)
		before, scans := c.count(), c.count(ports.VerbScan)
		report, err := db.DeleteRange(t.Context(), AllKeys())
		require.NoError(t, err)
		require.Equal(t, n, report.Items)
		pages := n/256 + 1
		require.Equal(t, pages, c.count(ports.VerbScan)-scans)
		bytes := 3 * n * 6 / (16 << 10) // a prewrite or commit request carries 16 KiB
		require.Less(t, c.count()-before, pages+int(math.Ceil(1.5*float64(bytes)))+6*3)
	})
}
