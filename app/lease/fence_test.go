package lease

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A step of PD's clock lets bob begin while ada's context lasts, as a pause of her process would.
func TestFenceStopsAHolderThatHasNotNoticedItsSuccessor(t *testing.T) {
	runBoth(t, func(w *world) {
		first := w.acquire(w.ada)
		var second *Lease
		err := first.Update(w.ctx, func(ctx context.Context, tx *app.Txn) error {
			w.stepClock(pastTTL)
			second = w.acquire(w.bob)
			w.NoErr(ctx.Err())
			return writeToken(first)(ctx, tx)
		})
		require.ErrorIs(w, err, ErrLost)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
		require.False(w, app.Retryable(err))
		w.requireEnded(first, ErrLost, "expired")
		w.release(first)
		w.NoErr(second.Update(w.ctx, writeToken(second)))
		w.release(second)
	})
}

func TestFenceStopsALateOnePhaseCommit(t *testing.T) {
	run(t, func(w *world) {
		first := w.acquire(w.ada)
		deliver := w.holdPrewrite(dataKey)
		w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
			if x.Client == "ada" && first.Context().Err() == nil {
				x.Drop() // of a renewal
			}
		})
		err := first.Update(w.ctx, writeToken(first))
		require.ErrorIs(w, err, ErrLost)
		require.Equal(w, app.Unknown, app.OutcomeOf(err), "a loss does not mean that the transaction is aborted")
		second := w.acquire(w.bob)
		w.readData()
		deliver()
		w.release(first, second)
	}, app.FastCommits())
}

func TestReleaseOutwaitsACommitInFlight(t *testing.T) { forEachFencedCall(t, testReleaseOutwaits) }

func testReleaseOutwaits(t *testing.T, call fencedCall) {
	for name, wait := range map[string]time.Duration{"running": time.Minute, "unknown": 50 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				first := w.acquire(w.ada)
				deliver := w.holdPrewrite(dataKey)
				result := make(chan error, 1)
				w.Go("writer", func(ctx context.Context) error {
					ctx, cancel := context.WithTimeout(ctx, wait)
					defer cancel()
					result <- call(first, ctx, writeToken(first))
					return nil
				})
				time.Sleep(100 * time.Millisecond)
				began := time.Now()
				w.release(first)
				require.Less(w, time.Since(began), boundWindow+100*time.Millisecond)
				err := <-result
				require.Equal(w, app.Unknown, app.OutcomeOf(err))
				require.Equal(w, name == "running", errors.Is(err, ErrReleased))
				second := w.acquire(w.bob)
				w.readData()
				deliver()
				w.release(second)
			}, app.FastCommits())
		})
	}
}

func TestReleaseAfterKnownOutcomesDoesNotWait(t *testing.T) {
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		w.NoErr(l.Update(w.ctx, writeToken(l)))
		began := time.Now()
		w.release(l, l)
		require.Less(w, time.Since(began), 100*time.Millisecond)
		require.Equal(w, ErrReleased, context.Cause(l.Context()))
		require.Equal(w, ErrReleased, l.Update(w.ctx, writeToken(l)))
		_, err := w.holder()
		require.ErrorIs(w, err, app.ErrNotFound)
		require.Empty(w, l.calls)
		_, err = (&fence{lease: l}).grant(w.ctx, l.Token())
		require.ErrorIs(w, err, ErrReleased, "a commit that has not noticed the cancellation gets no bound")
	})
}

// traffic is what a transaction has sent.
type traffic struct {
	verbs []ports.Verb
	mode  app.CommitMode
	// timestamps counts the steps of state machines that received a timestamp from PD.
	timestamps int
}

func (t *traffic) Visit(_, _ string, kind ports.EventKind) {
	if kind == ports.EventTimestamp {
		t.timestamps++
	}
}

func TestFencedTransactionSendsTheRequestsOfAPlainOne(t *testing.T) {
	forEachFencedCall(t, testFencedRequests)
}

func testFencedRequests(t *testing.T, call fencedCall) {
	type updateFunc func(context.Context, func(context.Context, *app.Txn) error, ...app.TxnOption) error
	modes := map[app.CommitMode]bool{}
	for _, mode := range []app.ClientOption{nil, app.FastCommits()} {
		var sent traffic
		run(t, func(w *world) {
			l := w.acquire(w.ada, TTL(time.Minute))
			w.intercept(func(x *sim.Exchange) { sent.verbs = append(sent.verbs, x.Request.Verb()) })
			measure := func(update updateFunc, kind app.TxnOption, keys []string) traffic {
				var commit app.Commit
				sent = traffic{}
				w.NoErr(update(w.ctx, func(ctx context.Context, tx *app.Txn) error {
					_, err := tx.Exists(ctx, []byte("read"))
					for _, key := range keys {
						err = errors.Join(err, tx.Put([]byte(key), []byte("v")))
					}
					return err
				}, kind, app.ReportCommit(&commit)))
				time.Sleep(100 * time.Millisecond) // for the secondaries
				sent.mode, modes[commit.Mode] = commit.Mode, true
				return sent
			}
			fenced := func(ctx context.Context, fn func(context.Context, *app.Txn) error, opts ...app.TxnOption) error {
				return call(l, ctx, fn, opts...)
			}
			measure(w.ada.Update, nil, []string{"z"}) // fills the region cache
			for _, keys := range [][]string{{"z"}, {"a", "z"}} {
				for _, kind := range []app.TxnOption{nil, app.Pessimistic(), app.Serializable(), app.CausalConsistency()} {
					plain := measure(w.ada.Update, kind, keys)
					require.NotZero(w, plain.timestamps)
					require.Equal(w, plain, measure(fenced, kind, keys))
				}
			}
			w.release(l)
		}, mode, app.WithVisitor(&sent))
	}
	require.Equal(t, map[app.CommitMode]bool{app.TwoPhase: true, app.OnePhase: true, app.AsyncCommit: true}, modes)
}

func TestCallersOwnBoundStillHolds(t *testing.T) {
	errSchema := errors.New("the schema has changed")
	refuse := app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) { return 0, errSchema })
	unbounded := app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
		return ports.MaxTimestamp, nil
	})
	runBoth(t, func(w *world) {
		l := w.acquire(w.ada)
		err := l.Update(w.ctx, writeToken(l), refuse)
		require.ErrorIs(w, err, errSchema)
		require.NotErrorIs(w, err, ErrLost)
		require.ErrorIs(w, l.Update(w.ctx, func(ctx context.Context, tx *app.Txn) error {
			w.stepClock(pastTTL)
			return writeToken(l)(ctx, tx)
		}, unbounded), ErrLost)
		w.release(l)
	})
}

func TestTransactionStartsWithinTheTenure(t *testing.T) {
	runBoth(t, func(w *world) {
		before, err := w.ada.Timestamp(w.ctx)
		w.NoErr(err)
		l := w.acquire(w.ada)
		require.ErrorIs(w, l.Update(w.ctx, writeToken(l), app.StartAt(before), app.CausalConsistency()), app.ErrMisuse)
		w.stepClock(pastTTL)
		require.ErrorIs(w, l.Update(w.ctx, func(context.Context, *app.Txn) error { return nil }), ErrLost)
		w.release(l)
	})
}

func TestErrorsOfTheFunction(t *testing.T) {
	run(t, func(w *world) {
		l := w.acquire(w.ada)
		own := errors.New("own")
		require.Same(w, own, l.Update(w.ctx, func(context.Context, *app.Txn) error { return own }))
		require.PanicsWithValue(w, "panic", func() {
			_ = l.Update(w.ctx, func(context.Context, *app.Txn) error { panic("panic") })
		})
		w.put(leaseKey, nil)
		err := l.Update(w.ctx, func(ctx context.Context, _ *app.Txn) error {
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(w, err, ErrLost)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
		require.Empty(w, l.calls)
	})
}

// candidate acquires the lease, writes once and releases it. If late is set, PD's clock passes its expiry during the
// transaction, whose successor may then begin.
func (w *world) candidate(db *app.Client, late bool) func(context.Context) error {
	return func(ctx context.Context) error {
		l, err := Acquire(ctx, db, []byte(leaseKey), TTL(ttl))
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		_ = l.Update(ctx, func(ctx context.Context, tx *app.Txn) error { // checkVersions judges what was written
			if late {
				w.stepClock(pastTTL)
			}
			if _, err := tx.Exists(ctx, []byte(dataKey)); err != nil {
				return err
			}
			return writeToken(l)(ctx, tx)
		})
		_ = l.Release(ctx) // otherwise the record expires
		return nil
	}
}

func TestEveryOrderAndLossOfTwoCandidates(t *testing.T) {
	cfg := twoRegions()
	cfg.Faults = sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost)
	bounds := sim.Bounds{Reorderings: 1, Sites: []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost}, Depth: 100, Most: 1}
	if testing.Short() {
		bounds.Depth = 1
	}
	for name, mode := range map[string]app.ClientOption{"two-phase": nil, "fast": app.FastCommits()} {
		for timing, late := range map[string]bool{"in time": false, "late": true} {
			t.Run(name+"/"+timing, func(t *testing.T) {
				written := 0
				simtest.Exhaust(t, cfg, bounds, func(sw *simtest.World, _ *app.Client) {
					w := newWorld(sw, mode)
					w.Go("ada", w.candidate(w.ada, late))
					w.Go("bob", w.candidate(w.bob, false))
					w.Wait()
					w.readData() // resolves a lock
					_, _ = w.holder()
					w.checkVersions()
					written += len(w.versions(dataKey))
				})
				require.NotZero(t, written)
			})
		}
	}
}

func TestEveryDefaultOfAClient(t *testing.T) {
	defaults := func(opts ...app.TxnOption) []app.ClientOption {
		return []app.ClientOption{app.WithTxnDefaults(opts...)}
	}
	for name, opts := range map[string][]app.ClientOption{
		"keyspace":                 {app.WithKeyspace("app")},
		"pessimistic":              defaults(app.Pessimistic(), app.DeferUniqueness()),
		"serializable":             defaults(app.Serializable()),
		"pessimistic serializable": defaults(app.Pessimistic(), app.Serializable()),
		"pipelined":                defaults(app.Pipelined()),
		"flushing":                 defaults(app.Pipelined(), app.BufferSize(1)),
		"replica reads":            defaults(app.ReplicaRead(app.Follower), app.CacheTxnReads()),
		"causal":                   defaults(app.CausalConsistency(), app.FailOnLock(), app.CommitAfter(1)),
		"two-phase only":           defaults(app.TwoPhaseOnly(), app.HoldGC(), app.Assertions(ports.AssertionsStrict)),
		"checked":                  defaults(app.CheckCommitTS(func(ports.Timestamp) bool { return true })),
		"bounded": defaults(app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
			return ports.MaxTimestamp, nil
		})),
		"limits": {app.WithEmptyValues(), app.WithSafePointCheck(), app.WithStoreLimit(1), app.WithDefaultTimeout(ttl)},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := twoRegions()
			cfg.Keyspaces = []ports.Keyspace{{ID: 7, Name: "app"}}
			runOn(t, cfg, passThreeTenures, append(opts, app.FastCommits())...)
		})
	}
}

// passThreeTenures ends a lease by a release, by a successor, and by Prune.
func passThreeTenures(w *world) {
	first := w.acquire(w.ada, Value([]byte("ada")))
	time.Sleep(2 * ttl)
	w.NoErr(first.Update(w.ctx, writeToken(first)))
	_, err := TryAcquire(w.ctx, w.bob, []byte(leaseKey))
	require.ErrorIs(w, err, ErrHeld)
	for _, opt := range []app.SnapshotOption{nil, app.ReadCommitted(), app.ReplicaRead(app.Follower)} {
		require.Equal(w, []string{"leader=ada"}, w.list(w.snapshot().With(opt), leaseKey))
	}
	w.release(first)

	second := w.acquire(w.ada)
	var third *Lease
	require.ErrorIs(w, second.Update(w.ctx, func(ctx context.Context, tx *app.Txn) error {
		w.stepClock(pastTTL)
		third = w.acquire(w.bob)
		w.readData() // or a causal commit would succeed, with a timestamp in its own tenure
		return writeToken(second)(ctx, tx)
	}), ErrLost)
	w.release(second)
	w.NoErr(third.Update(w.ctx, writeToken(third)))

	w.stepClock(pastTTL)
	pruned, err := Prune(w.ctx, w.ada, []byte(leaseKey))
	w.NoErr(err)
	require.Equal(w, 1, pruned)
	w.release(third)
}

// Close ends the lease, which cancels the transaction before the client rejects its next call.
func TestUpdateThatCloseHasCancelledMatchesErrClosed(t *testing.T) {
	run(t, func(w *world) {
		l, other := w.acquire(w.ada), w.snapshot()
		err := l.Update(w.ctx, func(ctx context.Context, _ *app.Txn) error {
			w.NoErr(w.ada.Close(w.ctx))
			<-ctx.Done()
			_, err := other.Get(ctx, []byte("k"))
			require.NotErrorIs(w, err, app.ErrClosed, "the other client is open")
			return err
		})
		require.ErrorIs(w, err, ErrLost)
		require.ErrorIs(w, err, app.ErrClosed)
	})
}

func TestCancelledWriteNamesTheLostLease(t *testing.T) {
	for _, isFenced := range []bool{true, false} {
		run(t, func(w *world) {
			l := w.acquire(w.ada)
			w.Script("busy times=100000")
			var err error
			if isFenced {
				err = l.Update(w.ctx, writeToken(l))
			} else {
				err = w.ada.Update(l.Context(), func(_ context.Context, tx *app.Txn) error {
					return tx.Put([]byte("other"), []byte("v"))
				})
			}
			w.Do(func(cluster *sim.World) { cluster.Heal() })
			w.release(l)
			require.ErrorIs(w, err, ErrLost)
			require.ErrorIs(w, err, context.Canceled)
			require.ErrorContains(w, err, "cancelled: lease lost: ")
		})
	}
}
