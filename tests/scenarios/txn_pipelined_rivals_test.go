package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// loadRival is a transaction that writes "a" and "z" while a pipelined transaction has flushed "n" and "z". The regions
// begin at "m" and "x".
type loadRival struct {
	options []app.TxnOption
	// steps run before the writes.
	steps []txnStep
	// losesRequest is set if the first prewrite of "z" gets no response.
	losesRequest bool
}

func loadRivals() map[string]loadRival {
	lock := func(key string) txnStep {
		return func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.Lock(ctx, keyList(key))) }
	}
	insert := func(_ context.Context, tx *app.Txn) error { return tx.Insert(b("z"), b("new")) }
	blind := func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "n=new") }
	pessimistic := []app.TxnOption{app.Pessimistic()}
	return map[string]loadRival{
		"async commit":               {},
		"async commit, lost request": {losesRequest: true},
		"pessimistic without locks":  {options: pessimistic, steps: []txnStep{getKey("a")}},
		// The store reports the TTL of the flushed lock as 0.
		"pessimistic with a lock": {options: pessimistic, steps: []txnStep{getKey("a"), lock("a")}},
		// The conflict on "n" ends the async commit, whose lock on "a" stays.
		"fallback to two phases": {options: pessimistic, steps: []txnStep{lock("a"), blind, insert}},
		// The primary "y" keeps its pessimistic lock, which has no min_commit_ts.
		"serializable without a validation": {
			options: []app.TxnOption{app.Pessimistic(), app.Serializable(), app.TwoPhaseOnly()},
			steps:   []txnStep{lock("y"), insert},
		},
	}
}

// losePrewriteOf breaks the connection during the next prewrite that begins with key.
func (c *cluster) losePrewriteOf(key string) {
	var remove func()
	remove = c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == key {
			remove()
			x.Fail(ports.CauseConnection)
		}
	})
}

// A commit has prewritten "a", which no reader can bypass, and meets a flushed lock on "z". The program of the
// pipelined transaction then reads "a". The commit must give way.
func TestCommitDoesNotBlockReadersBehindAPipelinedTransaction(t *testing.T) {
	t.Parallel()
	for name, rival := range loadRivals() {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m", "x")
			c.put("a=old")
			loader, _ := c.client("loader", app.WithTxnDefaults(app.Pipelined()))
			fast, _ := c.client("fast", app.FastCommits())
			var load, tx *app.Txn
			ctx, cancel := embed.Context(c.w, time.Minute) // a pipelined transaction ends with its context
			defer cancel()
			c.must(func(context.Context) (err error) {
				if load, err = loader.Begin(ctx); err != nil {
					return err
				}
				return errors.Join(putPairs(load, "n=loaded", "z=loaded"), load.Flush(ctx))
			})
			c.must(func(ctx context.Context) (err error) {
				if tx, err = fast.Begin(ctx, rival.options...); err != nil {
					return err
				}
				for _, step := range rival.steps {
					err = errors.Join(err, step(ctx, tx))
				}
				return errors.Join(err, putPairs(tx, "a=new", "z=new"))
			})
			if rival.losesRequest {
				c.losePrewriteOf("z")
			}
			var failure error
			commit := c.start(func(ctx context.Context) { _, failure = tx.Commit(ctx) })
			prewritten := func() bool { l := c.w.Lock(b("a")); return l != nil && l.Kind == ports.KindPut }
			c.awaitCondition(time.Second, prewritten, "the commit does not prewrite")
			limit, want := time.Second, app.ErrConflict
			if rival.losesRequest { // the commit gives up, and learns its outcome once its locks have expired
				limit, want = 5*time.Second, app.ErrTxnAborted
			}
			read := func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.Get(ctx, b("a"))) }
			require.Less(t, c.must(func(ctx context.Context) error { return loader.View(ctx, read) }), limit)
			c.await(commit)
			require.ErrorIs(t, failure, want)
			require.NoError(t, errorOf(c.commit(load)))
			require.Equal(t, "a=old z=loaded", c.get("a", "z"))
		})
	}
}

// After a lost request, a commit does not take a crashed client's lock for a flushed one because of its long TTL.
func TestCommitWaitsForALongLockThatIsNotFlushed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.plantLocks(leftover{primary: "z", value: "crashed", ttl: 21 * time.Second})
	fast, _ := c.client("fast", app.FastCommits())
	c.losePrewriteOf("z")
	require.NoError(t, errorOf(c.commit(c.begin(fast, "a=new", "z=new"))))
	require.Equal(t, "a=new z=new", c.get("a", "z"))
}

// A flush gives up on a pessimistic lock, whose owner waits for the flushed key "a". That lock call then conflicts with
// the rollback. The pipelined transaction must back off for long enough that the owner's retry finishes.
func TestPipelinedRetryLetsItsRivalFinish(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		loads := 0
		w.Go("load", func(ctx context.Context) error {
			return w.Client("loader").Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				loads++
				if err := errors.Join(putPairs(tx, "a=loaded"), tx.Flush(ctx)); err != nil {
					return err
				}
				time.Sleep(50 * time.Millisecond) // virtual time
				return putPairs(tx, "z=loaded")
			}, app.Pipelined())
		})
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if err := errors.Join(errorOf(tx.Exists(ctx, b("b"))), errorOf(tx.Lock(ctx, keyList("z")))); err != nil {
				return err
			}
			time.Sleep(150 * time.Millisecond) // virtual time
			return errorOf(tx.Lock(ctx, keyList("a")))
		}, app.Pessimistic()))
		require.Equal(w, 1, loads)
	})
}

// A load has flushed "z". A two-phase commit of "n", "o" and "z" waits for it, and a commit of "a" and "o" waits for
// that one. The load's program then reads "a". The last commit must give way, and all three must commit.
func TestCommitDoesNotBlockReadersThroughAThirdTransaction(t *testing.T) {
	t.Parallel()
	for name, options := range map[string][]app.TxnOption{
		"async": nil, "pessimistic": {app.Pessimistic()}, "serializable": {app.Serializable()},
	} {
		runSeed(t, sim.Config{Splits: keyList("m", "x"), TiKV85: true}, 1, func(w *simtest.World, _ *app.Client) {
			db := w.Client("fast", app.FastCommits())
			commitPairs(w, db, "a", "old", "b", "old")
			w.Go("load", func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					w.NoErr(errors.Join(putPairs(tx, "z=loaded"), tx.Flush(ctx)))
					time.Sleep(time.Second) // virtual time, as below
					began := time.Now()
					err := db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.Get(ctx, b("a"))) })
					require.Less(w, time.Since(began), 3*time.Second, name)
					return err
				}, app.Pipelined())
			})
			w.Go("second", func(ctx context.Context) error {
				time.Sleep(100 * time.Millisecond)
				return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					return putPairs(tx, "n=2", "o=2", "z=2")
				}, app.TwoPhaseOnly())
			})
			time.Sleep(200 * time.Millisecond)
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
				return errors.Join(getKey("b")(ctx, tx), lock(ctx, tx, "a"), putPairs(tx, "a=3", "o=3"))
			}, options...))
			w.Wait()
		})
	}
}

// The owner of the lock on "z" extends its TTL once, and then crashes.
func TestWhichCommitsGiveWayToAnExtendedLock(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		options      []app.TxnOption
		pairs        []string
		losesRequest bool
		want         error
	}{
		"async commit": {pairs: []string{"a=new", "z=new"}, want: app.ErrConflict},
		"open outcome": {pairs: []string{"a=new", "z=new"}, losesRequest: true},
		"two phases":   {pairs: []string{"a=new", "z=new"}, options: []app.TxnOption{app.TwoPhaseOnly()}},
		"one region":   {pairs: []string{"y=new", "z=new"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			owner, _ := c.plantLocks(leftover{primary: "z", value: "slow", ttl: 2 * time.Second})
			c.w.After(c.w.Now().Add(time.Second), func() {
				request := &ports.TxnHeartBeatRequest{Primary: b("z"), StartTS: owner, AdviseLockTTL: 4000}
				c.w.Engine().TxnHeartBeat(request, &ports.TxnHeartBeatReply{})
			})
			fast, _ := c.client("fast", app.FastCommits(), app.WithTxnDefaults(test.options...))
			if test.losesRequest {
				c.losePrewriteOf("z")
			}
			require.ErrorIs(t, errorOf(c.commit(c.begin(fast, test.pairs...))), test.want)
		})
	}
}

// Two loads write the same keys in opposite orders, so a retry that comes too soon aborts the other load. The longest
// loads back off for more than the default timeout.
func TestPipelinedLoadsOfTheSameKeysBothFinish(t *testing.T) {
	t.Parallel()
	for seed := range uint64(sized(12, 3)) {
		perKey := []time.Duration{200 * time.Millisecond, 500 * time.Millisecond, time.Second}[seed%3]
		runSeed(t, sim.Config{Splits: keyList("e")}, seed+1, func(w *simtest.World, _ *app.Client) {
			db, runs := w.Client("loader", app.WithDefaultTimeout(5*time.Second)), 0
			for _, keys := range []string{"abcdefgh", "hgfedcba"} {
				w.Go(keys, func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						runs++
						require.LessOrEqual(w, runs, 10)
						for _, key := range keys {
							if err := errors.Join(putPairs(tx, fmt.Sprintf("%c=%s", key, keys)), tx.Flush(ctx)); err != nil {
								return err
							}
							time.Sleep(perKey) // virtual time
						}
						return nil
					}, app.Pipelined())
				})
			}
			w.Wait()
		})
	}
}
