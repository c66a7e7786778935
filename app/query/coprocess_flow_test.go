package query_test

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

func TestTasksLimitsTheRequestsInFlight(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(20, 1), 20, func(w *planWorld) {
		inFlight, most := 0, 0
		w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
			inFlight++
			most = max(most, inFlight)
			x.OnReply(func(ports.Reply) { inFlight-- })
		})
		w.requireTable(w.parts(w.run(query.Tasks(4))))
		require.Equal(t, 4, most)
		w.requireTable(w.parts(w.run()))
		require.Equal(t, 15, most)
	})
}

func TestSlowLoopSlowsTheStores(t *testing.T) {
	t.Parallel()
	const tasks, unread = 3, 4 << 10
	for _, order := range []query.PlanOption{nil, query.InOrder()} {
		withTable(t, regionsOf(40, 1), 40, func(w *planWorld) {
			w.put(string(make([]byte, 1<<10)), w.rows...)
			w.watch(nil)
			read, ahead := 0, 0
			for _, err := range w.run(order, query.Tasks(tasks), query.Unread(unread)) {
				require.NoError(t, err, "the time in the loop does not count towards the timeout")
				read++
				w.sleep(time.Minute)
				ahead = max(ahead, len(w.sent)-read)
			}
			require.Equal(t, 40, read)
			require.Greater(t, ahead, tasks, "the stores work ahead")
			require.LessOrEqual(t, ahead, unread>>10+tasks)
		})
	}
}

// The first region is slow and splits, while the later regions fill the memory.
func TestAwaitedTaskIsSentAlthoughMemoryIsFull(t *testing.T) {
	t.Parallel()
	for _, opt := range []query.PlanOption{query.Pages(1, 1), query.Streamed()} {
		withTable(t, regionsOf(6, 10), 60, func(w *planWorld) {
			w.splitAt(rowKey(4))
			first := w.region(4)
			leader, _ := first.Peer(first.Leader)
			w.QueueReads(leader.Store, time.Second)
			w.After(w.Now().Add(time.Second/2), func() { require.Equal(t, 2, w.opened, "later tasks wait") })
			require.Equal(t, w.rows, w.keys(w.parts(w.run(query.InOrder(), opt, query.Tasks(2), query.Unread(1)))...))
		})
	}
}

func TestRetryAfterALongPauseGetsANewTimeout(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*sim.Exchange){
		"lost": func(x *sim.Exchange) { x.Drop() },
		"backoff": func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Backoff: time.Minute})
		},
	} {
		withTable(t, regionsOf(2, 1), 2, func(w *planWorld) {
			w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
				if len(w.sent) == 2 {
					fail(x)
				}
			})
			var parts []query.Part
			for p, err := range w.run() {
				require.NoError(t, err, name)
				parts = append(parts, p)
				w.sleep(time.Hour)
			}
			w.requireTable(parts)
		})
	}
}

func TestUnavailableRegionFailsAfterTheTimeoutWithItsAttempts(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 1), 2, func(w *planWorld) {
		w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
			if x.Header.Region.ID == w.region(1).ID {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultNotLeader})
			}
		})
		began := w.Now()
		e := w.failure(w.run())
		require.ErrorIs(t, e, app.ErrUnavailable)
		require.Equal(t, ports.FaultNotLeader, e.Fault)
		require.Greater(t, e.Attempts, 10)
		require.InDelta(t, app.DefaultTimeout, w.Now().Sub(began), float64(time.Second))

		s := w.snapshot()
		ctx, cancel := embed.Context(w.World, 50*time.Millisecond)
		defer cancel()
		began = w.Now()
		require.ErrorIs(t, w.failure(query.Coprocess(ctx, s, ascending, everything)), context.DeadlineExceeded)
		require.Equal(t, 50*time.Millisecond, w.Now().Sub(began))
	})
}

func TestLeavingTheLoopEndsTheQuery(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(w *planWorld, cancel func()) bool{
		"break":  func(*planWorld, func()) bool { return true },
		"panic":  func(*planWorld, func()) bool { panic("in the loop") },
		"cancel": func(_ *planWorld, cancel func()) bool { cancel(); return false },
		"close":  func(w *planWorld, _ func()) bool { require.NoError(t, w.db.Close(w.ctx)); return false },
	} {
		for _, opt := range []query.PlanOption{query.Pages(1, 1), query.Streamed()} {
			withTable(t, regionsOf(4, 10), 40, func(w *planWorld) {
				ctx, cancel := embed.Context(w.World, time.Hour)
				defer cancel()
				var failure error
				func() {
					defer func() { require.Equal(t, name == "panic", recover() != nil) }()
					for _, failure = range query.Coprocess(ctx, w.snapshot(), ascending, everything, opt) {
						if failure != nil || leave(w, cancel) {
							break
						}
					}
				}()
				require.ErrorIs(t, failure, map[string]error{"cancel": app.ErrCancelled, "close": app.ErrClosed}[name])
				sent := w.opened
				w.sleep(time.Minute)
				require.Equal(t, sent, w.opened, name)
				require.Empty(t, app.AccessOf(w.db.SnapshotAt(0)).Driver().Unfinished(), name)
			})
		}
	}
}

func TestQueryLeavesTheSlotsOfAStoreToTheBodyOfItsLoop(t *testing.T) {
	t.Parallel()
	cfg := regionsOf(8, 2)
	cfg.Stores = 1
	for _, opt := range []query.PlanOption{query.Pages(1, 1), query.ByStore(2), query.Streamed()} {
		withTable(t, cfg, 16, func(w *planWorld) {
			s, began := w.snapshot(), w.Now()
			var parts []query.Part
			for p, err := range w.run(opt) {
				require.NoError(t, err)
				parts = append(parts, p)
				_, err = s.Get(w.ctx, rowKey(0))
				require.NoError(t, err)
			}
			w.requireTable(parts)
			require.Less(t, w.Now().Sub(began), time.Second)
		}, app.WithStoreLimit(1))
	}
}

func TestTimeInTheLoopIsNotTheLatencyOfRequests(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(4, 4), 16, func(w *planWorld) {
		var cost app.Cost
		s := w.snapshot().With(app.ReportCost(&cost))
		for _, err := range query.Coprocess(w.ctx, s, ascending, everything, query.Pages(1, 1)) {
			require.NoError(t, err)
			w.sleep(time.Second)
		}
		require.Equal(t, 20, cost.Requests)
		require.Less(t, cost.Network, time.Second)
	})
}

func TestColdCacheLoadsManyRegionsWithEachLookup(t *testing.T) {
	t.Parallel()
	const regions = 400
	for _, opt := range []query.PlanOption{query.InOrder(), query.Descending(), query.ByBucket()} {
		withTable(t, regionsOf(regions, 1), 0, func(w *planWorld) {
			lookups := 0
			w.InterceptPD(func(x *sim.PDExchange) {
				if x.Query != nil && x.Query.Kind != ports.QueryStore {
					lookups++
				}
			})
			require.Len(t, w.parts(w.run(opt)), regions)
			require.Less(t, lookups, 15)
		})
	}
}

func TestOrderedQueryYieldsThePartsBeforeAFailedRegion(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*sim.Exchange){
		"region error": func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
		},
		"plan error": func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) { r.(*ports.CoprocessorReply).Text = "overflow" })
		},
	} {
		withTable(t, regionsOf(8, 2), 16, func(w *planWorld) {
			w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
				if id := x.Header.Region.ID; id == w.region(10).ID || id == w.region(14).ID {
					fail(x)
					return
				}
				x.Delay(10 * time.Millisecond)
			})
			parts, err := collectParts(w.run(query.InOrder(), query.Pages(1, 1)))
			require.ErrorIs(t, err, app.ErrRejected, name)
			require.Equal(t, w.rows[:10], w.keys(parts...), name)
		})
	}
}

func TestRangesOfARequestAreBounded(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(3, 11_000), 3, func(w *planWorld) {
		var ranges []app.KeyRange
		for i := range 25_000 {
			ranges = append(ranges, app.KeyRange{Start: rowKey(i), End: append(rowKey(i), 0)})
		}
		w.watch(func(_ *sim.Exchange, q *ports.CoprocessorRequest) {
			n := len(q.Ranges)
			for _, task := range q.Tasks {
				n += len(task.Ranges)
			}
			assert.LessOrEqual(t, n, 10_000)
		})
		for i, opt := range []query.PlanOption{query.Pages(128, 50_000), query.ByStore(4), query.Descending()} {
			var covered []app.KeyRange
			plan := []query.Plan{ascending, ascending, descending}[i]
			for _, p := range w.parts(query.Coprocess(w.ctx, w.snapshot(), plan, ranges, opt)) {
				covered = append(covered, p.Ranges...)
			}
			slices.SortFunc(covered, func(a, b app.KeyRange) int { return bytes.Compare(a.Start, b.Start) })
			require.True(t, slices.EqualFunc(ranges, covered, func(a, b app.KeyRange) bool {
				return bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End)
			}), "each range is covered once")
		}
	})
}

func TestDescendingQueryLoadsBucketsTogether(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(300, 1), 1, func(w *planWorld) {
		lookups := 0
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Query != nil {
				lookups++
			}
		})
		require.Len(t, w.parts(query.Coprocess(w.ctx, w.snapshot(), descending, everything, query.Descending(),
			query.ByBucket())), 300)
		require.Less(t, lookups, 20)
	})
}
