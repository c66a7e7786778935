package query_test

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

func rowRange(from, to int) app.KeyRange { return app.KeyRange{Start: rowKey(from), End: rowKey(to)} }

func TestEachRegionGetsItsPartOfTheRanges(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(4, 10), 40, func(w *planWorld) {
		ranges := []app.KeyRange{rowRange(2, 4), rowRange(5, 5), rowRange(8, 12), rowRange(35, 37)}
		parts := w.parts(query.Coprocess(w.ctx, w.snapshot(), ascending, ranges, query.InOrder()))
		require.Len(t, parts, 3, "the region without a range gets no request")
		require.Equal(t, []app.KeyRange{rowRange(2, 4), rowRange(8, 10)}, parts[0].Ranges)
		require.Equal(t, []app.KeyRange{rowRange(10, 12)}, parts[1].Ranges)
		require.Equal(t, []int{4, 2, 2}, w.sizes(parts))
		last := w.region(35)
		leader, _ := last.Peer(last.Leader)
		require.Equal(t, last.RegionVersion, parts[2].Region)
		require.Equal(t, leader.Store, parts[2].Store)
		require.EqualValues(t, 2, parts[2].Work.Keys)
		require.Empty(t, w.parts(query.Coprocess(w.ctx, w.snapshot(), ascending, nil)))
	})
}

func TestPagesDoubleAndResumeInBothDirections(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 12), 24, func(w *planWorld) {
		parts := w.parts(w.run(query.InOrder(), query.Pages(1, 4)))
		require.Equal(t, []int{1, 2, 4, 4, 1, 1, 2, 4, 4, 1}, w.sizes(parts))
		require.Equal(t, w.rows, w.keys(parts...))
		require.Nil(t, parts[0].Ranges[0].Start)
		require.Nil(t, parts[9].Ranges[0].End)

		parts = w.parts(query.Coprocess(w.ctx, w.snapshot(), descending, everything, query.Descending(),
			query.Pages(5, math.MaxInt)))
		require.Equal(t, []int{5, 7, 5, 7}, w.sizes(parts))
		keys := w.keys(parts...)
		slices.Reverse(keys)
		require.Equal(t, w.rows, keys)

		parts = w.parts(w.run(query.InOrder(), query.PageBytes(6*len("row/00000v"))))
		require.Equal(t, []int{6, 6, 0, 6, 6, 0}, w.sizes(parts))
	})
}

func TestPageWithoutRowsIsNotTheLast(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 6, func(w *planWorld) {
		w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
			if len(w.sent) == 1 { // a filter has dropped the rows
				x.OnReply(func(r ports.Reply) { r.(*ports.CoprocessorReply).Data = nil })
			}
		})
		require.Equal(t, w.rows[2:], w.keys(w.parts(w.run(query.Pages(2, 9)))...))
	})
}

func TestPlanInTheWrongDirectionFailsInsteadOfSkippingRows(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 6, func(w *planWorld) {
		for _, opt := range []query.PlanOption{query.Pages(2, 2), query.Streamed()} {
			require.ErrorIs(t, w.failure(w.run(query.Descending(), opt)), app.ErrMisuse)
			require.ErrorIs(t, w.failure(query.Coprocess(w.ctx, w.snapshot(), descending, everything, opt)), app.ErrMisuse)
		}
	})
}

func TestInvalidQueriesSendNothing(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 1, func(w *planWorld) {
		w.watch(nil)
		s, cache := w.snapshot(), query.CacheResults(query.NewResultCache(1<<20))
		misuse := func(argument string, s *app.Snapshot, p query.Plan, ranges []app.KeyRange, opts ...query.PlanOption) {
			e := w.failure(query.Coprocess(w.ctx, s, p, ranges, opts...))
			require.ErrorIs(t, e, app.ErrMisuse)
			require.Equal(t, argument, e.Argument)
		}
		for _, ranges := range [][]app.KeyRange{
			{rowRange(2, 1)}, {rowRange(1, 3), rowRange(2, 4)}, {rowRange(3, 4), rowRange(1, 2)}, {{}, rowRange(1, 2)},
		} {
			misuse("ranges", s, ascending, ranges)
		}
		for argument, opts := range map[string][]query.PlanOption{
			"Tasks": {query.Tasks(0)}, "Unread": {query.Unread(-1)}, "Pages": {query.Pages(0, 1), query.Pages(2, 1)},
			"PageBytes": {query.PageBytes(0)}, "ByStore": {query.ByStore(0)},
			"CacheResults": {query.CacheResults(nil), query.CacheResults(query.NewResultCache(0))},
		} {
			for _, opt := range opts {
				misuse(argument, s, ascending, everything, nil, opt)
			}
		}
		for _, opt := range []query.PlanOption{query.Pages(1, 1), query.PageBytes(1), query.ByStore(2), cache} {
			misuse("options", s, ascending, everything, query.Streamed(), opt)
		}
		for _, opt := range []query.PlanOption{query.Pages(1, 1), query.InOrder(), query.Descending()} {
			misuse("options", s, ascending, everything, query.ByStore(2), opt)
		}
		misuse("options", s.With(app.ReplicaRead(app.Follower)), ascending, everything, query.ByStore(2))
		misuse("options", s.With(app.StaleRead()), ascending, everything, query.ByStore(2))
		misuse("options", s, query.Plan{Kind: query.PlanChecksum, Data: []byte("x")}, everything, query.Streamed())
		misuse("plan", s, query.Plan{Data: []byte("x")}, everything)
		misuse("plan", s, query.Plan{Kind: query.PlanDAG}, everything)
		misuse("snapshot", nil, ascending, everything)
		misuse("timestamp", w.db.SnapshotAt(ports.MaxTimestamp), ascending, everything)
		misuse("timestamp", w.db.SnapshotAt(s.TS()+1<<40), ascending, everything)
		require.Empty(t, w.sent)
	})
}

func TestRejectedPlanIsNotRepeated(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 1, func(w *planWorld) {
		w.watch(nil)
		e := w.failure(query.Coprocess(w.ctx, w.snapshot(), query.Plan{Kind: query.PlanDAG, Data: []byte{8, 1}}, everything))
		require.ErrorIs(t, e, app.ErrRejected)
		require.Contains(t, e.Detail, "runs only its toy plans")
		require.Len(t, w.sent, 1)
	})
}

func TestRepliesThatBreakTheProtocolEndTheQuery(t *testing.T) {
	t.Parallel()
	for name, reply := range map[string]ports.Reply{
		"a page without progress": &ports.CoprocessorReply{Scanned: &ports.KeyRange{}},
		"a hit without an entry":  &ports.CoprocessorReply{CacheHit: true},
		"another verb":            nil,
	} {
		withTable(t, sim.Config{}, 1, func(w *planWorld) {
			w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
				if reply == nil {
					x.AnswerMalformed()
				} else {
					x.Answer(reply)
				}
			})
			require.ErrorIs(t, w.failure(w.run(query.Pages(1, 1))), app.ErrProtocol, name)
		})
	}
}

func TestCheckedReadReportsAConflict(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 3, func(w *planWorld) {
		s := w.snapshot(app.ReadCommittedChecked())
		w.put("newer", w.rows[1])
		e := w.failure(query.Coprocess(w.ctx, s, ascending, everything))
		require.ErrorIs(t, e, app.ErrConflict)
		require.NotContains(t, e.Error(), "726F772F", "the key is redacted")
	})
}

func TestLocksAreResolvedAsInAScan(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]query.PlanOption{
		"plain": nil, "pages": query.Pages(1, 2), "batches": query.ByStore(4), "streams": query.Streamed(),
	} {
		for committed, want := range map[bool]string{true: "new", false: "v"} {
			cfg := regionsOf(4, 5)
			cfg.Stores = 1
			withTable(t, cfg, 20, func(w *planWorld) {
				w.abandonWrite(committed, 1, 9, 13, 19)
				parts := w.parts(w.run(opt))
				w.requireTable(parts)
				for _, kv := range w.pairs(parts...) {
					if string(kv.Key) == w.rows[9] || string(kv.Key) == w.rows[19] {
						require.Equal(t, want, string(kv.Value), name)
					}
				}
			})
		}
	}
}

func TestRegionsChangeBetweenPages(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(3, 10), 30, func(w *planWorld) {
		var parts []query.Part
		for p, err := range w.run(query.InOrder(), query.Pages(2, 2), query.Tasks(1), query.Unread(1)) {
			require.NoError(t, err)
			switch parts = append(parts, p); len(parts) {
			case 1:
				w.splitAt(rowKey(7))
			case 2:
				require.True(t, w.Merge(w.region(10).ID, w.region(20).ID))
				w.sleep(time.Second)
			case 7:
				r := w.region(20)
				leader, _ := r.Peer(r.Leader)
				w.Crash(leader.Store)
			}
		}
		require.Equal(t, w.rows, w.keys(parts...))
	})
}

func TestSafePointIsCheckedAfterEachPart(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(4, 2), 8, func(w *planWorld) {
		var parts int
		var failure error
		for _, err := range w.run(query.Tasks(1), query.Unread(1)) {
			if failure = err; err != nil {
				break
			}
			if parts++; parts == 1 {
				w.sleep(time.Hour)
				_, err := w.admin().GC(w.ctx, 10*time.Minute)
				require.NoError(t, err)
			}
		}
		require.ErrorIs(t, failure, app.ErrTooOld)
		require.Equal(t, 1, parts)
	})
}

func TestReplicasServePlans(t *testing.T) {
	t.Parallel()
	cfg := regionsOf(3, 2)
	cfg.SafeTSInterval = time.Second
	withTable(t, cfg, 6, func(w *planWorld) {
		s := w.snapshot(app.ReplicaRead(app.Follower))
		w.sleep(40 * time.Second)
		w.snapshot() // the client learns that the timestamp is old enough for a stale read
		w.watch(nil)
		w.requireTable(w.parts(query.Coprocess(w.ctx, s, ascending, everything)))
		w.requireTable(w.parts(query.Coprocess(w.ctx, s.With(app.StaleRead()), ascending, everything)))
		require.Len(t, w.sent, 6)
		for i, x := range w.sent {
			require.Equal(t, [2]bool{i < 3, i >= 3}, [2]bool{x.Header.ReplicaRead, x.Header.StaleRead})
		}
	})
}

func TestResourceGroupPaysForEveryResult(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]query.PlanOption{
		"plain": nil, "batches": query.ByStore(3), "streams": query.Streamed(),
	} {
		cfg := regionsOf(3, 10)
		cfg.Stores = 1
		withTable(t, cfg, 30, func(w *planWorld) {
			w.SetResourceGroup(ports.ResourceGroup{Name: "reports", FillRate: 1e6})
			s, size := w.snapshot(app.ResourceGroup("reports")), 0
			for _, p := range w.parts(query.Coprocess(w.ctx, s, ascending, everything, opt)) {
				size += len(p.Data)
			}
			w.sleep(time.Minute)
			used, _ := w.Consumed("reports")
			require.EqualValues(t, size, used.ReadBytes, name)
		})
	}
}

// A full queue, an exceeded memory quota and an exceeded deadline all arrive as ServerIsBusy.
func TestHeavyPlanIsNotTakenForAFailedLeader(t *testing.T) {
	t.Parallel()
	for name, heavy := range map[string]func(*sim.Exchange){
		"deadline": func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true})
		},
		"running": func(x *sim.Exchange) { x.Hold() },
	} {
		withTable(t, regionsOf(12, 1), 12, func(w *planWorld) {
			w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
				require.Less(t, x.Header.MaxExecution, x.Deadline().Sub(w.Now()), "the store gives up first")
				heavy(x)
			})
			s := w.snapshot()
			ctx, cancel := embed.Context(w.World, 10*time.Second)
			defer cancel()
			w.After(w.Now().Add(time.Second), cancel)
			require.ErrorIs(t, w.failure(query.Coprocess(ctx, s, ascending, everything)), context.Canceled)
			gets := 0
			w.Intercept(ports.VerbGet, func(*sim.Exchange) { gets++ })
			for i := range w.rows {
				_, err := s.Get(w.ctx, rowKey(i))
				require.NoError(t, err)
			}
			require.Equal(t, len(w.rows), gets, "%s: each read goes straight to its leader", name)
		})
	}
}
