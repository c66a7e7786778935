package scenarios_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/audit"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/ports"
)

// Each of these functions follows an increment of the hot key. It must take effect once, in a commit of its own.
func TestBatchRunsAloneWhatNeedsItsOwnTransaction(t *testing.T) {
	t.Parallel()
	var commit app.Commit
	for name, fn := range map[string]func(context.Context, *app.Client, *app.Txn) error{
		"ID": func(_ context.Context, _ *app.Client, tx *app.Txn) error { return errorOf(tx.ID()) },
		"a panic after ID": func(_ context.Context, _ *app.Client, tx *app.Txn) error {
			if _, err := tx.ID(); err != nil {
				panic(err)
			}
			return nil
		},
		"Pessimistic": func(ctx context.Context, _ *app.Client, tx *app.Txn) error {
			return errors.Join(tx.Configure(app.Pessimistic()), lock(ctx, tx, "k"))
		},
		"ReportCommit": func(_ context.Context, _ *app.Client, tx *app.Txn) error {
			return tx.Configure(app.ReportCommit(&commit))
		},
		"Mark":         func(_ context.Context, _ *app.Client, tx *app.Txn) error { return tx.Mark(b("own"), 1, 0) },
		"an assertion": func(_ context.Context, _ *app.Client, tx *app.Txn) error { return tx.AssertAbsent(b("k")) },
		"Snapshot": func(ctx context.Context, _ *app.Client, tx *app.Txn) error {
			return errorOf(tx.Snapshot().Exists(ctx, b("k")))
		},
		"GetVersion of an earlier write": func(ctx context.Context, _ *app.Client, tx *app.Txn) error {
			if v, err := tx.GetVersion(ctx, b("first")); !errors.Is(err, app.ErrNotFound) && v.TS == 0 {
				return errors.Join(err, errOwn)
			}
			return nil
		},
		"a read of the client": func(ctx context.Context, db *app.Client, tx *app.Txn) error {
			return errorOf(db.SnapshotAt(tx.StartTS()).Exists(ctx, b("k")))
		},
	} {
		c := newBatchCluster(t)
		errs := c.together(addOne("hot", "first"), inSequence(addOne("hot", "own"),
			func(ctx context.Context, tx *app.Txn) error { return fn(ctx, c.batcher, tx) }), addOne("hot", "last"))
		require.NoError(t, errors.Join(errs...), name)
		require.Equal(t, "first=1 hot=3 last=1 own=1", c.scan(), name)
		require.Zero(t, c.prewritesOf("own", "first"), name)
	}
	require.NotZero(t, commit.TS)
}

// Update's conflict check protects a read outside the transaction. Between the calls of a round there is no such check.
func TestBatchLosesNoUpdateThatIsBasedOnAReadElsewhere(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(c *batchCluster, ctx context.Context, tx *app.Txn) ([]byte, error){
		"the function's context": func(c *batchCluster, ctx context.Context, _ *app.Txn) ([]byte, error) {
			return c.batcher.Get(ctx, b("list"))
		},
		"another context": func(c *batchCluster, _ context.Context, _ *app.Txn) ([]byte, error) {
			return c.batcher.Get(context.Background(), b("list"))
		},
		"another client": func(c *batchCluster, ctx context.Context, _ *app.Txn) ([]byte, error) {
			return c.db.Get(ctx, b("list"))
		},
		"after a lock and a check": func(c *batchCluster, ctx context.Context, tx *app.Txn) ([]byte, error) {
			value, err := c.db.Get(ctx, b("list"))
			return value, errors.Join(err, lock(ctx, tx, "list"), addOne("count")(ctx, tx))
		},
	} {
		c := newBatchCluster(t)
		c.put("list=x")
		c.keepCalling(5, 1, func(ctx context.Context, _, _ int) error {
			return c.batcher.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
				value, err := read(c, ctx, tx)
				return errors.Join(err, tx.Put(b("list"), append(value, 'x')))
			})
		})
		require.Equal(t, "list=xxxxxx", c.get("list"), name)
	}
}

// A helper passes the error of one function's nested Update on to others, as a singleflight.Group does.
func TestBatchRepeatsAFunctionThatReturnsTheRejectionOfAnother(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	var rejection error
	onceRejected := func(fn batchFunc) batchFunc {
		runs := 0
		return countingRuns(&runs, func(ctx context.Context, tx *app.Txn) error {
			if runs == 1 {
				return fmt.Errorf("helper: %w", rejection)
			}
			return fn(ctx, tx)
		})
	}
	errs := c.together(func(ctx context.Context, _ *app.Txn) error {
		err := c.batcher.Update(ctx, addOne("nested"))
		rejection = cmp.Or(rejection, err)
		return err
	}, onceRejected(addOne("shared")))
	require.NoError(t, errors.Join(errs...))
	require.ErrorIs(t, rejection, app.ErrMisuse)
	c.must(c.within(time.Second, onceRejected(addOne("alone"))))
	require.Equal(t, "alone=1 nested=1 shared=1", c.scan())
}

// Each call holds the hot key while it makes another call of that key, through a context of its own.
func TestNestedBatchWaitsForItsOuterCallOnlyBriefly(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	isNested := false
	errs := c.together(func(context.Context, *app.Txn) error {
		if isNested {
			return nil
		}
		isNested = true
		return c.within(time.Second, inSequence(addOne("inner"), func(_ context.Context, tx *app.Txn) error {
			return tx.Delete(b(turnKey))
		}))(nil)
	})
	require.NoError(t, errs[0])
	require.Equal(t, "inner=1", c.scan())
}

// The outer function makes its nested write first in a shared run, and so runs again. That write must be sent
// once, as under Update.
func TestBatchAppliesANestedWriteOnce(t *testing.T) {
	t.Parallel()
	var earlier *app.Txn
	for name, nested := range map[string]func(context.Context, *app.Client) error{
		"Update": func(ctx context.Context, db *app.Client) error { return db.Update(ctx, addOne("nested")) },
		"Batch":  func(ctx context.Context, db *app.Client) error { return db.Batch(ctx, addOne("nested")) },
		"a retry loop": func(ctx context.Context, db *app.Client) (err error) {
			for err = db.Update(ctx, addOne("nested")); app.Retryable(err); {
				err = db.Update(ctx, addOne("nested"))
			}
			return err
		},
		"an ignored error": func(ctx context.Context, db *app.Client) error {
			_ = db.Update(ctx, addOne("nested"))
			return nil
		},
		"Begin": func(ctx context.Context, db *app.Client) error {
			tx, err := db.Begin(ctx)
			if err != nil {
				return err
			}
			return errors.Join(addOne("nested")(ctx, tx), errorOf(tx.Commit(ctx)))
		},
		"Commit": func(ctx context.Context, _ *app.Client) error { return errorOf(earlier.Commit(ctx)) },
		"DeleteRange": func(ctx context.Context, db *app.Client) error {
			return errorOf(db.DeleteRange(ctx, app.SingleKey(b("nested"))))
		},
	} {
		c := newBatchCluster(t)
		c.put("nested=0")
		earlier = c.begin(c.batcher, "nested=1")
		errs := c.together(setPairs("hot=1"), inSequence(func(ctx context.Context, _ *app.Txn) error {
			c.sleep(30 * time.Millisecond)
			return nested(ctx, c.batcher)
		}, addOne("hot")))
		require.NoError(t, errors.Join(errs...), name)
		require.Equal(t, "hot=2", c.get("hot"), name)
		require.Equal(t, 1, c.prewritesOf("nested"), name)
	}
}

// detachingHook returns a context that does not derive from the call's.
type detachingHook struct{}

func (detachingHook) OnCallStart(context.Context, app.CallStart) context.Context {
	return context.Background()
}

func (detachingHook) OnCallEnd(context.Context, app.CallEnd) {}

// In a keyspace, a function can also write raw keys. A second swap or acquisition would fail.
func TestBatchSendsNoRawOrLeaseWriteFromASharedRun(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Keyspaces: testKeyspaces()}, func(w *simtest.World, _ *app.Client) {
		db := w.Client("batcher", app.WithKeyspace("app"), app.WithHooks(detachingHook{}))
		var held []*lease.Lease
		for caller := range 6 {
			key := fmt.Append(nil, "key", caller)
			w.Go(string(key), func(ctx context.Context) error {
				return db.Batch(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
					if caller%2 == 0 {
						if swap, err := db.Raw().PutIfAbsent(ctx, key, key); err == nil && !swap.Swapped {
							return errOwn
						}
					} else if l, err := lease.TryAcquire(ctx, db, key); err == nil {
						held = append(held, l)
					} else {
						return err
					}
					return errorOf(tx.Snapshot().Exists(ctx, key)) // it would run again alone in any case
				})
			})
		}
		w.Wait()
		require.Len(w, held, 3)
		for _, l := range held {
			w.NoErr(l.Release(w.Context()))
		}
	})
}

func TestBatchPassesOnAnUnknownOutcomeOfItsFunction(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	unknown, runs := &app.Error{Code: app.ErrUnavailable, Outcome: app.Unknown}, 0
	errs := c.together(addOne("a"), countingRuns(&runs, func(_ context.Context, tx *app.Txn) error {
		_, _ = tx.ID()
		return unknown
	}))
	require.Equal(t, []error{nil, unknown}, errs)
	require.Equal(t, 1, runs)
}

// The first call's write makes the second one panic, but is never committed.
func TestBatchIgnoresAPanicOverUncommittedWrites(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	c.must(func(ctx context.Context) error { return errorOf(beginAndLock(ctx, c.db, "held")) })
	errs := c.behindLoneCall(c.within(time.Second, setPairs("held=1", "a=1")),
		c.within(time.Second, func(ctx context.Context, tx *app.Txn) error {
			if exists, _ := tx.Exists(ctx, b("a")); exists {
				panic(errOwn)
			}
			return tx.Put(b("b"), b("1"))
		}))
	require.Error(t, errs[0])
	require.NoError(t, errs[1])
}

// admitAll is an AdmitHook.
type admitAll struct{}

func (admitAll) Admit(context.Context, app.RequestStart, []byte) ([]byte, error) { return nil, nil }

func TestBatchSharesNothingWithOptionsThatConcernOneCall(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]app.ClientOption{
		"AdmitHook":     app.WithHooks(admitAll{}),
		"Hooks":         app.WithTxnDefaults(app.Hooks(admitAll{})),
		"Pessimistic":   app.WithTxnDefaults(app.Pessimistic()),
		"Pipelined":     app.WithTxnDefaults(app.Pipelined()),
		"HoldGC":        app.WithTxnDefaults(app.HoldGC()),
		"ReportCommit":  app.WithTxnDefaults(app.ReportCommit(new(app.Commit))),
		"CheckCommitTS": app.WithTxnDefaults(app.CheckCommitTS(func(ports.Timestamp) bool { return true })),
		"TxnLimits":     app.WithTxnDefaults(app.TxnLimits(app.Limits{Txn: 100})),
	} {
		c := newBatchCluster(t, opt)
		c.keepCalling(3, 1, func(ctx context.Context, caller, _ int) error {
			return c.batcher.Batch(ctx, addOne("a", fmt.Sprint("a", caller)))
		})
		require.Zero(t, c.prewritesOf("a1", "a2"), name)
	}
}

func TestBatchSendsTheClientsAttributes(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.WithTxnDefaults(app.HighPriority(), app.RequestSource("orders"), app.CacheTxnReads()))
	intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) {
		require.Equal(t, []any{ports.PriorityHigh, "orders"}, []any{x.Header.Priority, x.Header.RequestSource})
	})
	require.NoError(t, errors.Join(c.together(addOne("a"), addOne("a", "n"))...))
	require.Equal(t, [][]string{{"a"}, {"n"}}, c.prewrites)
}

type callerKey struct{}

// callerHook lists events with the caller that their context names.
type callerHook struct{ events []string }

func (h *callerHook) note(ctx context.Context, event string) {
	h.events = append(h.events, fmt.Sprint(event, " of ", ctx.Value(callerKey{})))
}

func (*callerHook) OnCallStart(context.Context, app.CallStart) context.Context { return nil }

func (h *callerHook) OnCallEnd(ctx context.Context, c app.CallEnd) {
	h.note(ctx, fmt.Sprint(c.Op, ", ", c.Cost.Requests, " requests, paused ", c.Cost.Pauses.Txns > 0))
}

func (h *callerHook) OnCommitEnd(ctx context.Context, c app.CommitEnd) {
	h.note(ctx, fmt.Sprint("commit of ", c.Keys, " keys"))
}

func TestBatchReportsReadsWithTheirContextAndTheCommitWithNone(t *testing.T) {
	t.Parallel()
	hook := new(callerHook)
	c := newBatchCluster(t, app.FastCommits(), app.WithHooks(hook))
	c.must(func(ctx context.Context) error { return c.batcher.Update(ctx, addOne("a", "b")) })
	hook.events = nil
	call := func(key string) func(context.Context) error {
		return func(ctx context.Context) error {
			return c.batcher.Batch(context.WithValue(ctx, callerKey{}, key), queued(addOne(key)))
		}
	}
	require.NoError(t, errors.Join(c.behindLoneCall(call("a"), call("b"))...))
	require.Subset(t, hook.events, []string{
		"get, 1 requests, paused false of a", "batch, 1 requests, paused true of a",
		"get, 1 requests, paused false of b", "batch, 1 requests, paused true of b",
		"commit of 2 keys of <nil>", "shared commit, 1 requests, paused false of <nil>",
	})
}

// A batch is one transaction in the record. The audit accepts it, and finds the bugs of a store in it.
func TestAuditChecksBatches(t *testing.T) {
	t.Parallel()
	for want, spoil := range map[audit.Kind]func(x *sim.Exchange, old ports.Timestamp){
		"": func(*sim.Exchange, ports.Timestamp) {},
		audit.OldVersion: func(x *sim.Exchange, old ports.Timestamp) {
			if r, ok := x.Request.(*ports.GetRequest); ok {
				*r = ports.GetRequest{Key: r.Key, TS: old}
			}
		},
		audit.LostCommit: func(x *sim.Exchange, _ ports.Timestamp) {
			if _, ok := x.Request.(*ports.GetRequest); ok {
				x.Answer(&ports.GetReply{NotFound: true})
			}
		},
	} {
		var written bytes.Buffer
		c := newBatchCluster(t, app.FastCommits(), app.WithRecord(&written, 1))
		count := func() {
			c.keepCalling(32, 5, func(ctx context.Context, caller, _ int) error {
				return c.batcher.Batch(ctx, addOne("hot", fmt.Sprint("a", caller)))
			})
		}
		count()
		old := c.now()
		count()
		require.LessOrEqual(t, len(c.prewrites), 20)
		intercept(c.w, "batcher", ports.VerbNone, func(x *sim.Exchange) { spoil(x, old) })
		c.keepCalling(3, 1, func(ctx context.Context, _, _ int) error { return c.batcher.Batch(ctx, addOne("hot")) })
		c.must(c.batcher.Close)
		report, err := audit.Check([]audit.Source{recordOf("batcher", &written)}, record.All)
		require.NoError(t, err)
		require.Equal(t, []int{33, 0, 0, 0}, []int{report.Keys, report.Foreign, int(report.Skipped), int(report.Undecided)})
		if want == "" {
			require.True(t, report.OK(), report.Found)
		} else {
			require.NotEmpty(t, report.Found)
			require.Equal(t, want, report.Found[0].Kind)
		}
	}
}

// Some or all calls of a hot key need a transaction of their own. They take turns as behind a mutex, which
// unlike Update does not overlap one call's reads with another's commit.
func TestCallsThatRunAloneOnAHotKeyKeepUpWithUpdate(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		for _, oneIn := range sized([]int{1, 2, 8, 32}, []int{8}) {
			var took, alone [2]time.Duration
			for i := range took {
				c := newBatchClusterWith(t, sim.Config{Chooser: sim.NewSeeded(1, 0)}, mode...)
				took[i] = c.keepCalling(32, 10, func(ctx context.Context, caller, _ int) error {
					fn := addOne("hot")
					if began := c.w.Now(); caller%oneIn == 0 {
						fn = inSequence(fn, func(_ context.Context, tx *app.Txn) error { return errorOf(tx.ID()) })
						defer func() { alone[i] += c.w.Now().Sub(began) }()
					}
					if i == 0 {
						return c.batcher.Update(ctx, fn)
					}
					return c.batcher.Batch(ctx, fn)
				})
				require.Equal(t, "hot=320", c.scan())
			}
			require.Less(t, took[1], took[0]*14/10, "one in %d", oneIn)
			if oneIn > 1 { // otherwise Update's sum is lower because it is unfair: its winners finish early
				require.Less(t, alone[1], alone[0]*11/10, "one in %d", oneIn)
			}
		}
	})
}
