package scenarios_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// namedHook appends its name and each event to a list that several hooks share.
type namedHook struct {
	name   string
	events *[]string
}

func (h namedHook) note(event string) { *h.events = append(*h.events, h.name+" "+event) }

func (h namedHook) OnCallStart(_ context.Context, c app.CallStart) context.Context {
	h.note(c.Op)
	return nil
}

func (h namedHook) OnCallEnd(_ context.Context, c app.CallEnd) { h.note("end of " + c.Op) }

func (h namedHook) OnCommitEnd(_ context.Context, c app.CommitEnd) { h.note(c.Outcome.String()) }

func (h namedHook) OnRequestStart(_ context.Context, r app.RequestStart) context.Context {
	h.note(r.Verb.Command().Name)
	return nil
}

func (namedHook) OnRequestEnd(context.Context, app.RequestEnd) {}

func TestHooksOfAViewFollowThoseOfTheClient(t *testing.T) {
	c := newRawCluster(t)
	var events []string
	db, _ := c.client("engine", app.WithHooks(namedHook{"client", &events}))
	view := db.Raw(app.Hooks(namedHook{"view", &events}))
	c.must(func(ctx context.Context) error {
		return view.With(app.Hooks(namedHook{"derived", &events})).Put(ctx, b("k"), b("v"))
	})
	require.Equal(t, []string{
		"client raw put", "view raw put", "derived raw put", "client RawPut", "view RawPut", "derived RawPut",
		"derived end of raw put", "view end of raw put", "client end of raw put",
	}, events)
	events = nil
	c.must(func(ctx context.Context) error { return view.Delete(ctx, b("k")) })
	require.Len(t, events, 6, "With leaves the view unchanged")
}

func TestHooksOfATransactionSeeOnlyItsOwnWork(t *testing.T) {
	c := newCluster(t, "m")
	c.put("k=v")
	other, _ := c.client("other")
	ts := c.now()
	var events []string
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(errorOf(c.db.SnapshotAt(ts).Get(ctx, b("k"))), errorOf(other.SnapshotAt(ts).Get(ctx, b("k"))),
				errorOf(tx.Get(ctx, b("k"))), putPairs(tx, "a=1", "x=2"))
		}, app.Hooks(namedHook{"txn", &events}))
	})
	c.awaitUnlocked(time.Second)
	c.put("k=later")
	require.Equal(t, []string{
		"txn update", "txn get", "txn Get", "txn end of get", "txn Prewrite", "txn Prewrite", "txn Commit", "txn Commit",
		"txn committed", "txn end of update",
	}, events)
}

func TestInvalidHooksAndTraceIDsAreMisuse(t *testing.T) {
	c := newCluster(t)
	ts := c.now()
	for name, option := range map[string]app.RequestOption{
		"Hooks": app.Hooks("no hook"), "TraceID": app.TraceID(make([]byte, 257), 0),
	} {
		var errs []error
		c.do(func(ctx context.Context) {
			errs = []error{
				errorOf(c.db.Begin(ctx, option)), errorOf(c.db.SnapshotAt(ts, option).Get(ctx, b("k"))),
				loopError(c.db.SnapshotAt(ts, option).Scan(ctx)), c.db.Raw(option).Put(ctx, b("k"), b("v")),
				c.db.Update(ctx, func(context.Context, *app.Txn) error { return nil }, option),
				c.db.View(ctx, func(context.Context, *app.Snapshot) error { return nil }, option),
				errorOf(c.db.Admin().ResolveLocks(ctx, keyRange("a", "z"), ts, option)),
			}
		})
		for i, err := range errs {
			var e *app.Error
			require.ErrorAs(t, err, &e, i)
			require.Equal(t, app.ErrMisuse, e.Code, i)
			require.Equal(t, name, e.Argument, i)
		}
	}
	require.Empty(t, c.seen)
}

func TestTaskAndTraceIDsReachEveryRequest(t *testing.T) {
	c := newCluster(t, "m")
	var seen []ports.RequestIDs
	for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbPrewrite, ports.VerbCommit} {
		intercept(c.w, "client", verb, func(x *sim.Exchange) {
			if seen = append(seen, ports.RequestIDs{}); x.Header.IDs != nil {
				seen[len(seen)-1] = *x.Header.IDs
			}
		})
	}
	id := b("trace")
	trace := app.TraceID(id, app.TraceImmediately|app.TraceWrites)
	id[0] = 'X'
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "x=2") },
			app.TaskID(7), trace)
	})
	c.awaitUnlocked(time.Second)
	require.Equal(t, slices.Repeat([]ports.RequestIDs{{Task: 7, Trace: "trace", TraceFlags: 0b101}}, 4), seen)

	seen = nil
	outer := c.db.SnapshotAt(c.now(), trace)
	inner := outer.With(app.TraceID(b("inner"), app.TraceRequests|app.TraceReads))
	c.must(func(ctx context.Context) error {
		return errors.Join(errorOf(inner.Get(ctx, b("a"))), errorOf(outer.Get(ctx, b("a"))))
	})
	c.get("a")
	require.Equal(t, []ports.RequestIDs{
		{Trace: "inner", TraceFlags: 0b1010}, {Trace: "trace", TraceFlags: 0b101}, {},
	}, seen)
}

func TestCostHasThePhasesAndTheSlowestRequestOfACommit(t *testing.T) {
	c := newClusterWith(t, sim.Config{StoreTimes: true}, "m")
	c.put("a=0", "x=0")
	delay := func(verb ports.Verb, key string, d time.Duration) {
		intercept(c.w, "client", verb, func(x *sim.Exchange) {
			if keys := ports.KeysOf(x.Request); keys.All(func(k []byte) bool { return string(k) == key }) {
				x.Delay(d)
			}
		})
	}
	delay(ports.VerbPessimisticLock, "a", 100*time.Millisecond)
	delay(ports.VerbPrewrite, "x", 700*time.Millisecond)
	delay(ports.VerbCommit, "a", 300*time.Millisecond)
	var cost app.Cost
	var start ports.Timestamp
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			start = tx.StartTS()
			return errors.Join(lock(ctx, tx, "a", "x"), putPairs(tx, "a=1", "x=2"))
		}, app.Pessimistic(), app.ReportCost(&cost))
	})
	const slack = float64(20 * time.Millisecond)
	require.InDelta(t, 100*time.Millisecond, cost.Phases.Lock, slack)
	require.InDelta(t, 700*time.Millisecond, cost.Phases.Prewrite, slack)
	require.InDelta(t, 300*time.Millisecond, cost.Phases.Commit, slack)
	require.Positive(t, cost.Phases.Timestamp)
	require.Less(t, cost.Phases.Lock+cost.Phases.Prewrite+cost.Phases.Timestamp+cost.Phases.Commit, cost.Elapsed)
	require.Equal(t, app.Locking{Requests: 2, Keys: 2}, cost.Locking)
	slowest := cost.Slowest
	require.Equal(t, ports.VerbPrewrite, slowest.Attempt.Verb)
	require.Equal(t, c.w.Regions()[1].ID, slowest.Attempt.Region)
	require.Equal(t, start, slowest.Txn)
	require.Positive(t, slowest.Expense.Work.Replicate)
	require.Greater(t, cost.Work.Replicate, slowest.Expense.Work.Replicate)
}

func TestCostOfACancelledCommitHasItsUnfinishedPhase(t *testing.T) {
	runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		intercept(w, "client", ports.VerbCommit, func(x *sim.Exchange) { x.Delay(2 * time.Second) })
		ctx, cancel := embed.Context(w, time.Second)
		defer cancel()
		var cost app.Cost
		err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
			app.ReportCost(&cost))
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
		require.Equal(t, ports.VerbCommit, cost.Slowest.Attempt.Verb)
		require.True(t, cost.Slowest.Abandoned)
		require.Equal(t, cost.Slowest.Attempt.Elapsed, cost.Phases.Commit)
	})
}

func TestCostCountsLockWaitsAndConflicts(t *testing.T) {
	c := newCluster(t)
	other, _ := c.client("other")
	holder := c.start(func(ctx context.Context) {
		_ = other.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			err := lock(ctx, tx, "k")
			c.w.Current().Sleep(300 * time.Millisecond)
			return errors.Join(err, putPairs(tx, "k=1"))
		}, app.Pessimistic())
	})
	var cost app.Cost
	c.must(func(ctx context.Context) error {
		c.w.Current().Sleep(100 * time.Millisecond)
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return lock(ctx, tx, "k") },
			app.Pessimistic(), app.ReportCost(&cost))
	})
	c.await(holder)
	require.InDelta(t, 200*time.Millisecond, cost.Locking.Waited, float64(20*time.Millisecond))
	cost.Locking.Waited = 0
	require.Equal(t, app.Locking{Requests: 2, Keys: 1, Conflicts: 1}, cost.Locking)
}

func TestCostHasTheWorkOfReads(t *testing.T) {
	c := newCluster(t, "m")
	c.put("a=1", "b=2", "x=3")
	var cost app.Cost
	snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
	c.must(func(ctx context.Context) error {
		return errors.Join(errorOf(snapshot.Get(ctx, b("a"))), errorOf(snapshot.BatchGet(ctx, keyList("b", "c", "x"))))
	})
	require.Equal(t, app.Work{Keys: 3, Versions: 4, CachedBlocks: 4}, cost.Work)
	require.Zero(t, cost.Phases)
}

func TestCostHasTheBytesOfTheKeysRead(t *testing.T) {
	c := newClusterWith(t, sim.Config{StoreTimes: true}, "m")
	c.put("a=1", "b=22", "x=333")
	var cost app.Cost
	snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
	c.must(func(ctx context.Context) error {
		return errors.Join(errorOf(snapshot.Get(ctx, b("a"))), errorOf(snapshot.BatchGet(ctx, keyList("b", "c", "x"))))
	})
	require.EqualValues(t, len("a1b22x333"), cost.Work.KeyBytes)
}

func TestScopedHookSeesEveryKindOfCall(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "x=1")
	refuse := app.Hooks(admitFunc(func(context.Context, app.RequestStart, []byte) ([]byte, error) {
		return nil, errOverBudget
	}))
	errs := map[string]error{}
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		s := tx.Snapshot()
		errs["get"] = errorOf(tx.Get(ctx, b("a")))
		errs["exists"] = errorOf(tx.Exists(ctx, b("a")))
		errs["scan"] = loopError(tx.Scan(ctx))
		it := tx.Iterator(ctx)
		it.Next()
		errs["iterator"] = it.Err()
		errs["txn delete range"] = tx.DeleteRange(ctx, keyRange("a", "z"))
		errs["versions"] = loopError(s.ScanVersions(ctx))
		errs["version"] = errorOf(s.GetVersion(ctx, b("a")))
		errs["statement"] = tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "a") })
		errs["newest"] = errorOf(c.db.Get(ctx, b("a"), refuse))
		errs["newest snapshot"] = errorOf(c.db.SnapshotAt(ports.MaxTimestamp, refuse).Get(ctx, b("a")))
		errs["delete range"] = errorOf(c.db.DeleteRange(ctx, keyRange("a", "z"), refuse))
		errs["admin delete range"] = errorOf(c.db.Admin().DeleteRange(ctx, keyRange("a", "z"), refuse))
	}, app.Pessimistic(), refuse)
	for name, err := range errs {
		require.ErrorIs(t, err, errOverBudget, name)
	}
}

func TestCostDoesNotCountSkippedKeysAsLocked(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "b=1", "d=1")
	var cost app.Cost
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errorOf(tx.Lock(ctx, keyList("a", "b", "c"), app.OnlyIfExists())))
		require.NoError(t, tx.Statement(ctx, func(ctx context.Context) error { // a single key is locked with force
			return errors.Join(errorOf(tx.Lock(ctx, keyList("d"), app.OnlyIfExists())),
				errorOf(tx.Lock(ctx, keyList("e"), app.OnlyIfExists())))
		}))
	}, app.Pessimistic(), app.ReportCost(&cost))
	require.Equal(t, 3, cost.Locking.Keys)
}
