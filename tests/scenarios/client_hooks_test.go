package scenarios_test

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// hookRecorder records the events that a client reports to its hooks.
type hookRecorder struct {
	mu       sync.Mutex
	begun    map[ports.Verb]int
	requests []ports.RequestEnd
	commits  []app.CommitEnd
	locks    []ports.LockMet
}

func (e *hookRecorder) OnRequestStart(_ context.Context, r ports.RequestStart) context.Context {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.begun == nil {
		e.begun = map[ports.Verb]int{}
	}
	e.begun[r.Verb]++
	return nil
}

func (e *hookRecorder) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.requests = append(e.requests, r)
}

func (e *hookRecorder) OnCommitEnd(_ context.Context, c app.CommitEnd) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.commits = append(e.commits, c)
}

func (e *hookRecorder) OnLockMet(_ context.Context, l ports.LockMet) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.locks = append(e.locks, l)
}

// runWithHooks runs a test on a cluster without faults. The requests of db are counted, and its hook events recorded.
func runWithHooks(t *testing.T, test func(t *testing.T, db, other *app.Client, n *requestCounter, seen *hookRecorder)) {
	synctest.Test(t, func(t *testing.T) {
		other, wall, err := embed.Open(sim.Config{Chooser: sim.Boring{}, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer other.Close(context.Background())
		var n *requestCounter
		wall.Do(func(w *sim.World) { n = countRequests(w, "app") })
		seen := &hookRecorder{}
		db, err := embed.Client(wall, "app", app.WithHooks(seen))
		require.NoError(t, err)
		defer db.Close(context.Background())
		test(t, db, other, n, seen)
	})
}

func TestLockWaitIsReportedToHooks(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, other *app.Client, _ *requestCounter, seen *hookRecorder) {
		tx, err := other.Begin(t.Context(), app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(t.Context(), [][]byte{[]byte("k")})
		require.NoError(t, err)
		time.AfterFunc(5*time.Second, func() { _ = tx.Rollback(context.Background()) })
		var cost app.Cost
		require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Lock(ctx, [][]byte{[]byte("k")})
			return err
		}, app.Pessimistic(), app.ReportCost(&cost)))
		require.NotEmpty(t, seen.locks, "%+v", cost)
	})
}

// Four calls of one client queue for the same lock. The last call's Cost must account for its waiting time.
func TestCostIncludesTimeInTheLockWaitQueue(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, _ *app.Client, _ *requestCounter, _ *hookRecorder) {
		const held = 900 * time.Millisecond
		var costs [4]app.Cost
		var wait sync.WaitGroup
		for i := range costs {
			wait.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				_ = db.Update(t.Context(), func(ctx context.Context, tx *app.Txn) error {
					_, err := tx.Lock(ctx, [][]byte{[]byte("k")})
					time.Sleep(held)
					return err
				}, app.Pessimistic(), app.ReportCost(&costs[i]))
			})
		}
		wait.Wait()
		last := costs[3]
		explained := last.Network + last.Queued + last.Store + last.Paused
		require.Greater(t, explained, (last.Elapsed-held)*9/10, "%+v", last)
	})
}

// A Flush request ends when its store has replied, not when the transaction commits.
func TestFlushRequestEndsWithItsReply(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, _ *app.Client, _ *requestCounter, seen *hookRecorder) {
		require.NoError(t, put(t.Context(), db, "x", "v")) // loads the region into the region cache
		usual := seen.requests[0].Attempt.Elapsed
		tx, err := db.Begin(t.Context(), app.Pipelined(), app.BufferSize(10))
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("x"), []byte("more than half of the buffer")))
		synctest.Wait()
		time.Sleep(usual / 10)
		_, err = tx.Commit(t.Context())
		require.NoError(t, err)
		for _, r := range seen.requests {
			if r.Attempt.Verb == ports.VerbFlush {
				require.GreaterOrEqual(t, r.Attempt.Elapsed, usual/2)
			}
		}
	})
}

func TestNoRequestIsReportedFailedWithoutFaults(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, _ *app.Client, _ *requestCounter, seen *hookRecorder) {
		for range 5 {
			require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
				return fill(tx, 50)
			}, app.Pipelined(), app.BufferSize(100)))
		}
		time.Sleep(time.Minute)
		failures := map[string]int{}
		for _, r := range seen.requests {
			if why := r.Attempt.Failure(); why != "" {
				failures[r.Attempt.Verb.Command().Name+": "+why]++
			}
		}
		require.Empty(t, failures)
	})
}

// A pipelined transaction that meets a write conflict is reported as one failed commit.
func TestPipelinedConflictReachesTheCommitHook(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, other *app.Client, _ *requestCounter, seen *hookRecorder) {
		tx, err := db.Begin(t.Context(), app.Pipelined(), app.BufferSize(10))
		require.NoError(t, err)
		require.NoError(t, put(t.Context(), other, "x", "other"))
		require.NoError(t, tx.Put([]byte("x"), []byte("more than half of the buffer")))
		_, err = tx.Commit(t.Context())
		require.ErrorIs(t, err, app.ErrConflict)
		require.Len(t, seen.commits, 1)
	})
}

func TestPipelinedCostIncludesFlushes(t *testing.T) {
	t.Parallel()
	runWithHooks(t, func(t *testing.T, db, _ *app.Client, n *requestCounter, _ *hookRecorder) {
		var cost app.Cost
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
			return fill(tx, 500)
		}, app.Pipelined(), app.BufferSize(400), app.ReportCost(&cost)))
		require.Greater(t, cost.Requests, n.total()/2, "of %v", n.byVerb)
	})
}

// Close also reports the end of background requests to the hooks.
func TestCloseEndsBackgroundRequestsForHooks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, wall, err := embed.Open(sim.Config{Chooser: sim.Boring{}, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer first.Close(context.Background())
		dead, err := embed.Client(wall, "dead") // this client dies after it has committed its primary
		require.NoError(t, err)
		wall.Do(func(w *sim.World) {
			require.NoError(t, w.Script("lose-request client=dead verb=Commit nth=2 times=1000000"))
		})
		require.NoError(t, put(t.Context(), dead, "a", "1", "x", "1", "y", "1"))
		short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_ = dead.Close(short)

		var n *requestCounter
		wall.Do(func(w *sim.World) {
			n = countRequests(w, "app")
			intercept(w, "app", ports.VerbResolveLock, func(x *sim.Exchange) {
				x.IgnoreDeadline()
				x.Drop()
			})
		})
		seen := &hookRecorder{}
		db, err := embed.Client(wall, "app", app.WithHooks(seen))
		require.NoError(t, err)
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		_, err = s.Get(t.Context(), []byte("x"))
		require.NoError(t, err)
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, db.Close(context.Background()))
		require.Equal(t, 1, n.count(ports.VerbResolveLock))
		require.Len(t, seen.requests, n.total(), "requests that have ended")
	})
}

// failedJobs counts the failures of background work, by job.
type failedJobs struct {
	mu    sync.Mutex
	count map[string]int
	last  error
}

func (f *failedJobs) OnBackground(_ context.Context, b ports.Background) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if b.Err != nil {
		f.count[b.Job]++
		f.last = b.Err
	}
}

func TestHooksSeeAbandonedCleanupAsFailure(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		faults []string
		failed map[string]int
	}{
		"none":        {nil, map[string]int{}},
		"secondaries": {[]string{"lose-request verb=Commit nth=2"}, map[string]int{"finish commit": 1}},
		"locks":       {[]string{"lose-request verb=PessimisticRollback"}, map[string]int{"release locks": 1}},
		"rollback": {
			[]string{"lose-reply verb=Prewrite", "lose-request verb=BatchRollback"}, map[string]int{"finish commit": 1},
		},
	} {
		runOnWall(t, sim.Config{Splits: [][]byte{b("m")}}, func(t *testing.T, wall *sim.Wall, _ *app.Client) {
			for _, fault := range c.faults {
				wall.Do(func(w *sim.World) { require.NoError(t, w.Script(fault+" times=1000000")) })
			}
			jobs := &failedJobs{count: map[string]int{}}
			db, err := embed.Client(wall, "closing", app.WithHooks(jobs))
			require.NoError(t, err)
			require.Equal(t, name == "rollback", put(t.Context(), db, "a", "1", "x", "1") != nil, name)
			open, err := db.Begin(t.Context(), app.Pessimistic())
			require.NoError(t, err)
			require.NoError(t, errorOf(open.Lock(t.Context(), [][]byte{b("k")})))
			require.Equal(t, name != "none", db.Close(t.Context()) != nil, name)
			require.Equal(t, c.failed, jobs.count, name)
			if name != "none" {
				require.ErrorIs(t, jobs.last, app.ErrClosed, name)
				require.Equal(t, app.Unknown, app.OutcomeOf(jobs.last), name)
			}
		})
	}
}

// cancellingHook is a hook that cancels its context when the call ends.
type cancellingHook struct{}

type cancelKey struct{}

func (cancellingHook) OnCallStart(ctx context.Context, _ app.CallStart) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	return context.WithValue(ctx, cancelKey{}, cancel)
}

func (cancellingHook) OnCallEnd(ctx context.Context, _ app.CallEnd) {
	ctx.Value(cancelKey{}).(context.CancelFunc)()
}

// A pipelined transaction depends on the context that was passed to Begin, not on the context that a hook returned.
func TestCancelledHookContextDoesNotEndTheTransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, wall, err := embed.Open(sim.Config{Chooser: sim.Boring{}})
		require.NoError(t, err)
		defer first.Close(context.Background())
		db, err := embed.Client(wall, "app", app.WithHooks(cancellingHook{}))
		require.NoError(t, err)
		defer db.Close(context.Background())
		for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}, {app.Pipelined(), app.BufferSize(10)}} {
			tx, err := db.Begin(t.Context(), opts...)
			require.NoError(t, err)
			err = tx.Put([]byte("x"), []byte("more than half of the buffer"))
			if err == nil {
				_, err = tx.Commit(t.Context())
			}
			require.NoError(t, err)
		}
	})
}

func TestUnknownRawWriteDumpsEvents(t *testing.T) {
	t.Parallel()
	c, dumps := newRawCluster(t), 0
	db, _ := c.client("recorded", app.WithFlightRecorder(10, func(io.Reader) { dumps++ }))
	require.NoError(t, c.w.Script("lose-reply verb=RawPut"))
	for _, want := range []app.Outcome{app.Unknown, app.Applied} {
		var err error
		c.do(func(ctx context.Context) { err = db.Raw(app.Atomic()).Put(ctx, []byte("k"), []byte("v")) })
		require.Equal(t, want, app.OutcomeOf(err))
		require.Equal(t, 1, dumps)
	}
}
