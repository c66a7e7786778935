package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const farRoundTrip = 30 * time.Millisecond

// besideReaders runs write with a client that is farRoundTrip away, and with a deadline of limit. Meanwhile a nearby
// client reads the key a 100 times a second. No read may take half a second, and no lock may stay.
func besideReaders(t *testing.T, limit time.Duration, write func(context.Context, *simtest.World, *app.Client)) {
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, near *app.Client) {
		w.NoErr(put(ctx, near, "a", "old"))
		far := w.Client("far", app.FastCommits())
		w.Do(func(s *sim.World) { s.DelayPD("far", farRoundTrip) })
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			if x.Client == "far" {
				x.OnReply(func(ports.Reply) { x.Delay(farRoundTrip / 2) })
				x.Delay(farRoundTrip / 2)
			}
		})
		limited, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		slowest := time.Duration(0)
		w.Go("reader", func(context.Context) error {
			for ; limited.Err() == nil; time.Sleep(10 * time.Millisecond) {
				began := time.Now()
				newestValue(w, near, "a")
				slowest = max(slowest, time.Since(began))
			}
			return nil
		})
		began := time.Now()
		write(limited, w, far)
		took := time.Since(began)
		cancel()
		w.Wait()
		t.Logf("the writer took %v, and the slowest read %v", took, slowest)
		require.Less(w, slowest, 500*time.Millisecond)
		time.Sleep(time.Second)
		require.Zero(w, storedLocks(w))
	})
}

// putMany writes a, and too many other keys of two regions for a fast commit.
func putMany(_ context.Context, tx *app.Txn) error {
	pairs := []string{"a=new"}
	for i := range 300 {
		pairs = append(pairs, fmt.Sprintf("%c%03d=new", "bz"[i%2], i))
	}
	return putPairs(tx, pairs...)
}

func lockAndPutMany(ctx context.Context, tx *app.Txn) error {
	if _, err := tx.GetForUpdate(ctx, b("a")); err != nil {
		return err
	}
	return putMany(ctx, tx)
}

func TestUpdateRetriesAStarvedCommitOnce(t *testing.T) {
	t.Parallel()
	inStatement := func(ctx context.Context, tx *app.Txn) error {
		return tx.Statement(ctx, func(ctx context.Context) error { return lockAndPutMany(ctx, tx) })
	}
	putOne := func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=new") }
	// The store has served a later read than this bound, so it turns a fast commit into a two-phase commit.
	tightBound := app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) { return at, nil })
	for name, c := range map[string]struct {
		write func(context.Context, *app.Txn) error
		opts  []app.TxnOption
	}{
		"optimistic":          {putMany, nil},
		"pessimistic":         {lockAndPutMany, []app.TxnOption{app.Pessimistic()}},
		"statement":           {inStatement, []app.TxnOption{app.Pessimistic()}},
		"nothing to validate": {lockAndPutMany, []app.TxnOption{app.Pessimistic(), app.Serializable()}},
		"pipelined, no flush": {putMany, []app.TxnOption{app.Pipelined()}},
		"fallback":            {putOne, []app.TxnOption{tightBound}},
	} {
		t.Run(name, func(t *testing.T) {
			besideReaders(t, 2*time.Second, func(ctx context.Context, w *simtest.World, far *app.Client) {
				runs := 0
				w.NoErr(far.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					runs++
					return c.write(ctx, tx)
				}, c.opts...))
				require.Equal(w, 2, runs)
			})
		})
	}
}

func TestReadersCannotPushACommitThatBlocksThem(t *testing.T) {
	t.Parallel()
	block, pessimistic := app.BlockReaders(), app.Pessimistic()
	for name, c := range map[string]struct {
		begin, late []app.TxnOption
		losesLock   bool
	}{
		"optimistic":             {begin: []app.TxnOption{block}},
		"pessimistic":            {begin: []app.TxnOption{block, pessimistic}},
		"configured":             {late: []app.TxnOption{block}},
		"configured pessimistic": {late: []app.TxnOption{pessimistic, block}},
		"locked by a heartbeat":  {begin: []app.TxnOption{block, pessimistic}, losesLock: true},
	} {
		t.Run(name, func(t *testing.T) {
			besideReaders(t, 5*time.Second, func(ctx context.Context, w *simtest.World, far *app.Client) {
				tx, err := far.Begin(ctx, c.begin...)
				w.NoErr(err)
				w.NoErr(tx.Configure(c.late...))
				w.NoErr(lockAndPutMany(ctx, tx))
				if c.losesLock {
					loseLocks(w)
					time.Sleep(3 * time.Second)
					require.Equal(w, 1, storedLocks(w))
				}
				requests := 0
				onPrimaryCommit(w, func(*sim.Exchange) { requests++ })
				w.NoErr(errorOf(tx.Commit(ctx)))
				require.Equal(w, 1, requests)
			})
		})
	}
}

// onPrimaryCommit calls f for each request that commits a primary.
func onPrimaryCommit(w *simtest.World, f func(*sim.Exchange)) {
	w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
		if x.Request.(*ports.CommitRequest).IsPrimary {
			f(x)
		}
	})
}

// The deadlines cover one round of a timestamp request and a commit request.
func TestStarvedCommitAbortsBeforeItsDeadline(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}, {app.Pipelined(), app.BufferSize(1024)}} {
		pipelined := len(opts) == 2
		for extra := time.Duration(0); extra < 2*farRoundTrip; extra += 2 * farRoundTrip / 3 {
			besideReaders(t, time.Second+extra, func(ctx context.Context, w *simtest.World, far *app.Client) {
				tx, err := far.Begin(ctx, opts...)
				w.NoErr(err)
				w.NoErr(putMany(ctx, tx))
				_, err = tx.Commit(ctx)
				deadline, _ := ctx.Deadline()
				require.Positive(w, time.Until(deadline))
				require.Less(w, time.Until(deadline), 5*farRoundTrip)
				require.Equal(w, app.Aborted, app.OutcomeOf(err))
				require.ErrorIs(w, err, app.ErrUnavailable)
				require.ErrorIs(w, err, context.DeadlineExceeded)
				require.ErrorContains(w, err, "readers of its keys pushed the commit timestamp")
				if pipelined {
					require.NotContains(w, err.Error(), "BlockReaders")
				} else {
					require.ErrorContains(w, err, "see BlockReaders")
				}
			})
		}
	}
}

// Each round takes 100 ms, and the first one counts as part of the run.
func TestUpdateRestartsOnlyIfThatIsWorthIt(t *testing.T) {
	t.Parallel()
	const round = 100 * time.Millisecond
	for name, c := range map[string]struct {
		work, limit  time.Duration
		pushes, runs int
	}{
		"three pushes":           {0, time.Minute, 3, 1},
		"four pushes":            {0, time.Minute, 4, 2},
		"cheaper than the run":   {time.Second, time.Minute, 10, 1},
		"as costly as the run":   {time.Second, time.Minute, 13, 2},
		"no time for a next run": {time.Second, 2500 * time.Millisecond, 10, 1},
		"no time to wait longer": {time.Second, 3 * time.Second, 13, 2},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
				ctx, cancel := context.WithTimeout(w.Context(), c.limit)
				defer cancel()
				w.NoErr(put(ctx, db, "a", "old"))
				reader, sent := w.Client("reader"), make(chan struct{}, c.pushes+1)
				onPrimaryCommit(w, func(x *sim.Exchange) {
					x.Delay(round)
					sent <- struct{}{}
				})
				w.Go("reader", func(context.Context) error {
					for range c.pushes {
						select {
						case <-sent:
							newestValue(w, reader, "a")
						case <-ctx.Done():
						}
					}
					return nil
				})
				runs := 0
				w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					runs++
					time.Sleep(c.work)
					return putPairs(tx, "a=new")
				}))
				require.Equal(w, c.runs, runs)
				cancel()
				w.Wait()
			})
		})
	}
}

func TestBlockedReadersWaitUntilTheLocksOfADeadWriterExpire(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		w.NoErr(put(w.Context(), db, "a", "old"))
		w.Script("lose-request client=dead verb=Commit times=1000000")
		began := time.Now()
		ctx, cancel := context.WithTimeout(w.Context(), 100*time.Millisecond)
		defer cancel()
		dead := w.Client("dead", app.WithTxnDefaults(app.BlockReaders()))
		require.Equal(w, app.Unknown, app.OutcomeOf(put(ctx, dead, "a", "new")))
		require.Equal(w, "old", newestValue(w, db, "a"))
		require.InDelta(w, 3, time.Since(began).Seconds(), 0.5)
	})
}

// The timestamp that a fast commit fetches first orders it after all earlier commits.
func TestFastCommitThatBlocksReadersKeepsItsLowerBound(t *testing.T) {
	t.Parallel()
	for mode, pairs := range map[app.CommitMode][]string{app.OnePhase: {"a=1"}, app.AsyncCommit: {"a=1", "z=1"}} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx, err := w.Client("fast", app.FastCommits()).Begin(ctx, app.BlockReaders())
			w.NoErr(err)
			w.NoErr(putPairs(tx, pairs...))
			time.Sleep(time.Second)
			earlier := freshTS(w, db)
			commit, err := tx.Commit(ctx)
			w.NoErr(err)
			require.Equal(w, mode, commit.Mode)
			require.Greater(w, commit.TS, earlier)
		})
	}
}

func TestPessimisticTransactionCannotAddBlockReaders(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		tx := beginLocking(w, db, "a")
		require.ErrorIs(w, tx.Configure(app.BlockReaders()), app.ErrMisuse)
		w.NoErr(tx.Rollback(w.Context()))
	})
}

// A pessimistic transaction has written two keys without locks, and a rival holds one of them. While the commit waits
// for the rival, it has no lock on the other key that blocks readers.
func TestBlindWriterBlocksNoReaderWhileItWaits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=old")
	var rival *app.Txn
	c.must(func(ctx context.Context) (err error) {
		rival, err = beginAndLock(ctx, c.db, "z")
		return err
	})
	writer, _ := c.client("writer")
	var err error
	commit := c.start(func(ctx context.Context) {
		err = writer.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			return putPairs(tx, "a=new", "z=new")
		}, app.Pessimistic(), app.BlockReaders())
	})
	c.w.Run(c.w.Now().Add(300*time.Millisecond), commit.Done)
	require.Less(t, c.must(func(ctx context.Context) error { return errorOf(rival.Get(ctx, b("a"))) }), time.Second/10)
	c.must(rival.Rollback)
	c.await(commit)
	require.NoError(t, err)
}
