package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// splitsByMode has the region boundaries with which a commit of "a" and "z" uses one-phase commit or async commit.
var splitsByMode = map[app.CommitMode][]string{app.OnePhase: nil, app.AsyncCommit: {"m"}}

// The writes of a one-phase or async commit are visible from its commit_ts on, and not below it. Earlier reads stay
// repeatable, and no heartbeat is sent.
func TestFastCommitsAreSeenFromTheirTimestamp(t *testing.T) {
	t.Parallel()
	for mode, bounds := range splitsByMode {
		t.Run(mode.String(), func(t *testing.T) {
			c := newCluster(t, bounds...)
			db, _ := c.client("fast", app.FastCommits())
			c.put("a=old", "z=old")
			before := c.now()
			require.Equal(t, "a=old z=old", c.getAt(before, "a", "z"))
			commit, err := c.commit(c.begin(db, "a=new", "z=new"))
			require.NoError(t, err)
			require.Equal(t, mode, commit.Mode)
			require.Greater(t, commit.TS, before)
			require.Equal(t, "a=old z=old", c.getAt(before, "a", "z"))
			require.Equal(t, "a=old z=old", c.getAt(commit.TS-1, "a", "z"))
			require.Equal(t, "a=new z=new", c.getAt(commit.TS, "a", "z"))
			require.Zero(t, c.seen.count(ports.VerbTxnHeartBeat))
			c.awaitUnlocked(time.Second)
		})
	}
}

// The transaction that commits first gets the lower commit_ts, regardless of which began first.
func TestFastCommitsAreInOrder(t *testing.T) {
	t.Parallel()
	for mode, bounds := range splitsByMode {
		t.Run(mode.String(), func(t *testing.T) {
			c := newCluster(t, bounds...)
			db, _ := c.client("fast", app.FastCommits())
			late, early := c.begin(db, "a=1", "z=1"), c.begin(db, "b=1", "y=1")
			first, err := c.commit(early)
			require.NoError(t, err)
			second, err := c.commit(late)
			require.NoError(t, err)
			require.Equal(t, []app.CommitMode{mode, mode}, []app.CommitMode{first.Mode, second.Mode})
			require.Less(t, first.TS, second.TS)
		})
	}
}

// An async commit has at most 256 keys and 4 KiB of keys, because a client that resolves its locks must check each key.
func TestAsyncCommitsAreSmall(t *testing.T) {
	t.Parallel()
	many := func(n, size int) []string {
		var pairs []string
		for i := range n {
			pairs = append(pairs, fmt.Sprintf("%c%0*d=v", "az"[i%2], size-1, i))
		}
		return pairs
	}
	for name, tt := range map[string]struct {
		pairs []string
		want  app.CommitMode
	}{
		"256 keys":            {many(256, 8), app.AsyncCommit},
		"257 keys":            {many(257, 8), app.TwoPhase},
		"4 KiB":               {many(4, 1024), app.AsyncCommit},
		"a byte beyond 4 KiB": {append(many(3, 1024), "z"+strings.Repeat("3", 1024)+"=v"), app.TwoPhase},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			db, _ := c.client("fast", app.FastCommits())
			commit, err := c.commit(c.begin(db, tt.pairs...))
			require.NoError(t, err)
			require.Equal(t, tt.want, commit.Mode)
		})
	}
}

// plantAsyncLocks prewrites all keys of an async commit, so the transaction is committed but its keys are still locked.
func (c *cluster) plantAsyncLocks(ttl time.Duration, value, primary string, others ...string) {
	c.t.Helper()
	start := c.now()
	for _, k := range append([]string{primary}, others...) {
		req := &ports.PrewriteRequest{
			Primary: []byte(primary), StartTS: start, TTL: uint64(ttl.Milliseconds()), TxnSize: 1, MinCommitTS: start + 1,
			UseAsyncCommit: true, Mutations: []ports.Mutation{{Key: []byte(k), Value: []byte(value)}},
		}
		if k == primary {
			req.Secondaries = keyList(others...)
		}
		var reply ports.PrewriteReply
		c.w.Engine().Prewrite(req, &reply)
		require.Empty(c.t, reply.Errors)
	}
}

// The client of an async commit has crashed. Once the locks have expired, every reader sees the new values, even before
// the locks are resolved.
func TestExpiredAsyncCommitLocksAreReadThrough(t *testing.T) {
	t.Parallel()
	for name, newest := range map[string]bool{"newest version": true, "snapshot": false} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			c.put("a=old", "z=old")
			c.plantAsyncLocks(time.Second, "new", "a", "z")
			c.w.Run(c.w.Now().Add(2*time.Second), nil)
			require.NoError(t, c.w.Script("busy verb=ResolveLock times=2"))
			ts := c.now()
			if newest {
				ts = ports.MaxTimestamp
			}
			took := c.do(func(ctx context.Context) {
				for _, k := range []string{"z", "a"} {
					v, err := c.db.SnapshotAt(ts).Get(ctx, []byte(k))
					require.NoError(t, err)
					require.Equal(t, "new", string(v))
				}
			})
			require.Less(t, took, 200*time.Millisecond)
			require.NotEmpty(t, c.w.Locks(), "they are still there")
			c.awaitUnlocked(20 * time.Second)
			require.Equal(t, "a=new z=new", c.get("a", "z"))
		})
	}
}

// A writer waits until the locks of an async commit expire, commits them, and then commits at a higher timestamp.
func TestWritesResolveLeftoverAsyncCommitLocks(t *testing.T) {
	t.Parallel()
	for name, options := range map[string][]app.TxnOption{"optimistic": nil, "pessimistic": {app.Pessimistic()}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			c.plantAsyncLocks(3*time.Second, "left", "a", "z")
			took := c.must(func(ctx context.Context) error {
				return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "z=mine") }, options...)
			})
			require.Less(t, took, 5*time.Second)
			require.Equal(t, "a=left z=mine", c.get("a", "z"))
			require.Len(t, c.w.Versions([]byte("z")), 2, "what was left is committed, too")
		})
	}
}

// Pessimistic transactions also use one-phase and async commit. Their commit_ts is above the for_update_ts of their
// locks, and they leave no locks.
func TestPessimisticTransactionsUseFastCommits(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		locked []string
		insert string
		want   app.CommitMode
	}{
		{"one region", []string{"a", "b"}, "", app.OnePhase},
		{"two regions", []string{"a", "z"}, "", app.AsyncCommit},
		{"an insertion", []string{"a"}, "new", app.AsyncCommit},
		{"an insertion of a locked key", []string{"a", "b"}, "b", app.OnePhase},
	} {
		t.Run(tt.name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, _ *app.Client) {
				db := w.Client("fast", app.FastCommits())
				require.NoError(w, put(ctx, db, "a", "1", "z", "1"))
				var commit app.Commit
				var at app.Locked
				err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
					var keys [][]byte
					for _, k := range tt.locked {
						keys = append(keys, []byte(k))
					}
					if at, err = tx.Lock(ctx, keys, app.ReturnValues()); err != nil {
						return err
					}
					if tt.insert != "" {
						if err := tx.Insert([]byte(tt.insert), []byte("2")); err != nil {
							return err
						}
					}
					return tx.Put([]byte("a"), []byte("2"))
				}, app.Pessimistic(), app.ReportCommit(&commit))
				require.NoError(w, err)
				require.Equal(w, tt.want, commit.Mode, "%v", commit.Mode)
				require.Greater(w, commit.TS, at.TS)
				other := w.Client("other")
				for _, k := range tt.locked {
					require.NoError(w, put(ctx, other, k, "3"))
				}
			})
		})
	}
}

// crashDuringCommit commits keys with a client that stops before any Commit request arrives, and waits until the locks
// expire.
func crashDuringCommit(w *simtest.World, keys [][]byte, opts ...tikvx.TxnOption) tikvx.TxnID {
	dying := w.Client("dying", app.FastCommits())
	w.Script("lose-request verb=Commit client=dying times=100000")
	ctx, cancel := context.WithTimeout(w.Context(), 500*time.Millisecond)
	defer cancel()
	tx, err := dying.Begin(ctx, opts...)
	w.NoErr(err)
	for _, k := range keys {
		w.NoErr(tx.Put(k, b("v")))
	}
	id, err := tx.ID()
	w.NoErr(err)
	_, _ = tx.Commit(ctx) // the outcome of a two-phase commit is unknown
	<-ctx.Done()
	_ = dying.Close(ctx) // Close abandons the cleanup
	time.Sleep(30 * time.Second)
	return id
}

// No call has enough time to check all regions of a crashed client's async commit. The client continues the first
// call's check in the background, so the second call succeeds.
func TestAsyncCommitRecoveryOutlastsShortDeadlines(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 250 {
		keys = append(keys, fmt.Appendf(nil, "k%03d", i))
	}
	key := keys[7]
	type operation = func(context.Context, *tikvx.Client, tikvx.TxnID) error
	view := func(read func(context.Context, *tikvx.Snapshot) error) operation {
		return func(ctx context.Context, db *tikvx.Client, _ tikvx.TxnID) error { return db.View(ctx, read) }
	}
	put := func(opts ...tikvx.TxnOption) operation {
		return func(ctx context.Context, db *tikvx.Client, _ tikvx.TxnID) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, b("w")) }, opts...)
		}
	}
	for name, call := range map[string]operation{
		"Get": view(func(ctx context.Context, s *tikvx.Snapshot) error {
			_, err := s.Get(ctx, key)
			return err
		}),
		"BatchGet": view(func(ctx context.Context, s *tikvx.Snapshot) error {
			_, err := s.BatchGet(ctx, keys[7:9])
			return err
		}),
		"Scan": view(func(ctx context.Context, s *tikvx.Snapshot) (err error) {
			for _, err = range s.Scan(ctx, tikvx.Prefix(key)) {
			}
			return err
		}),
		"optimistic":  put(),
		"pessimistic": put(tikvx.Pessimistic()),
		"ResolveOutcome": func(ctx context.Context, db *tikvx.Client, id tikvx.TxnID) error {
			_, err := db.ResolveOutcome(ctx, id)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{Splits: keys[1:]}, func(w *simtest.World, db *tikvx.Client) {
				id := crashDuringCommit(w, keys)
				w.Intercept(ports.VerbCheckSecondaryLocks, func(x *sim.Exchange) { x.Delay(10 * time.Millisecond) })
				hurried := func() error {
					ctx, cancel := context.WithTimeout(w.Context(), 20*time.Millisecond)
					defer cancel()
					return call(ctx, db, id)
				}
				require.Error(w, hurried())
				time.Sleep(10 * time.Second)
				require.NoError(w, hurried())
				time.Sleep(time.Second)
				left := 0
				w.Do(func(s *sim.World) { left = len(s.Locks()) })
				require.Zero(w, left)
			})
		})
	}
	t.Run("two phases need no second call", func(t *testing.T) {
		run(t, sim.Config{Splits: keys[1:]}, func(w *simtest.World, db *tikvx.Client) {
			crashDuringCommit(w, keys, tikvx.TwoPhaseOnly())
			ctx, cancel := context.WithTimeout(w.Context(), 20*time.Millisecond)
			defer cancel()
			err := db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
				_, err := s.Get(ctx, key)
				return err
			})
			require.ErrorIs(w, err, tikvx.ErrNotFound)
		})
	})
}

// stallPrewrites simulates a hung connection of the client "writer". Each prewrite fails after a second. The first
// prewrite reaches its store after delay, right after a compaction. Later prewrites never arrive.
func stallPrewrites(w *sim.World, delay time.Duration) {
	sent := 0
	intercept(w, "writer", ports.VerbPrewrite, func(x *sim.Exchange) {
		if sent++; sent == 1 {
			w.After(w.Now().Add(delay), func() {
				w.Compact()
				x.Release()
			})
		}
		holdFor(w, x, time.Second, func() { x.Fail(ports.CauseHung) })
	})
}

// A one-phase commit's prewrite is delayed, and the transaction is reported as aborted. GC then removes the rollback
// record, and the prewrite arrives. The prewrite must not take effect.
func TestLateOnePhaseCommitAfterGCHasNoEffect(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name       string
		life, late time.Duration
		timeout    time.Duration
		collect    time.Duration
	}{
		{"life of 15 s", 15 * time.Second, 50 * time.Second, 5 * time.Second, 0},
		{"life of 30 s", 30 * time.Second, 65 * time.Second, 10 * time.Second, 0},
		{"life of a minute", time.Minute, 85 * time.Second, 25 * time.Second, 0},
		{"Admin.GC that keeps a second", 0, 115 * time.Second, 59 * time.Second, time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Chooser: sim.Boring{}, GCLife: c.life})
			require.NoError(t, err)
			defer w.Close()
			stallPrewrites(w, c.late)
			writer, _, err := embed.Tasks(w, "writer", 1, app.FastCommits())
			require.NoError(t, err)
			other, _, err := embed.Tasks(w, "other", 1)
			require.NoError(t, err)
			done, aborted := false, false
			w.Go("writer", func(task *sim.Task) {
				task.Sleep(5 * c.life)
				begin := w.Now()
				ctx, cancel := embed.Context(w, c.timeout)
				defer cancel()
				tx, err := writer.Begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.Put([]byte("k"), []byte("v")))
				id, err := tx.ID()
				require.NoError(t, err)
				if c.collect > 0 {
					w.Go("collector", func(task *sim.Task) {
						task.Sleep(4 * time.Second)
						ctx, cancel := embed.Context(w, time.Hour)
						defer cancel()
						_, err := other.AbortTxn(ctx, id)
						aborted = app.OutcomeOf(err) == app.Aborted
						report, err := other.Admin().GC(ctx, c.collect)
						require.NoError(t, err)
						t.Logf("collected up to %v after %v", report.SafePoint > tx.StartTS(), w.Now().Sub(begin))
						w.Compact()
					})
				}
				_, commitErr := tx.Commit(ctx)
				later, cancel := embed.Context(w, time.Minute)
				defer cancel()
				_, err = other.ResolveOutcome(later, id)
				t.Logf("after %v the commit is %v, and %v when it is asked for",
					w.Now().Sub(begin), app.OutcomeOf(commitErr), app.OutcomeOf(err))
				task.Sleep(5 * time.Minute)
				_, read := other.SnapshotAt(ports.MaxTimestamp).Get(context.Background(), []byte("k"))
				if (aborted || app.OutcomeOf(err) == app.Aborted) && !errors.Is(read, app.ErrNotFound) {
					t.Errorf("the transaction was aborted for ever, and its key is there: %v", read)
				}
				done = true
			})
			require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
		})
	}
}

// lateRequests holds back selected requests, and reports them to the client as lost.
type lateRequests struct {
	// next is true for the command types whose next request is held.
	next map[ports.Verb]bool
	held []*sim.Exchange
}

func (l *lateRequests) intercept(x *sim.Exchange) {
	if verb := x.Request.Verb(); l.next[verb] {
		delete(l.next, verb)
		l.held = append(l.held, x)
		x.Fail(ports.CauseConnection)
	}
}

// A key is locked at a version newer than start_ts, and the store loses the lock. A one-phase prewrite is delayed, and
// the store rejects its retry. Then a delayed lock request arrives, followed by the delayed prewrite. The transaction
// was reported as aborted, so it must not commit.
func TestLateLockAndPrewriteCannotCommitAnAbortedTxn(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"first lock", "renewed lock"} {
		t.Run(lost, func(t *testing.T) {
			w, err := sim.New(sim.Config{})
			require.NoError(t, err)
			defer w.Close()
			late := &lateRequests{next: map[ports.Verb]bool{}}
			w.Intercept(ports.VerbNone, late.intercept)
			db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
			require.NoError(t, err)
			key := []byte("k")
			task := w.Go("test", func(task *sim.Task) {
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				tx, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(t, err)
				loseLock := func() {
					w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
						Keys: [][]byte{key}, StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
					}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
				}
				require.NoError(t, put(ctx, db, "k", "old"))
				_, err = tx.Get(ctx, key) // makes the first lock request use a new for_update_ts
				require.ErrorIs(t, err, app.ErrNotFound)
				late.next[ports.VerbPessimisticLock] = lost == "first lock"
				_, err = tx.GetForUpdate(ctx, key)
				require.NoError(t, err)
				if lost == "renewed lock" {
					late.next[ports.VerbPessimisticLock] = true
					loseLock()
					task.Sleep(2500 * time.Millisecond)
				}
				loseLock()
				require.NoError(t, tx.Put(key, []byte("new")))
				late.next[ports.VerbPrewrite] = true
				require.NoError(t, w.Script("lose-request verb=BatchRollback"))
				_, err = tx.Commit(ctx)
				require.Equal(t, app.Aborted, app.OutcomeOf(err), "%v", err)
				require.Len(t, late.held, 2)
				for _, x := range late.held {
					x.Release()
					task.Sleep(50 * time.Millisecond)
				}
				value, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, key)
				require.NoError(t, err)
				require.Equal(t, "old", string(value))
			})
			require.True(t, w.Run(w.Now().Add(time.Hour), task.Done))
		})
	}
}

func TestCommitsHaveTwoPhasesWhileTheSafePointIsYoung(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{GCLife: time.Minute}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		mode := func() app.CommitMode {
			var commit app.Commit
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
				app.ReportCommit(&commit)))
			return commit.Mode
		}
		task.Sleep(3 * time.Minute)
		mode() // fetches the safe point
		require.Equal(t, app.TwoPhase, mode())
		w.Heal() // ends GC
		task.Sleep(10 * time.Minute)
		mode()
		require.Equal(t, app.OnePhase, mode())
	}, app.FastCommits())
}
