package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestLoneBatchCallIsAnUpdate(t *testing.T) {
	t.Parallel()
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		var traffic [2]string
		for i := range traffic {
			c := newBatchCluster(t, mode...)
			sent := countRequests(c.w, "batcher")
			took := c.keepCalling(1, 3, func(ctx context.Context, _, _ int) error {
				if i == 0 {
					return c.batcher.Update(ctx, addOne("a", "n"))
				}
				return c.batcher.Batch(ctx, addOne("a", "n"))
			})
			traffic[i] = fmt.Sprint(took, sent.byVerb)
		}
		require.Equal(t, traffic[0], traffic[1])
	})
}

func TestBatchCallsTakeEffectOneAfterAnother(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	sent := countRequests(c.w, "batcher")
	require.NoError(t, errors.Join(c.together(slices.Repeat([]batchFunc{addOne("hot")}, 20)...)...))
	require.Equal(t, "hot=20", c.get("hot"))
	require.Equal(t, map[ports.Verb]int{ports.VerbBatchGet: 1, ports.VerbPrewrite: 2}, sent.byVerb)
}

func TestBatchCallersInALoopStayInOneBatch(t *testing.T) {
	t.Parallel()
	for _, opt := range []app.ClientOption{nil, app.FastCommits(), app.WithTxnDefaults(app.Serializable())} {
		c := newBatchCluster(t, opt)
		c.keepCalling(32, 10, func(ctx context.Context, caller, _ int) error {
			return c.batcher.Batch(ctx, addOne("hot", fmt.Sprint("a", caller)))
		})
		require.Equal(t, "a7=10 hot=320", c.get("a7", "hot"))
		require.LessOrEqual(t, len(c.prewrites), 20)
	}
}

// The first call puts a=new and deletes b. Each kind of read of the second call must show that.
func TestBatchCallReadsEarlierWrites(t *testing.T) {
	t.Parallel()
	pairs := func(p app.Pairs, err error) (string, error) { return formatPairs(p), err }
	for name, read := range map[string]func(context.Context, *app.Txn) (string, error){
		"BatchGet": func(ctx context.Context, tx *app.Txn) (string, error) {
			return pairs(tx.BatchGet(ctx, keyList("a", "b", "c")))
		},
		"BatchGetForUpdate": func(ctx context.Context, tx *app.Txn) (string, error) {
			return pairs(tx.BatchGetForUpdate(ctx, keyList("a", "b", "c")))
		},
		"Scan": func(ctx context.Context, tx *app.Txn) (string, error) {
			return pairs(collect(tx.Scan(ctx, app.Before(b("d")))))
		},
		"reverse Scan": func(ctx context.Context, tx *app.Txn) (string, error) {
			found, err := collect(tx.Scan(ctx, app.Before(b("d")), app.Reverse(), app.Limit(2)))
			slices.Reverse(found)
			return pairs(found, err)
		},
		"Exists and Get": func(ctx context.Context, tx *app.Txn) (string, error) {
			var found app.Pairs
			for _, key := range keyList("a", "b", "c") {
				if exists, err := tx.Exists(ctx, key); err != nil || exists {
					value, err := tx.Get(ctx, key)
					if found = append(found, app.KV{Key: key, Value: value}); err != nil {
						return "", err
					}
				}
			}
			return pairs(found, nil)
		},
	} {
		c := newBatchCluster(t)
		c.put("b=old", "c=old")
		var saw string
		first := func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put(b("a"), b("new")), tx.Delete(b("b")))
		}
		errs := c.together(first, func(ctx context.Context, tx *app.Txn) (err error) {
			if saw, err = read(ctx, tx); err == nil && tx.Len() > 0 {
				return errors.New("the earlier call's writes count as this one's")
			}
			return errors.Join(err, tx.Put(b("d"), b("1")))
		})
		require.NoError(t, errors.Join(errs...), name)
		require.Equal(t, "a=new c=old", saw, name)
		require.Equal(t, 1, c.prewritesOf("a", "b", "d"), name)
	}
}

func TestBatchCallDeletesARangeWithEarlierWrites(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	c.put("b=old")
	errs := c.together(insertKey("a"), func(ctx context.Context, tx *app.Txn) error {
		return tx.DeleteRange(ctx, keyRange("a", "c"))
	}, inSequence(addOne("b"), insertKey("c")))
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, "b=1 c=new", c.scan())
	require.Equal(t, [][]string{{"a", "b", "c"}}, c.prewrites)
}

// beforePrewrite lets another client commit pairs, before the batcher's first prewrite reaches its store.
func (c *batchCluster) beforePrewrite(pairs ...string) {
	done := false
	c.onPrewrite(func(x *sim.Exchange) {
		if !done {
			done = true
			x.Hold()
			c.start(func(ctx context.Context) {
				require.NoError(c.t, update(ctx, c.db, pairs...))
				x.Release()
			})
		}
	})
}

// A call that follows another must see all that was committed before that one.
func TestBatchValidatesTheReadsOfACallThatFollowsAnother(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fn   batchFunc
		opt  app.ClientOption
		want string
	}{
		"it has read the write":   {addOne("a"), nil, "new"},
		"it overwrites the write": {setPairs("a=2"), nil, "new"},
		"it locks the key":        {func(ctx context.Context, tx *app.Txn) error { return lock(ctx, tx, "a") }, nil, "new"},
		"it is serializable":      {setPairs("b=1"), app.WithTxnDefaults(app.Serializable()), "new"},
		"it is independent":       {setPairs("b=1"), nil, "new"},
	} {
		c := newBatchCluster(t, app.FastCommits(), tc.opt)
		c.put("config=old")
		c.beforePrewrite("config=new")
		var saw []byte
		errs := c.together(setPairs("a=1"), inSequence(func(ctx context.Context, tx *app.Txn) (err error) {
			saw, err = tx.Get(ctx, b("config"))
			return err
		}, tc.fn))
		require.NoError(t, errors.Join(errs...), name)
		require.Equal(t, tc.want, string(saw), name)
	}
}

// The second call's error rests on the first call's write, which a rival's write then replaces.
func TestBatchCallReturnsNothingThatRestsOnAnAbortedWrite(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	c.beforePrewrite("owner=rival")
	claim := func(name string) batchFunc {
		return func(ctx context.Context, tx *app.Txn) error {
			if owner, err := tx.Get(ctx, b("owner")); !errors.Is(err, app.ErrNotFound) {
				return errors.Join(err, fmt.Errorf("taken by %s", owner))
			}
			return tx.Put(b("owner"), b(name))
		}
	}
	for _, err := range c.together(claim("first"), claim("second")) {
		require.EqualError(t, err, "taken by rival")
	}
}

func TestBatchGivesEachDuplicateItsOwnError(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	c.put("b=old")
	errs := c.together(insertKey("a"), insertKey("b"), inSequence(insertKey("a"), setPairs("d=1")), insertKey("c"))
	require.NoError(t, errors.Join(errs[0], errs[3]))
	for i, key := range map[int]string{1: "b", 2: "a"} {
		var e *app.Error
		require.ErrorAs(t, errs[i], &e)
		require.Equal(t, []any{app.ErrKeyExists, app.Aborted, key, "new"},
			[]any{e.Code, e.Outcome, string(e.Key), string(e.Value)})
	}
	require.Equal(t, "a=new b=old c=new", c.scan())
}

// Each run inserts the key with the counter's number, which only the commit can check.
func TestBatchFindsADuplicateThatOnlyARerunInserts(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	c.put("item3=old")
	add := inSequence(addOne("count"), func(ctx context.Context, tx *app.Txn) error {
		n, err := tx.Get(ctx, b("count"))
		return errors.Join(err, tx.Insert(append(b("item"), n...), b("new")))
	})
	errs := c.together(add, add, add)
	require.ErrorIs(t, errors.Join(errs...), app.ErrKeyExists)
	require.Equal(t, "count=2 item1=new item2=new item3=old", c.scan())
	require.Len(t, slices.DeleteFunc(errs, func(err error) bool { return err == nil }), 1)
}

// The key exists only between two calls of the batch. An insertion that has begun before must still conflict.
func TestBatchLocksAKeyThatItInsertsAndDeletes(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits())
	rival := c.begin(c.db, "k=rival")
	errs := c.together(insertKey("k"), func(_ context.Context, tx *app.Txn) error {
		c.sleep(3 * time.Millisecond)
		return errors.Join(tx.Delete(b("k")), tx.Put(b("l"), b("1")))
	})
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, "l=1", c.scan())
	require.ErrorIs(t, errorOf(c.commit(rival)), app.ErrConflict)
}

func TestBatchCallsHaveTheirOwnIncreasingStartTS(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	logCall := inSequence(addOne("count"), func(ctx context.Context, tx *app.Txn) error {
		n, err := tx.Get(ctx, b("count"))
		if first := tx.StartTS(); tx.StartTS() != first {
			return errOwn
		}
		return errors.Join(err, tx.Put(fmt.Appendf(nil, "log%020d", tx.StartTS()), n))
	})
	require.NoError(t, errors.Join(c.together(logCall, logCall, logCall, logCall)...))
	var order []string
	for pair := range strings.FieldsSeq(c.scan(app.Prefix(b("log")))) {
		order = append(order, pair[len(pair)-1:])
	}
	require.Equal(t, []string{"1", "2", "3", "4"}, order)
	require.Len(t, c.prewrites, 1)
}

// PD's responses are slow, so calls begin while a batch has its start_ts on the way.
func TestBatchCallSeesTheCommitsBeforeIt(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	c.w.DelayPD("batcher", 30*time.Millisecond)
	c.keepCalling(16, 3, func(ctx context.Context, caller, n int) error {
		c.sleep(time.Duration(caller) * 5 * time.Millisecond)
		key := fmt.Sprint("k", caller, ".", n)
		return errors.Join(update(ctx, c.db, key+"=1"), c.batcher.Batch(ctx, func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.Get(ctx, b(key)))
		}))
	})
}

// A rival commits after the batch's start_ts. A function's own timestamp is later, so it must see that commit.
func TestBatchCallMissesNoCommitBeforeItsStartTS(t *testing.T) {
	t.Parallel()
	for _, then := range []batchFunc{failWith(nil), setPairs("copy=1")} {
		c := newBatchCluster(t)
		c.put("config=old")
		rival := c.begin(c.db, "config=new")
		var saw []byte
		errs := c.together(inSequence(func(ctx context.Context, tx *app.Txn) (err error) {
			if !rival.Finished() {
				err = errorOf(rival.Commit(context.Background()))
			}
			if tx.StartTS(); err == nil {
				saw, err = tx.Get(ctx, b("config"))
			}
			return err
		}, then), setPairs("other=1"))
		require.NoError(t, errs[0])
		require.Equal(t, "new", string(saw))
	}
}

func TestBatchCommitsAfterEachCallsStartTS(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.FastCommits(), app.WithTxnDefaults(app.CausalConsistency()))
	var at ports.Timestamp
	require.NoError(t, c.together(func(_ context.Context, tx *app.Txn) error {
		at = tx.StartTS()
		return tx.Put(b("a"), b("1"))
	})[0])
	c.must(func(ctx context.Context) error {
		_, err := c.db.SnapshotAt(at).Get(ctx, b("a"))
		require.ErrorIs(t, err, app.ErrNotFound)
		return nil
	})
}

func TestBatchBlamesNoOptionThatTheCallLacks(t *testing.T) {
	t.Parallel()
	errs := newBatchCluster(t).together(func(ctx context.Context, tx *app.Txn) error {
		return errorOf(tx.Lock(ctx, keyList("a"), app.LockAt(tx.StartTS())))
	})
	require.ErrorContains(t, errs[0], "LockAt without Pessimistic")
}

func TestBatchCallsShareAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	first := ports.Timestamp(0)
	intercept(c.w, "batcher", ports.VerbCommit, func(x *sim.Exchange) {
		isTurn := string(x.Request.(*ports.CommitRequest).Keys[0]) == turnKey
		if start := ports.TxnOf(x.Request); !isTurn && (first == 0 || first == start) {
			first = start
			x.OnReply(func(ports.Reply) { x.Drop() })
		}
	})
	runs := 0
	errs := c.behindLoneCall(c.within(time.Second, queued(addOne("a"))), c.within(2*time.Second, queued(addOne("a", "b"))),
		c.within(3*time.Second, queued(countingRuns(&runs, func(ctx context.Context, tx *app.Txn) error {
			c.sleep(time.Millisecond)
			if exists, err := tx.Exists(ctx, b("b")); exists || err != nil {
				return err
			}
			return tx.Put(b("c"), b("1"))
		}))))
	for _, err := range errs[:2] {
		id, ok := app.TxnIDOf(err)
		require.True(t, ok, err)
		require.Equal(t, app.TxnID{StartTS: first, Primary: b("a")}, id)
		c.must(func(ctx context.Context) error { return errorOf(c.db.ResolveOutcome(ctx, id)) })
	}
	require.Equal(t, 1, runs)
	require.ErrorIs(t, errs[2], app.ErrUnavailable)
	require.Equal(t, app.Aborted, app.OutcomeOf(errs[2]), "the call has written nothing")
	require.Equal(t, "a=2 b=1", c.scan())
}

func TestBatchObeysTheLimitOnATransactionsSize(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.WithLimits(app.Limits{Txn: 1000}))
	var fns []batchFunc
	for i, size := range []int{300, 300, 300, 300, 900, 1100} {
		fns = append(fns, setPairs(fmt.Sprint("k", i, "=", strings.Repeat("v", size))))
	}
	errs := c.together(fns...)
	require.NoError(t, errors.Join(errs[:5]...))
	require.ErrorIs(t, errs[5], app.ErrTooLarge)
	require.ElementsMatch(t, [][]string{{"k0", "k1", "k2"}, {"k3"}, {"k4"}}, c.prewrites)
}

// Calls that overwrite one large value take no more room than one of them.
func TestBatchCountsAnOverwrittenValueOnce(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t, app.WithLimits(app.Limits{Txn: 1000}))
	errs := c.together(slices.Repeat([]batchFunc{setPairs("k=" + strings.Repeat("v", 900))}, 5)...)
	require.NoError(t, errors.Join(errs...))
	require.Len(t, c.prewrites, 1)
}

func TestBatchKeepsEachCallsCommitWithin(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	c.onPrewrite(func(x *sim.Exchange) { x.Delay(60 * time.Millisecond) })
	errs := c.together(addOne("a"), addOne("b"), inSequence(addOne("c"), func(_ context.Context, tx *app.Txn) error {
		return tx.Configure(app.CommitWithin(time.Millisecond))
	}))
	require.NoError(t, errors.Join(errs[:2]...))
	require.ErrorIs(t, errs[2], app.ErrTxnTooOld)
	require.Equal(t, "a=1 b=1", c.scan())
	require.Equal(t, 1, c.prewritesOf("a", "b"))
}

func TestBatchFailsACallThatIgnoresTheErrorOfAScan(t *testing.T) {
	t.Parallel()
	c := newBatchCluster(t)
	errs := c.together(setPairs("a=1"), inSequence(setPairs("b=1"), func(ctx context.Context, tx *app.Txn) error {
		for range tx.Scan(ctx, app.Limit(-1)) { // the loop goes on
		}
		return nil
	}))
	require.NoError(t, errs[0])
	require.ErrorIs(t, errs[1], app.ErrMisuse)
	require.Equal(t, "a=1", c.scan())
}
