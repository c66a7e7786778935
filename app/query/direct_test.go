package query_test

import (
	"context"
	"errors"
	"fmt"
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

// directWorld is a simulated cluster in virtual time, with the regions [, g), [g, p) and [p, ) unless configured
// otherwise. Its stores have the method countMethod.
type directWorld struct {
	*sim.World
	*require.Assertions
	ctx     context.Context
	task    *sim.Task
	db      *app.Client
	process *sim.Client
	direct  *query.Direct
	// executed has the invocations of countMethod, and sent has all requests to stores.
	executed []sim.Invocation
	sent     []sentRequest
	// lookups counts the region queries to PD.
	lookups int
}

type sentRequest struct {
	verb   ports.Verb
	store  ports.StoreID
	header ports.Header
}

var countMethod = query.Method{Name: "/test.Test/Count", Header: 1, Fault: 1}

func withDirect(t *testing.T, cfg sim.Config, scenario func(w *directWorld), opts ...app.ClientOption) {
	if cfg.Splits == nil {
		cfg.Splits = [][]byte{[]byte("g"), []byte("p")}
	}
	world, err := sim.New(cfg)
	require.NoError(t, err)
	defer world.Close()
	w := &directWorld{World: world, Assertions: require.New(t), ctx: context.Background()}
	w.db, w.process, err = embed.Tasks(world, "client", cfg.Seed, opts...)
	require.NoError(t, err)
	w.direct = query.NewDirect(w.db)
	world.Watch(directMonitor{w})
	world.InstallMethod(sim.Method{Name: countMethod.Name, Serve: func(i sim.Invocation) sim.Response {
		w.executed = append(w.executed, i)
		return sim.Response{Messages: [][]byte{i.Request}}
	}})
	task := world.Go("test", func(task *sim.Task) {
		w.task = task
		scenario(w)
		w.NoError(w.db.Close(w.ctx))
	})
	require.True(t, world.Run(world.Now().Add(time.Hour), task.Done))
}

type directMonitor struct{ w *directWorld }

func (m directMonitor) Submitted(a *sim.Attempt) {
	m.w.sent = append(m.w.sent, sentRequest{a.Request.Verb(), a.To.Store, *a.Header})
}

func (m directMonitor) Asked(_ *sim.Client, q *ports.Query) {
	if q.Kind != ports.QueryStore && q.Kind != ports.QueryStores {
		m.w.lookups++
	}
}

func (directMonitor) Executed(*ports.Header, ports.Request, ports.Reply)  {}
func (directMonitor) Answered(*sim.Attempt, ports.Reply)                  {}
func (directMonitor) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (directMonitor) Probing(*sim.Client, ports.Endpoint)                 {}
func (directMonitor) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

// spans returns the ranges between pairs of bounds.
func spans(bounds ...string) (ranges []app.KeyRange) {
	for pair := range slices.Chunk(bounds, 2) {
		ranges = append(ranges, app.KeyRange{Start: []byte(pair[0]), End: []byte(pair[1])})
	}
	return ranges
}

func (w *directWorld) locate(bounds ...string) (pieces []query.Piece) {
	for p, err := range w.direct.Locate(w.ctx, spans(bounds...)) {
		w.NoError(err)
		pieces = append(pieces, p)
	}
	return pieces
}

func (w *directWorld) regionOf(k string) app.Region { return w.locate(k, k+"\x00")[0].Region }

// cuts formats each piece as its region's bounds and its ranges.
func cuts(pieces []query.Piece) (list []string) {
	for _, p := range pieces {
		list = append(list, fmt.Sprintf("%s %s", p.Region.Range, p.Ranges))
	}
	return list
}

// fails checks the code and the outcome of an error.
func (w *directWorld) fails(code app.Code, outcome app.Outcome, err error) {
	w.ErrorIs(err, code)
	w.Equal(outcome, app.OutcomeOf(err), "%v", err)
}

func errorOf[T any](_ T, err error) error { return err }

// spell reads a stream to its end, and calls each after every message.
func (w *directWorld) spell(id ports.StoreID, method, text string, each func()) (got string, _ error) {
	for message, err := range w.direct.Stream(w.ctx, id, method, []byte(text)) {
		if err != nil {
			return got, err
		}
		got += string(message)
		each()
	}
	return got, nil
}

func TestLocateCutsRangesAtRegionBoundsFromTheCache(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		want := []string{"{ g} [{a b} {c g}]", "{g p} [{g h} {o p}]", "{p } [{q }]"}
		w.Equal(want, cuts(w.locate("a", "b", "b", "b", "c", "h", "o", "p", "q", "")))
		w.Equal([]string{"{ g} [{ g}]", "{g p} [{g p}]", "{p } [{p }]"}, cuts(w.locate("", "")))
		w.Empty(w.locate())
		w.Equal(1, w.lookups)
		w.Empty(w.sent)
	})
}

func TestLocateContinuesWithTheKeysAfterEachRegion(t *testing.T) {
	for _, c := range []struct {
		ranges []string
		bound  string
		rest   string
	}{
		{[]string{"a", "c"}, "a", "[{a c}]"}, {[]string{"b", "c"}, "a", "[{b c}]"}, {[]string{"a", "c"}, "b", "[{b c}]"},
		{[]string{"a", "c"}, "c", "[]"}, {[]string{"a", ""}, "b", "[{b }]"},
		{[]string{"a", "b", "c", "f"}, "a1", "[{a1 b} {c f}]"}, {[]string{"a", "b", "c", "f"}, "b", "[{c f}]"},
		{[]string{"a", "b", "c", "f"}, "b1", "[{c f}]"}, {[]string{"a", "b", "c", "f"}, "c", "[{c f}]"},
		{[]string{"a", "b", "c", "f"}, "d", "[{d f}]"},
	} {
		withDirect(t, sim.Config{Splits: [][]byte{[]byte(c.bound)}}, func(w *directWorld) {
			var rest []app.KeyRange
			for _, p := range w.locate(c.ranges...) {
				if len(p.Region.Range.End) == 0 {
					rest = p.Ranges
				}
			}
			w.Equal(c.rest, fmt.Sprintf("%s", rest), "%v", c)
		})
	}
}

func TestLocateLoadsManyRegionsWithFewQueries(t *testing.T) {
	const regions = 1000
	var cfg sim.Config
	for i := 1; i < regions; i++ {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "%04d", i))
	}
	withDirect(t, cfg, func(w *directWorld) {
		pieces := w.locate("", "")
		w.Len(pieces, regions)
		for i, k := range cfg.Splits {
			w.Equal([2][]byte{k, k}, [2][]byte{pieces[i].Ranges[0].End, pieces[i+1].Ranges[0].Start})
		}
		w.Less(w.lookups, regions/50)
	})
}

func TestDirectUsesUserKeysInKeyspace(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 0x010203, Name: "app"}}, Splits: [][]byte{
		[]byte("x\x01\x02\x03g"),
	}}
	withDirect(t, cfg, func(w *directWorld) {
		w.Equal("x\x01\x02\x03", string(w.direct.Prefix()))
		w.Equal("r\x01\x02\x03", string(w.direct.Raw().Prefix()))
		pieces := w.locate("a", "")
		w.Len(pieces, 2)
		w.Equal("{g } [{g }]", cuts(pieces)[1])
		for _, p := range pieces {
			region, err := w.direct.Region(w.ctx, p.Region.ID)
			w.NoError(err)
			w.Equal(p.Region.Range, region.Range)
			w.NoError(errorOf(w.direct.Call(w.ctx, region, countMethod, nil)))
			w.Equal(region.ID, w.executed[len(w.executed)-1].Region.ID)
		}
		w.Equal(ports.API2, w.sent[0].header.API)
		w.EqualValues(0x010203, w.sent[0].header.Keyspace)
		w.fails(app.ErrRejected, app.NotApplied, errorOf(w.direct.Region(w.ctx, w.Regions()[0].ID)))
	}, app.WithKeyspace("app"))
}

func TestBadArgumentsOfDirectSendNothing(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		d, r := w.direct, w.regionOf("a")
		errs := []error{
			errorOf(d.Call(w.ctx, r, query.Method{Header: 1, Fault: 1}, nil)),
			errorOf(d.Call(w.ctx, r, query.Method{Name: countMethod.Name, Header: 1}, nil)),
			errorOf(d.Call(w.ctx, r, query.Method{Name: countMethod.Name, Header: 1 << 29, Fault: 1}, nil)),
			errorOf(d.Call(w.ctx, app.Region{}, countMethod, nil)),
			errorOf(query.NewDirect(w.db, app.StaleRead()).Call(w.ctx, r, countMethod, nil)),
			errorOf(d.CallStore(w.ctx, 1, "Echo", nil)),
			errorOf(d.CallStore(w.ctx, 0, sim.MethodEcho, nil)),
			errorOf(w.spell(1, "", "", nil)),
			errorOf(d.Region(w.ctx, 0)),
			errorOf(d.Raw().Region(w.ctx, r.ID)), // the client serves transactional keys
			errorOf(d.Resolve(w.ctx, 0, []app.Lock{{Key: []byte("k")}})),
			errorOf(d.Resolve(w.ctx, ports.MaxTimestamp/2, nil)),
			errorOf(d.Raw().Resolve(w.ctx, 0, nil)),
			d.ForgetStore(w.ctx, 0),
		}
		for _, bad := range [][]app.KeyRange{spans("b", "a"), spans("a", "c", "b", "d"), spans("a", "", "b", "c")} {
			for _, err := range d.Locate(w.ctx, bad) {
				errs = append(errs, err)
			}
			errs = append(errs, errorOf(d.Assign(w.ctx, bad)))
		}
		for _, err := range errs {
			w.fails(app.ErrMisuse, app.NotApplied, err)
		}
		w.Empty(w.sent)
	})
}

func TestMethodsThatEndTiKVGoOnlyToTiFlash(t *testing.T) {
	withDirect(t, sim.Config{TiFlash: 1}, func(w *directWorld) {
		for _, name := range []string{
			"KvImport", "BatchCoprocessor", "DispatchMPPTask", "CancelMPPTask", "EstablishMPPConnection",
		} {
			name, w.sent = "/tikvpb.Tikv/"+name, nil
			m := query.Method{Name: name, Header: 1, Fault: 1}
			w.fails(app.ErrMisuse, app.NotApplied, errorOf(w.direct.Call(w.ctx, w.regionOf("a"), m, nil)))
			w.fails(app.ErrMisuse, app.NotApplied, errorOf(w.direct.CallStore(w.ctx, 1, name, nil)))
			w.fails(app.ErrMisuse, app.NotApplied, errorOf(w.spell(2, name, "", nil)))
			w.Empty(w.sent)
			w.fails(app.ErrUnsupported, app.NotApplied, errorOf(w.direct.CallStore(w.ctx, 4, name, nil)))
			w.Len(w.sent, 1)
		}
	})
}

func TestCallFollowsTheLeaderAndIsObservedAndCharged(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		w.SetResourceGroup(ports.ResourceGroup{Name: "tools"})
		var cost app.Cost
		d := query.NewDirect(w.db, app.ResourceGroup("tools"), app.HighPriority(), app.NotFillCache(), app.ReportCost(&cost))
		r := w.regionOf("a")
		w.True(w.Transfer(r.ID, 3))
		w.task.Sleep(time.Second)
		response, err := d.Call(w.ctx, r, countMethod, []byte("hello"))
		w.NoError(err)
		w.Equal("hello", string(response))
		w.Len(w.executed, 1)
		w.EqualValues(3, w.executed[0].Store)
		h := w.sent[0].header
		w.Equal([]any{"tools", ports.PriorityHigh, true}, []any{h.ResourceGroup, h.Priority, h.NotFillCache})
		w.Equal([]int{len(w.sent), len(w.sent) - 1}, []int{cost.Requests, cost.Retries})
		w.Positive(cost.RequestUnits)
	})
}

func TestCallReportsSplitOnceTheCacheHasTheNewRegions(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		r := w.regionOf("a")
		w.True(w.Split([]byte("c")))
		_, err := w.direct.Call(w.ctx, r, countMethod, nil)
		w.ErrorIs(err, query.ErrRegionChanged)
		w.fails(app.ErrUnavailable, app.NotApplied, err)
		w.Empty(w.executed)
		w.Equal([]string{"{ c} [{a c}]", "{c g} [{c d}]"}, cuts(w.locate("a", "d")))
	})
}

func TestRegionFromPDIsUsableAlthoughTheCacheIsBehind(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		old := w.regionOf("a")
		w.True(w.Split([]byte("c")))
		w.task.Sleep(time.Minute)
		r, err := w.direct.Region(w.ctx, old.ID)
		w.NoError(err)
		w.Equal("{c g}", fmt.Sprintf("%s", r.Range))
		w.NoError(errorOf(w.direct.Call(w.ctx, r, countMethod, nil)))
		w.ErrorIs(errorOf(w.direct.Region(w.ctx, 999)), query.ErrRegionChanged)
	})
}

func TestOnlyRepeatableCallIsSentAgainAfterAttemptThatMayBeApplied(t *testing.T) {
	for name, strike := range map[string]func(*sim.Exchange){
		"lost":          func(x *sim.Exchange) { x.Fail(ports.CauseConnection) },
		"stale command": func(x *sim.Exchange) { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand}) },
	} {
		t.Run(name, func(t *testing.T) {
			withDirect(t, sim.Config{}, func(w *directWorld) {
				call := func(m query.Method) error {
					struck := false
					once := func(x *sim.Exchange) {
						if !struck {
							struck = true
							strike(x)
						}
					}
					defer w.Intercept(ports.VerbOpaqueWrite, once)()
					defer w.Intercept(ports.VerbOpaqueRead, once)()
					return errorOf(w.direct.Call(w.ctx, w.regionOf("a"), m, nil))
				}
				w.fails(app.ErrUnavailable, app.Unknown, call(countMethod))
				w.Empty(w.executed)
				repeatable, read := countMethod, countMethod
				repeatable.Repeatable, read.ReadOnly = true, true
				w.NoError(errors.Join(call(repeatable), call(read)))
				w.Len(w.executed, 2)
			})
		})
	}
}

func TestRegionErrorProvesNothingForMethodThatWritesRepeatedly(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		r := w.regionOf("a")
		w.True(w.Split([]byte("c")))
		_, err := w.direct.Call(w.ctx, r, query.Method{Name: "/tikvpb.Tikv/KvResolveLock", Header: 1, Fault: 1}, nil)
		w.fails(app.ErrUnavailable, app.Unknown, err)
		w.NotErrorIs(err, query.ErrRegionChanged)
	})
}

func TestErrorInTheRequestIsNotRetried(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		r, read := w.regionOf("a"), query.Method{Name: "/test.Test/Fail", Header: 1, Fault: 1, ReadOnly: true}
		w.fails(app.ErrUnsupported, app.NotApplied, errorOf(w.direct.Call(w.ctx, r, read, nil)))
		w.InstallMethod(sim.Method{Name: read.Name, Serve: func(sim.Invocation) sim.Response {
			return sim.Response{Err: errors.New("bad request")}
		}})
		w.sent = nil
		_, err := w.direct.Call(w.ctx, r, read, nil)
		w.fails(app.ErrRejected, app.NotApplied, err)
		w.ErrorContains(err, "bad request")
		w.fails(app.ErrRejected, app.Unknown, errorOf(w.direct.CallStore(w.ctx, 1, read.Name, nil)))
		w.Len(w.sent, 2)

		attempts := 0
		w.Intercept(ports.VerbOpaqueWrite, func(x *sim.Exchange) {
			attempts++
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultKeyNotInRegion})
		})
		w.fails(app.ErrRejected, app.NotApplied, errorOf(w.direct.Call(w.ctx, r, countMethod, nil)))
		w.Equal(1, attempts)
	})
}

func TestCallStoreTellsWhetherTheRequestCanHaveArrived(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		call := func(id ports.StoreID) error { return errorOf(w.direct.CallStore(w.ctx, id, countMethod.Name, nil)) }
		w.NoError(errors.Join(call(1), call(2)))
		w.fails(app.ErrRejected, app.NotApplied, call(99))
		w.Hang(1)
		w.fails(app.ErrUnavailable, app.Unknown, call(1))
		w.Resume(1)
		w.Crash(2)
		w.fails(app.ErrUnavailable, app.NotApplied, call(2))
		w.Restart(2, "elsewhere:1")
		w.NoError(call(2), "a request that was not sent goes to the new address")
	})
}

func TestStreamEndsWithErrorIfItsStoreDies(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		got, err := w.spell(1, sim.MethodSpell, "abc", func() { w.task.Sleep(2 * app.DefaultTimeout) })
		w.NoError(err, "time in the loop does not count")
		w.Equal("abc", got)
		got, err = w.spell(1, sim.MethodSpell, "abc", func() { w.Crash(1) })
		w.fails(app.ErrUnavailable, app.Unknown, err)
		w.Equal("a", got)
	})
}

func TestStreamIsCancelledHoweverItsLoopEnds(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		w.InstallMethod(sim.Method{Name: "/test.Test/Slow", Serve: func(sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{nil, nil}, Interval: time.Hour}
		}})
		nothingLeft := func() {
			w.Zero(w.process.Pending())
			w.Zero(w.db.Usage().Operations)
		}
		for range w.direct.Stream(w.ctx, 1, sim.MethodSpell, []byte("abc")) {
			w.Equal(1, w.process.Pending())
			break
		}
		nothingLeft()
		w.Panics(func() { _, _ = w.spell(1, sim.MethodSpell, "abc", func() { panic("body") }) })
		nothingLeft()
		w.fails(app.ErrUnavailable, app.Unknown, errorOf(w.spell(1, "/test.Test/Slow", "", func() {})))
		nothingLeft()

		ctx, cancel := embed.Context(w.World, time.Minute)
		w.ctx = ctx
		w.fails(app.ErrCancelled, app.Unknown, errorOf(w.spell(1, sim.MethodSpell, "abc", cancel)))
		nothingLeft()
		w.ctx = context.Background()
		w.fails(app.ErrClosed, app.Unknown, errorOf(w.spell(1, sim.MethodSpell, "abc", func() {
			w.NoError(w.db.Close(w.ctx))
		})))
	})
}

func TestCloseEndsStreamThatWaits(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		w.InstallMethod(sim.Method{Name: "/test.Test/Slow", Serve: func(sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{nil, nil}, Interval: time.Hour}
		}})
		began := w.Now()
		w.Go("closer", func(t *sim.Task) {
			t.Sleep(time.Second)
			w.NoError(w.db.Close(w.ctx))
		})
		w.fails(app.ErrClosed, app.Unknown, errorOf(w.spell(1, "/test.Test/Slow", "", func() {})))
		w.Less(w.Now().Sub(began), 2*time.Second)
	})
}

func TestForgetMakesTheNextUseAskPD(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		old := w.locate("", "")[1].Region
		w.True(w.Split([]byte("k")))
		w.task.Sleep(time.Minute)
		w.Len(w.locate("", ""), 3)
		w.NoError(w.direct.Forget(w.ctx, old))
		w.Len(w.locate("", ""), 4)
		lookups := w.lookups
		w.NoError(w.direct.Forget(w.ctx, old))
		w.Len(w.locate("", ""), 4)
		w.Equal(lookups, w.lookups, "the successors of the region stay cached")
	})
}

func TestForgetStoreKeepsRequestsAwayFromFormerLeader(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		r := w.regionOf("a")
		w.NoError(errorOf(w.direct.Call(w.ctx, r, countMethod, nil)))
		w.True(w.Transfer(r.ID, 2))
		w.task.Sleep(time.Second)
		w.NoError(w.direct.ForgetStore(w.ctx, 1))
		w.sent = nil
		w.NoError(errorOf(w.direct.Call(w.ctx, r, countMethod, nil)))
		w.False(slices.ContainsFunc(w.sent, func(s sentRequest) bool { return s.store == 1 }))
	})
}

func TestResolveWaitsForLiveTransactionAndRemovesExpiredLocks(t *testing.T) {
	withDirect(t, sim.Config{}, func(w *directWorld) {
		other, process, err := embed.Tasks(w.World, "other", 1)
		w.NoError(err)
		w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.Hold() })
		writer := w.Go("writer", func(*sim.Task) {
			_ = other.Update(w.ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
		})
		w.task.Sleep(100 * time.Millisecond)
		process.Crash()
		writer.Abandon()
		var locks []app.Lock
		for l, err := range w.db.Admin().Locks(w.ctx, app.KeyRange{}, w.Allocated()) {
			w.NoError(err)
			locks = append(locks, l)
		}
		w.Len(locks, 1)

		reader, err := w.db.Timestamp(w.ctx)
		w.NoError(err)
		r, err := w.direct.Resolve(w.ctx, reader, locks)
		w.NoError(err)
		w.Equal(query.Resolution{Resolved: []ports.Timestamp{locks[0].StartTS}}, r, "the commit must now follow the read")
		r, err = w.direct.Resolve(w.ctx, 0, locks)
		w.NoError(err)
		w.Positive(r.Wait)
		w.NotNil(w.Lock([]byte("k")))
		w.task.Sleep(r.Wait + time.Second)
		r, err = w.direct.Resolve(w.ctx, 0, locks)
		w.NoError(err)
		w.Zero(r)
		w.Nil(w.Lock([]byte("k")))
	})
}
