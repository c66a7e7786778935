package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// admitFunc is an [app.AdmitHook].
type admitFunc func(ctx context.Context, r app.RequestStart, key []byte) ([]byte, error)

func (f admitFunc) Admit(ctx context.Context, r app.RequestStart, key []byte) ([]byte, error) {
	return f(ctx, r, key)
}

var errOverBudget = errors.New("over budget")

// refuseKey returns a hook that refuses the requests that begin with key, after the other requests have had time to
// succeed.
func refuseKey(w *sim.World, key string) admitFunc {
	return func(_ context.Context, _ app.RequestStart, first []byte) ([]byte, error) {
		if string(first) != key {
			return nil, nil
		}
		w.Current().Sleep(50 * time.Millisecond)
		return nil, errOverBudget
	}
}

// offerLog is a hook that admits all requests, and lists them as "verb key".
type offerLog struct {
	offers []string
	txns   []ports.Timestamp
}

func (l *offerLog) Admit(_ context.Context, r app.RequestStart, key []byte) ([]byte, error) {
	l.offers, l.txns = append(l.offers, r.Verb.Command().Name+" "+string(key)), append(l.txns, r.Txn)
	return nil, nil
}

func TestRefusedCommitIsAbortedAndLeavesNoLocks(t *testing.T) {
	for name, opts := range map[string][]app.TxnOption{
		"async": nil, "two-phase": {app.TwoPhaseOnly()}, "pessimistic": {app.Pessimistic()},
	} {
		for _, refused := range []string{"a", "x"} {
			t.Run(name+" "+refused, func(t *testing.T) {
				c := newCluster(t, "m")
				db, _ := c.client("engine", app.FastCommits(), app.WithHooks(refuseKey(c.w, refused)))
				var err error
				runs := 0
				c.do(func(ctx context.Context) {
					err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						runs++
						return putPairs(tx, "a=1", "x=2")
					}, opts...)
				})
				require.ErrorIs(t, err, app.ErrRefused)
				require.ErrorIs(t, err, errOverBudget)
				require.Equal(t, app.Aborted, app.OutcomeOf(err))
				require.False(t, app.Retryable(err))
				require.Equal(t, 1, runs)
				c.awaitUnlocked(time.Second)
				require.Empty(t, c.get("a", "x"))
			})
		}
	}
}

func TestRefusedLockReleasesItsOtherKeys(t *testing.T) {
	c := newCluster(t, "m")
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		tx, err = c.db.Begin(ctx, app.Pessimistic(), app.Hooks(refuseKey(c.w, "x")))
		return err
	})
	var err error
	c.do(func(ctx context.Context) { err = lock(ctx, tx, "a", "x") })
	require.ErrorIs(t, err, errOverBudget)
	c.awaitUnlocked(time.Second)
	require.NoError(t, tx.Put(b("b"), b("1")))
	_, err = c.commit(tx)
	require.NoError(t, err, "the transaction goes on")
}

func TestRefusedFlushRollsThePipelinedTransactionBack(t *testing.T) {
	c := newCluster(t, "m")
	var err error
	c.do(func(ctx context.Context) {
		err = c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(putPairs(tx, "a=1", "x=2"), tx.Flush(ctx))
		}, app.Pipelined(), app.Hooks(refuseKey(c.w, "x")))
	})
	require.ErrorIs(t, err, errOverBudget)
	require.Equal(t, app.Aborted, app.OutcomeOf(err))
	require.Equal(t, 1, c.seen.count(ports.VerbFlush))
	c.awaitUnlocked(time.Second)
	require.Empty(t, c.get("a", "x"))
}

func TestRefusedRawBatchReportsEachKey(t *testing.T) {
	c := newRawCluster(t, "m")
	var err error
	c.do(func(ctx context.Context) {
		err = c.db.Raw(app.Hooks(refuseKey(c.w, "x"))).BatchPut(ctx, []app.KV{
			{Key: b("a"), Value: b("1")}, {Key: b("x"), Value: b("2")},
		})
	})
	var e *app.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, app.ErrRefused, e.Code)
	require.Equal(t, []app.KeyOutcome{{Key: b("a"), Outcome: app.Applied}, {Key: b("x"), Outcome: app.NotApplied}}, e.Keys)
}

func TestRequestsThatEndOrKeepATransactionAreNotOffered(t *testing.T) {
	c := newCluster(t, "m")
	c.plantLocks(leftover{primary: "b", value: "old", ttl: time.Millisecond})
	var log offerLog
	db, _ := c.client("engine", app.WithHooks(&log))
	var start ports.Timestamp
	c.must(func(ctx context.Context) error {
		c.w.Current().Sleep(time.Second) // the planted lock expires
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			start = tx.StartTS()
			if _, err := tx.Get(ctx, b("b")); !errors.Is(err, app.ErrNotFound) {
				return fmt.Errorf("the expired lock was not rolled back: %w", err)
			}
			err := lock(ctx, tx, "a")
			c.w.Current().Sleep(30 * time.Second)
			return errors.Join(err, putPairs(tx, "a=1", "x=2"))
		}, app.Pessimistic())
	})
	c.awaitUnlocked(time.Second)
	for _, verb := range []ports.Verb{ports.VerbCheckTxnStatus, ports.VerbTxnHeartBeat, ports.VerbCommit} {
		require.Positive(t, c.seen.count(verb), verb.Command().Name)
	}
	require.Subset(t, []string{"Get b", "PessimisticLock a", "PessimisticLock x", "Prewrite a", "Prewrite x"}, log.offers)
	require.Subset(t, log.offers, []string{"Get b", "PessimisticLock a", "Prewrite a", "Prewrite x"})
	require.Equal(t, []ports.Timestamp{start}, slices.Compact(log.txns))
}

// The store applies the prewrite, which commits the transaction, and the region splits before the retry. A refusal of
// the two new requests would leave the outcome unknown.
func TestWriteThatMayHaveBeenAppliedIsNotOfferedAgain(t *testing.T) {
	c := newCluster(t)
	var log offerLog
	db, _ := c.client("engine", app.FastCommits(), app.WithHooks(&log))
	first := true
	intercept(c.w, "engine", ports.VerbPrewrite, func(x *sim.Exchange) {
		if first {
			first = false
			x.OnReply(func(ports.Reply) {
				c.w.Split(b("m"))
				x.Fail(ports.CauseConnection)
			})
		}
	})
	c.must(func(ctx context.Context) error { return update(ctx, db, "a=1", "x=2") })
	require.Len(t, c.w.Regions(), 2)
	require.GreaterOrEqual(t, c.seen.count(ports.VerbPrewrite), 3)
	require.Equal(t, []string{"Prewrite a"}, log.offers)
}

func TestHeartbeatsContinueWhileAHookDelaysAPrewrite(t *testing.T) {
	c := newCluster(t, "m")
	const delay = 30 * time.Second
	var cost app.Cost
	slow := admitFunc(func(_ context.Context, _ app.RequestStart, key []byte) ([]byte, error) {
		if string(key) == "x" {
			c.w.Current().Sleep(delay)
		}
		return nil, nil
	})
	var err error
	commit := c.start(func(ctx context.Context) {
		err = c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "x=2") },
			app.Hooks(slow), app.ReportCost(&cost))
	})
	c.do(func(context.Context) { c.w.Current().Sleep(delay - time.Second) })
	require.Empty(t, c.get("a"), "a read would roll an expired lock back")
	c.await(commit)
	require.NoError(t, err)
	require.Equal(t, delay, cost.Pauses.Admission, "the transaction ran once")
}

func TestTagOfAHookReplacesTheFixedTag(t *testing.T) {
	c := newCluster(t, "m")
	var tags []string
	intercept(c.w, "client", ports.VerbGet, func(x *sim.Exchange) {
		if tags = append(tags, string(x.Header.ResourceGroupTag)); len(tags) == 1 {
			x.Fail(ports.CauseConnection)
		}
	})
	offers := 0
	byKey := admitFunc(func(_ context.Context, _ app.RequestStart, key []byte) ([]byte, error) {
		if offers++; string(key) == "x" {
			return nil, nil
		}
		key[0] = 'A' // the key belongs to the hook
		return key, nil
	})
	var log offerLog
	snapshot := c.db.SnapshotAt(c.now(), app.ResourceTag(b("fixed")), app.Hooks(byKey, &log))
	c.do(func(ctx context.Context) {
		_, _ = snapshot.Get(ctx, b("a"))
		_, _ = snapshot.Get(ctx, b("x"))
	})
	require.Equal(t, []string{"A", "fixed"}, slices.Compact(slices.Clone(tags)))
	require.Greater(t, len(tags), 2)
	require.Equal(t, 2, offers, "a retry is not offered")
	require.Equal(t, []string{"Get a", "Get x"}, log.offers)
}

func TestCodesInAHooksErrorDoNotDescribeTheCall(t *testing.T) {
	c := newCluster(t)
	cause := &fs.PathError{Op: "budget", Err: errors.Join(errOverBudget, app.ErrNotFound)}
	refuse := admitFunc(func(context.Context, app.RequestStart, []byte) ([]byte, error) { return nil, cause })
	snapshot := c.db.SnapshotAt(c.now(), app.Hooks(refuse))
	var err error
	c.do(func(ctx context.Context) { _, err = snapshot.Get(ctx, b("k")) })
	require.EqualError(t, err, "tikvx: get: refused by a hook")
	require.NotErrorIs(t, err, app.ErrNotFound)
	require.ErrorIs(t, err, errOverBudget)
	var found *fs.PathError
	require.ErrorAs(t, err, &found)
	require.Zero(t, c.seen.count(ports.VerbGet))
}

func TestHookThatDoesNotReturnRefusesTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		db, _, err := embed.Open(sim.Config{}, app.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))))
		require.NoError(t, err)
		for _, leave := range []func(){func() { panic("bug in the hook") }, runtime.Goexit} {
			hook := admitFunc(func(context.Context, app.RequestStart, []byte) ([]byte, error) {
				leave()
				return nil, nil
			})
			err := db.Raw(app.Hooks(hook)).Put(t.Context(), b("k"), b("v"))
			require.ErrorIs(t, err, app.ErrRefused)
			require.Equal(t, app.NotApplied, app.OutcomeOf(err))
		}
		require.NoError(t, db.Close(t.Context()))
		require.Contains(t, logged.String(), "bug in the hook")
	})
}

// The hook ignores its context. Its late admission must not send the request.
func TestCallDoesNotWaitForAHookBeyondItsDeadline(t *testing.T) {
	test := func(t *testing.T, db *app.Client) {
		var ended atomic.Int32
		raw := db.Raw(app.Hooks(admitFunc(func(ctx context.Context, _ app.RequestStart, _ []byte) ([]byte, error) {
			if time.Sleep(time.Minute); ctx.Err() != nil {
				ended.Add(1)
			}
			return nil, nil
		})))
		short, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		for i, ctx := range []context.Context{short, context.Background()} {
			began := time.Now()
			err := raw.Put(ctx, b("k"), b("v"))
			require.InDelta(t, []time.Duration{time.Second, app.DefaultTimeout}[i], time.Since(began), 1e6)
			advice := []string{"", " (the default timeout is 40s; set WithDefaultTimeout or a context deadline)"}[i]
			require.EqualError(t, err,
				"tikvx: raw put: unavailable: deadline passed"+advice+"; waited for a hook to admit a request")
			require.Equal(t, app.NotApplied, app.OutcomeOf(err))
		}
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 2, ended.Load())
		_, err := db.Raw().Get(context.Background(), b("k"))
		require.ErrorIs(t, err, app.ErrNotFound)
	}
	runOnWall(t, sim.Config{RawKeys: true}, func(t *testing.T, _ *sim.Wall, db *app.Client) { test(t, db) })
	run(t, sim.Config{RawKeys: true}, func(_ *simtest.World, db *app.Client) { test(t, db) })
}

func TestCloseWaitsForHooksWithinItsLimits(t *testing.T) {
	for delay, want := range map[time.Duration]error{time.Second: nil, time.Hour: app.ErrUnavailable} {
		synctest.Test(t, func(t *testing.T) {
			var returned atomic.Bool
			hook := admitFunc(func(ctx context.Context, _ app.RequestStart, _ []byte) ([]byte, error) {
				<-ctx.Done()
				time.Sleep(delay)
				returned.Store(true)
				return nil, ctx.Err()
			})
			db, _, err := embed.Open(sim.Config{}, app.WithHooks(hook))
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			require.ErrorIs(t, db.Raw().Put(ctx, b("k"), b("v")), app.ErrCancelled)
			require.ErrorIs(t, db.Close(context.Background()), want)
			require.Equal(t, want == nil, returned.Load())
			time.Sleep(delay)
		})
	}
}

func TestDelayingHookIsDeterministicUnderSimtest(t *testing.T) {
	took := func() (total time.Duration) {
		runSeed(t, sim.Config{Splits: keyList("g", "m")}, 3, func(w *simtest.World, _ *app.Client) {
			db := w.Client("engine", app.WithHooks(admitFunc(
				func(_ context.Context, _ app.RequestStart, key []byte) ([]byte, error) {
					time.Sleep(time.Duration(key[0]%2) * time.Second)
					return nil, nil
				})))
			began := time.Now()
			w.NoErr(put(w.Context(), db, "a", "1", "i", "2", "y", "3"))
			total = time.Since(began)
		})
		return total
	}
	first := took()
	require.InDelta(t, 2*time.Second, first, float64(100*time.Millisecond), "the secondaries wait concurrently")
	require.Equal(t, first, took())
}

// delayKey returns a hook that holds back the requests that begin with key.
func (c *cluster) delayKey(key string, d time.Duration) app.RequestOption {
	return app.Hooks(admitFunc(func(_ context.Context, _ app.RequestStart, first []byte) ([]byte, error) {
		if string(first) == key {
			c.w.Current().Sleep(d)
		}
		return nil, nil
	}))
}

func TestDelayedLockCallsDoNotBlockTheClientsQueue(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	lockKey := func(ctx context.Context, opts ...app.TxnOption) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return lock(ctx, tx, "a") },
			append(opts, app.Pessimistic())...)
	}
	for range 5 {
		task := c.start(func(ctx context.Context) { require.NoError(t, lockKey(ctx, c.delayKey("a", time.Second))) })
		defer c.await(task)
	}
	took := c.must(func(ctx context.Context) error {
		c.w.Current().Sleep(10 * time.Millisecond)
		return lockKey(ctx)
	})
	require.Less(t, took, 200*time.Millisecond)
}

func TestRollbackDoesNotWaitForADelayedFlush(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(putPairs(tx, "a=1"), tx.Flush(ctx), putPairs(tx, "b=1"), tx.Flush(ctx)))
		require.NoError(t, putPairs(tx, "x=1234567890"), "this write fills the buffer")
		c.w.Current().Sleep(time.Second)
	}, app.Pipelined(), app.BufferSize(10), c.delayKey("x", 4*time.Second))
	c.awaitUnlocked(time.Second)
	c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
	require.Equal(t, 2, c.seen.count(ports.VerbFlush))
}

func TestLateAdmissionTakesNoLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	db, _ := c.client("engine", app.FastCommits(), app.WithDefaultTimeout(time.Second))
	for _, kind := range []app.TxnOption{nil, app.TwoPhaseOnly(), app.Pessimistic(), app.Pipelined()} {
		var err error
		c.do(func(context.Context) {
			err = db.Update(context.Background(), func(ctx context.Context, tx *app.Txn) error {
				require.NoError(t, putPairs(tx, "a=1", "x=1"))
				if err := lock(ctx, tx, "a", "x"); !errors.Is(err, app.ErrMisuse) {
					return err
				}
				return tx.Flush(ctx) // a pipelined transaction locks by flushing
			}, kind, c.delayKey("x", 3*time.Second))
		})
		require.ErrorIs(t, err, app.ErrUnavailable)
		require.Equal(t, app.Aborted, app.OutcomeOf(err))
		c.awaitUnlocked(time.Second)
		c.seen = nil
		c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
		for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbPessimisticLock, ports.VerbFlush} {
			require.Zero(t, c.seen.count(verb), verb.Command().Name)
		}
		require.Empty(t, c.get("a", "x"))
	}
}

// A reader that meets a secondary lock without a primary rolls the transaction back when the lock's TTL expires.
func TestReadersDoNotAbortACommitWhosePrimaryIsDelayed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	for _, fast := range []app.ClientOption{nil, app.FastCommits()} {
		db, _ := c.client("engine", fast)
		c.put("x=0")
		var err error
		runs := 0
		commit := c.start(func(ctx context.Context) {
			err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				runs++
				return putPairs(tx, "a=1", "x=1")
			}, c.delayKey("a", 10*time.Second))
		})
		c.do(func(context.Context) { c.w.Current().Sleep(5 * time.Second) })
		require.Equal(t, "x=0", c.get("x"))
		c.await(commit)
		require.NoError(t, err)
		require.Equal(t, 1, runs)
	}
}
