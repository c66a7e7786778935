package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// safePointScene is a cluster whose GC stops exactly at a transaction's start timestamp, and so removes the record of
// its rollback. The transaction belongs to db. Its primary "a" and its secondary "z" are in different regions.
type safePointScene struct {
	*testing.T
	ctx       context.Context
	w         *sim.World
	db, other *app.Client
}

func runAtSafePoint(t *testing.T, gcLife time.Duration, f func(s *safePointScene)) {
	cfg := sim.Config{GCLife: gcLife, Splits: keyList("m", "y"), Chooser: sim.Boring{}}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		other, _, err := embed.Tasks(w, "other", 1)
		require.NoError(t, err)
		f(&safePointScene{t, ctx, w, db, other})
	}, app.FastCommits())
}

// commitKinds are the kinds of transactions that prewrite their keys.
var commitKinds = map[string][]app.TxnOption{
	"optimistic":   {app.TwoPhaseOnly()},
	"pessimistic":  {app.TwoPhaseOnly(), app.Pessimistic()},
	"serializable": {app.TwoPhaseOnly(), app.Serializable()},
}

// begin begins a transaction with a barrier at its start timestamp.
func (s *safePointScene) begin(opts ...app.TxnOption) *app.Txn {
	tx, err := s.db.Begin(s.ctx, opts...)
	require.NoError(s, err)
	s.setBarrier(tx)
	return tx
}

func (s *safePointScene) setBarrier(tx *app.Txn) {
	require.NoError(s, s.other.Admin().SetBarrier(s.ctx, app.Barrier{Name: "job", TS: tx.StartTS(), TTL: time.Hour}))
}

// write writes both keys. A pessimistic transaction locks the primary.
func (s *safePointScene) write(tx *app.Txn, kind string) {
	if kind == "pessimistic" {
		require.NoError(s, lock(s.ctx, tx, "a"))
	}
	_, err := tx.Get(s.ctx, b("read"))
	require.ErrorIs(s, err, app.ErrNotFound)
	require.NoError(s, putPairs(tx, "a=1", "z=1"))
}

func (s *safePointScene) await(what string, holds func() bool) {
	for end := s.w.Now().Add(time.Hour); !holds(); s.w.Current().Sleep(500 * time.Millisecond) {
		require.Less(s, s.w.Now(), end, what)
	}
}

// collect waits until the GC safe point is at ts, and removes all garbage.
func (s *safePointScene) collect(ts ports.Timestamp) {
	s.await("GC reaches the timestamp", func() bool { return s.w.GCStates()[0].GCSafePoint == ts })
	s.w.Compact()
}

// expire lets another client roll the transaction back, once it has locked the secondary.
func (s *safePointScene) expire() {
	defer s.w.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) { x.Drop() })()
	s.await("the secondary is locked", func() bool { return s.w.Lock(b("z")) != nil })
	s.await("the locks are removed", func() bool {
		require.Empty(s, s.stored())
		return len(s.w.Locks()) == 0
	})
}

// stored returns the committed pairs.
func (s *safePointScene) stored() string {
	snap, err := s.other.Snapshot(s.ctx)
	require.NoError(s, err)
	pairs, err := collect(snap.Scan(s.ctx))
	require.NoError(s, err)
	return formatPairs(pairs)
}

// onFirstWrite calls f with the first prewrite or flush of a key.
func (s *safePointScene) onFirstWrite(key string, f func(*sim.Exchange)) {
	seen := false
	intercept(s.w, "client", ports.VerbNone, func(x *sim.Exchange) {
		var mutations []ports.Mutation
		switch r := x.Request.(type) {
		case *ports.PrewriteRequest:
			mutations = r.Mutations
		case *ports.FlushRequest:
			mutations = r.Mutations
		}
		if !seen && slices.ContainsFunc(mutations, func(m ports.Mutation) bool { return string(m.Key) == key }) {
			seen = true
			f(x)
		}
	})
}

// holdPrimary holds the first write of the primary until release is called. The client waits for it if patient is set,
// and otherwise repeats it.
func (s *safePointScene) holdPrimary(patient bool) (release func()) {
	var held *sim.Exchange
	s.onFirstWrite("a", func(x *sim.Exchange) {
		held = x
		if patient {
			x.IgnoreDeadline()
		}
		x.Hold()
	})
	return func() {
		held.Release()
		s.w.Current().Sleep(time.Second)
	}
}

// inBackground starts f, and returns a function that waits for its result.
func (s *safePointScene) inBackground(f func() error) (result func() error) {
	var err error
	task := s.w.Go("background", func(*sim.Task) { err = f() })
	return func() error {
		s.await("the call returns", task.Done)
		return err
	}
}

func (s *safePointScene) startCommit(tx *app.Txn) (result func() error) {
	return s.inBackground(func() error { return errorOf(tx.Commit(s.ctx)) })
}

// commitAfterRollback starts the commit, and stalls it once all keys are prewritten. The commit continues when the
// transaction is rolled back, GC has removed the record of that, and lockAgain has returned.
func (s *safePointScene) commitAfterRollback(tx *app.Txn, lockAgain func()) error {
	var secondary *sim.Exchange
	s.onFirstWrite("z", func(x *sim.Exchange) {
		secondary = x
		x.IgnoreDeadline()
		x.OnReply(func(ports.Reply) { x.Hold() })
	})
	result := s.startCommit(tx)
	s.await("the primary is prewritten", func() bool {
		l := s.w.Lock(b("a"))
		return l != nil && l.Kind == ports.KindPut
	})
	s.expire()
	s.collect(tx.StartTS())
	lockAgain()
	secondary.Release()
	return result()
}

func (s *safePointScene) requireTooOld(err error) {
	require.Empty(s, s.stored())
	require.ErrorIs(s, err, app.ErrTooOld)
	require.Equal(s, app.Aborted, app.OutcomeOf(err))
}

func TestPrimaryThatIsLockedAfterACollectedRollbackIsNotCommitted(t *testing.T) {
	t.Parallel()
	for kind, opts := range commitKinds {
		t.Run(kind, func(t *testing.T) {
			runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
				tx := s.begin(opts...)
				s.write(tx, kind)
				release := s.holdPrimary(true)
				result := s.startCommit(tx)
				s.expire()
				s.collect(tx.StartTS())
				release()
				s.requireTooOld(result())
			})
		})
	}
}

func TestUpdateRetriesAfterACollectedRollback(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
		release := s.holdPrimary(true)
		var starts []ports.Timestamp
		result := s.inBackground(func() error {
			return s.db.Update(s.ctx, func(_ context.Context, tx *app.Txn) error {
				if starts = append(starts, tx.StartTS()); len(starts) == 1 {
					s.setBarrier(tx)
				}
				return putPairs(tx, "a=1", "z=1")
			}, app.TwoPhaseOnly())
		})
		s.expire()
		s.collect(starts[0])
		release()
		require.NoError(s, result())
		require.Equal(s, "a=1 z=1", s.stored())
		require.Len(s, starts, 2)
	})
}

// The repeated prewrite of the primary succeeds. The first one arrives after the rollback, and locks the primary again.
func TestLateCopyOfThePrimarysPrewriteDoesNotUndoACollectedRollback(t *testing.T) {
	t.Parallel()
	for _, gcLife := range gcLifeTimes {
		for kind, opts := range commitKinds {
			t.Run(fmt.Sprint(kind, "/", gcLife), func(t *testing.T) {
				runAtSafePoint(t, gcLife, func(s *safePointScene) {
					tx := s.begin(opts...)
					s.collect(tx.StartTS())
					s.write(tx, kind)
					release := s.holdPrimary(false)
					s.requireTooOld(s.commitAfterRollback(tx, release))
				})
			})
		}
	}
}

func TestLateLockRequestDoesNotUndoACollectedRollback(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
		tx := s.begin(commitKinds["pessimistic"]...)
		s.collect(tx.StartTS())
		var late *sim.Exchange
		s.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if late == nil {
				late = x
				x.Hold()
			}
		})
		s.write(tx, "pessimistic")
		s.requireTooOld(s.commitAfterRollback(tx, func() {
			late.Release()
			s.w.Current().Sleep(time.Second)
		}))
	})
}

// The transaction is rolled back while it waits for a contended key, between its two rounds of prewrites.
func TestSecondPrewriteAfterContentionDoesNotUndoACollectedRollback(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
		tx := s.begin(commitKinds["pessimistic"]...)
		s.collect(tx.StartTS())
		require.NoError(s, s.other.Update(s.ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete(b("n")) }))
		require.NoError(s, putPairs(tx, "a=1", "n=1", "z=1"))
		var waiting *sim.Exchange
		s.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if waiting == nil {
				waiting = x
				x.IgnoreDeadline()
				x.Hold()
			}
		})
		result := s.startCommit(tx)
		s.expire()
		s.collect(tx.StartTS())
		waiting.Release()
		s.requireTooOld(result())
	})
}

// Other clients may roll back the missing secondary of an async commit, and its other keys before the primary.
func TestAsyncCommitThatGCReachesDoesNotFallBack(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[1], func(s *safePointScene) {
		tx := s.begin()
		s.write(tx, "optimistic")
		s.onFirstWrite("z", func(x *sim.Exchange) { holdFor(s.w, x, 2*gcLifeTimes[1], x.Release) })
		result := s.startCommit(tx)
		s.await("GC reaches the transaction", func() bool { return s.w.GCStates()[0].TxnSafePoint == tx.StartTS() })
		now, err := s.other.Snapshot(s.ctx)
		require.NoError(s, err)
		require.ErrorIs(s, errorOf(now.Get(s.ctx, b("z"))), app.ErrNotFound) // raises the store's max_ts
		s.requireTooOld(result())
	})
}

// A pessimistic rival is not told the secondary's TTL, and rolls an old transaction back at once if its primary is
// missing. With a short deadline, the cached safe point would allow an async commit.
func TestCommitAtTheSafePointLocksItsPrimaryFirst(t *testing.T) {
	t.Parallel()
	for _, gcLife := range gcLifeTimes {
		runAtSafePoint(t, gcLife, func(s *safePointScene) {
			tx := s.begin()
			s.collect(tx.StartTS())
			s.write(tx, "optimistic")
			release := s.holdPrimary(true)
			ctx, cancel := embed.Context(s.w, 5*time.Second)
			defer cancel()
			var commit app.Commit
			result := s.inBackground(func() (err error) {
				commit, err = tx.Commit(ctx)
				return err
			})
			s.w.Current().Sleep(time.Second)
			require.Empty(s, s.w.Locks())
			release()
			require.NoError(s, result())
			require.Equal(s, app.TwoPhase, commit.Mode)
			require.Equal(s, "a=1 z=1", s.stored())
		})
	}
}

func TestFlushOfThePrimaryDoesNotUndoACollectedRollback(t *testing.T) {
	t.Parallel()
	for _, lateCopy := range []bool{false, true} {
		t.Run(fmt.Sprint("late copy ", lateCopy), func(t *testing.T) {
			runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
				tx := s.begin(app.Pipelined())
				lockAgain := func() { require.NoError(s, putPairs(tx, "a=2")) }
				if lateCopy {
					lockAgain = s.holdPrimary(false)
				}
				s.write(tx, "pipelined")
				require.NoError(s, tx.Flush(s.ctx))
				s.w.Intercept(ports.VerbTxnHeartBeat, func(x *sim.Exchange) { x.Drop() })
				id, err := tx.ID()
				require.NoError(s, err)
				require.Error(s, errorOf(s.other.AbortTxn(s.ctx, id)))
				s.expire()
				s.collect(tx.StartTS())
				lockAgain()
				s.requireTooOld(errorOf(tx.Commit(s.ctx)))
			})
		})
	}
}

func TestReportedRollbackStaysFinalAtTheSafePoint(t *testing.T) {
	t.Parallel()
	for kind, opts := range commitKinds {
		t.Run(kind, func(t *testing.T) {
			runAtSafePoint(t, gcLifeTimes[1], func(s *safePointScene) {
				tx := s.begin(opts...)
				s.write(tx, kind)
				id, err := tx.ID()
				require.NoError(s, err)
				require.Equal(s, app.Aborted, app.OutcomeOf(errorOf(s.other.AbortTxn(s.ctx, id))))
				s.collect(tx.StartTS())
				require.Equal(s, app.Aborted, app.OutcomeOf(errorOf(tx.Commit(s.ctx))))
				require.Empty(s, s.stored())
				_, err = s.other.ResolveOutcome(s.ctx, id)
				require.Equal(s, app.Unknown, app.OutcomeOf(err))
				require.ErrorIs(s, err, app.ErrTooOld)
			})
		})
	}
}

func TestTransactionAtTheSafePointCommits(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*safePointScene){
		"no fault": func(*safePointScene) {},
		"slow secondary": func(s *safePointScene) {
			s.onFirstWrite("z", func(x *sim.Exchange) { holdFor(s.w, x, 30*time.Second, x.Release) })
		},
		"new leader": func(s *safePointScene) {
			s.onFirstWrite("a", func(x *sim.Exchange) { s.w.Transfer(x.Header.Region.ID, x.To.Store%3+1) })
		},
	} {
		for _, kind := range []string{"optimistic", "pessimistic", "serializable", "pipelined"} {
			for _, gcLife := range gcLifeTimes {
				t.Run(fmt.Sprint(name, "/", kind, "/", gcLife), func(t *testing.T) {
					runAtSafePoint(t, gcLife, func(s *safePointScene) {
						start, err := s.db.Timestamp(s.ctx)
						require.NoError(s, err)
						require.NoError(s, errorOf(s.other.SnapshotAt(start).Hold(s.ctx)))
						s.collect(start)
						opts := append([]app.TxnOption{app.StartAt(start), app.HoldGC()}, commitKinds[kind]...)
						if kind == "pipelined" {
							opts = append(opts, app.Pipelined())
						}
						tx, err := s.db.Begin(s.ctx, opts...)
						require.NoError(s, err)
						require.Len(s, liveBarriers(s.ctx, s, s.db), 2, "the transaction's hold is at the safe point")
						disturb(s)
						s.write(tx, kind)
						if name == "no fault" {
							require.NoError(s, errorOf(tx.ID()))
						}
						require.NoError(s, errorOf(tx.Commit(s.ctx)))
						require.Equal(s, "a=1 z=1", s.stored())
					})
				})
			}
		}
	}
}

func TestTransactionWithItsOwnHoldCommitsAfterALostReply(t *testing.T) {
	t.Parallel()
	for kind, opts := range map[string][]app.TxnOption{
		"HoldGC": {app.HoldGC()}, "pessimistic": {app.Pessimistic()}, "pipelined": {app.Pipelined()},
	} {
		t.Run(kind, func(t *testing.T) {
			runAtSafePoint(t, gcLifeTimes[1], func(s *safePointScene) {
				tx := s.begin(opts...)
				s.onFirstWrite("a", func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) })
				s.write(tx, kind)
				s.collect(tx.StartTS() - 1)
				require.Equal(s, tx.StartTS()-1, s.w.GCStates()[0].TxnSafePoint)
				require.NoError(s, errorOf(tx.Commit(s.ctx)))
				require.Equal(s, "a=1 z=1", s.stored())
			})
		})
	}
}

// The commit requests are lost until GC has removed the rollback record, and a late prewrite has locked the primary
// again. If the client is cut off from PD as well, its cached safe point is outdated. With a life time of a minute, GC
// reaches a young transaction in its first round, so no earlier safe point warns the client.
func TestRepeatedCommitDoesNotUndoACollectedRollback(t *testing.T) {
	t.Parallel()
	for _, gcLife := range append([]time.Duration{time.Minute}, gcLifeTimes...) {
		for _, cutOff := range []bool{false, true} {
			t.Run(fmt.Sprint(gcLife, "/cut off from PD ", cutOff), func(t *testing.T) {
				runAtSafePoint(t, gcLife, func(s *safePointScene) {
					tx := s.begin(app.TwoPhaseOnly())
					s.write(tx, "optimistic")
					lockAgain := s.holdPrimary(false)
					partitioned := false
					stopDropping := s.w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
						partitioned = true
						x.Drop()
						if cutOff {
							s.w.DelayPD("client", time.Hour)
						}
					})
					var err error
					commit := s.w.Go("commit", func(*sim.Task) { _, err = tx.Commit(s.ctx) })
					s.await("the commit is sent", func() bool { return partitioned || commit.Done() })
					require.True(s, partitioned, "%v", err)
					s.expire()
					s.collect(tx.StartTS())
					lockAgain()
					stopDropping()
					s.w.DelayPD("client", 0)
					s.await("the commit returns", commit.Done)
					require.Empty(s, s.stored())
					require.ErrorIs(s, err, app.ErrTooOld)
					require.Equal(s, app.Unknown, app.OutcomeOf(err))
				})
			})
		}
	}
}

// The client cannot cache the safe point, so it asks PD before it repeats the commit.
func TestRepeatedCommitAboveTheSafePointSucceeds(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[0], func(s *safePointScene) {
		tx := s.begin(app.TwoPhaseOnly(), app.HoldGC())
		s.write(tx, "optimistic")
		require.NoError(s, errorOf(tx.ID()))
		s.collect(tx.StartTS() - 1)
		lost := 0
		s.w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			if lost++; lost <= 2 {
				x.Drop()
			}
		})
		require.NoError(s, errorOf(tx.Commit(s.ctx)))
		require.Equal(s, "a=1 z=1", s.stored())
	})
}

// No late request can lock the primary, so the commit is repeated whatever the safe point is. A rule that always
// required a safe point below start_ts would leave the outcome unknown.
func TestRepeatedCommitNeedsNoPDIfThePrimaryWasLockedOnce(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[1], func(s *safePointScene) {
		tx, err := s.db.Begin(s.ctx)
		require.NoError(s, err)
		for i := range 300 { // too many keys for an async commit
			require.NoError(s, tx.Put(fmt.Appendf(nil, "z%d", i), b("1")))
		}
		require.NoError(s, putPairs(tx, "a=1"))
		var storesReturn ports.Instant
		s.w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			if storesReturn == 0 {
				storesReturn = s.w.Now().Add(ports.SafePointAge)
				s.w.SilencePD(10 * time.Minute)
			}
			if s.w.Now() < storesReturn {
				x.Fail(ports.CauseConnection)
			}
		})
		ctx, cancel := embed.Context(s.w, 5*time.Minute)
		defer cancel()
		err = errorOf(tx.Commit(ctx))
		require.Equal(s, app.Committed, app.OutcomeOf(err), "%v", err)
		s.w.ResumePD()
	})
}

func TestTransactionSharesTheHoldOfASnapshotThatGCHasReached(t *testing.T) {
	t.Parallel()
	runAtSafePoint(t, gcLifeTimes[1], func(s *safePointScene) {
		start, err := s.db.Timestamp(s.ctx)
		require.NoError(s, err)
		require.NoError(s, errorOf(s.db.SnapshotAt(start).Hold(s.ctx)))
		s.collect(start)
		s.w.SilencePD(time.Minute)
		ctx, cancel := embed.Context(s.w, time.Second)
		defer cancel()
		require.NoError(s, errorOf(s.db.Begin(ctx, app.StartAt(start), app.HoldGC())))
	})
}
