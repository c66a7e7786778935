package scenarios_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestCommitModeDependsOnSizeAndOptions(t *testing.T) {
	t.Parallel()
	large := bytes.Repeat([]byte{1}, 20<<10)
	fast := []app.ClientOption{app.FastCommits()}
	for _, tt := range []struct {
		name   string
		client []app.ClientOption
		txn    []app.TxnOption
		keys   int
		first  string
		value  []byte
		want   app.CommitMode
	}{
		{"one region", fast, nil, 3, "a", []byte("v"), app.OnePhase},
		{"two regions", fast, nil, 3, "l", []byte("v"), app.AsyncCommit},
		{"large", fast, nil, 2, "a", large, app.AsyncCommit},
		{"many keys", fast, nil, 1000, "a", large[:100], app.TwoPhase},
		{"nothing", fast, nil, 0, "a", nil, app.NothingToCommit},
		{"causal", fast, []app.TxnOption{app.CausalConsistency()}, 2, "a", []byte("v"), app.OnePhase},
		{"two phases only", fast, []app.TxnOption{app.TwoPhaseOnly()}, 1, "a", []byte("v"), app.TwoPhase},
		{"without the option", nil, nil, 1, "a", []byte("v"), app.TwoPhase},
		{
			"defaults of the client", append(fast, app.WithTxnDefaults(app.TwoPhaseOnly())), nil, 1, "a", []byte("v"),
			app.TwoPhase,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db, _, err := embed.Open(sim.Config{Splits: [][]byte{[]byte("m")}}, tt.client...)
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(context.Background())) }()
			var commit app.Commit
			before, err := db.Timestamp(t.Context())
			require.NoError(t, err)
			err = db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
				for i := range tt.keys {
					if err := tx.Put(fmt.Appendf(nil, "%c%d", tt.first[0]+byte(i%3), i), tt.value); err != nil {
						return err
					}
				}
				return nil
			}, append(tt.txn, app.ReportCommit(&commit))...)
			require.NoError(t, err)
			require.Equal(t, tt.want, commit.Mode, "%v", commit.Mode)
			if tt.keys == 0 {
				require.Zero(t, commit.TS)
				return
			}
			require.Greater(t, commit.TS, before)
			s, err := db.Snapshot(t.Context())
			require.NoError(t, err)
			require.GreaterOrEqual(t, s.TS(), commit.TS, "a snapshot that begins later shows it")
			n := 0
			for _, err := range s.Scan(t.Context()) {
				require.NoError(t, err)
				n++
			}
			require.Equal(t, tt.keys, n)
		})
	}
}

// A write conflict on one key, in any region, leaves all keys unchanged. The locks in other regions are rolled back
// immediately, so they delay neither readers nor the next writer.
func TestConflictChangesNothing(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"a", "b", "c"} {
		t.Run(key, func(t *testing.T) {
			c := newCluster(t, "b", "c")
			c.put("a=0", "b=0", "c=0")
			tx := c.begin(c.db, "a=mine", "b=mine", "c=mine")
			c.put(key + "=other")
			_, err := c.commit(tx)
			require.ErrorIs(t, err, app.ErrConflict)
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			c.awaitUnlocked(500 * time.Millisecond)

			want := strings.Replace("a=0 b=0 c=0", key+"=0", key+"=other", 1)
			took := time.Duration(0)
			for range 10 {
				took += c.do(func(ctx context.Context) {
					_, err := c.db.SnapshotAt(tx.StartTS()).BatchGet(ctx, keyList("a", "b", "c"))
					require.NoError(t, err)
				})
			}
			require.Less(t, took, 200*time.Millisecond)
			require.Equal(t, want, c.get("a", "b", "c"))
			c.put("a=next", "b=next", "c=next")
			require.Equal(t, "a=next b=next c=next", c.get("a", "b", "c"))
		})
	}
}

// Cancelling the context right after Commit returns does not stop the commit of the secondaries.
func TestSecondariesAreCommittedAfterCancellation(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b", "c")
	tx := c.begin(c.db, "a=1", "b=2", "c=3")
	var err error
	var left int
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, taskTimeout)
		_, err = tx.Commit(ctx)
		left = len(c.w.Locks())
		cancel()
	})
	require.NoError(t, err)
	require.Equal(t, 2, left, "the secondaries are committed after Commit returns")
	c.awaitUnlocked(2 * time.Second)
	for _, k := range []string{"a", "b", "c"} {
		require.Len(t, c.w.Versions([]byte(k)), 1)
	}
}

// A lock's txn_size is the number of its transaction's keys in that region, regardless of batching.
func TestLocksCountTheKeysOfTheirRegion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b")
	var pairs []string
	for i := range 50 {
		pairs = append(pairs, fmt.Sprintf("a%02d=1", i))
	}
	for i := range 20 {
		pairs = append(pairs, fmt.Sprintf("b%02d=1", i))
	}
	tx := c.begin(c.db, pairs...)
	task := c.start(func(ctx context.Context) { _, _ = tx.Commit(ctx) })
	c.awaitCondition(time.Second, func() bool { return len(c.w.Locks()) == len(pairs) }, "prewritten")
	for _, l := range c.w.Locks() {
		want := map[byte]uint64{'a': 50, 'b': 20}[l.Key[0]]
		require.Equal(t, want, l.TxnSize, "%s", l.Key)
	}
	c.await(task)
	require.Greater(t, c.seen.count(ports.VerbPrewrite), 2, "in several batches")
}

// A key that was inserted and then deleted must not be the primary. The client dies after the commit, and a reader that
// meets the remaining lock must find the transaction committed.
func TestDeletedInsertIsNotThePrimary(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b", "c")
	require.NoError(t, c.w.Script("lose-request verb=Commit client=writer nth=2 times=1000"))
	db, process := c.client("writer")
	tx := c.begin(db, "b=2", "c=3")
	require.NoError(t, tx.Insert([]byte("a"), []byte("1")))
	require.NoError(t, tx.Delete([]byte("a")))
	c.must(func(ctx context.Context) error {
		_, err := tx.Commit(ctx)
		process.Crash()
		return err
	})
	locks := c.w.Locks()
	require.Len(t, locks, 1)
	require.Equal(t, "c", string(locks[0].Key))
	require.Equal(t, "b", string(locks[0].Primary))
	require.Equal(t, "b=2 c=3", c.get("a", "b", "c"))
}

// One key is inserted and deleted, so the commit only checks that the key is absent. Another key's prewrite is slow.
// The transaction must still send heartbeats.
func TestDeletedInsertIsKeptAlive(t *testing.T) {
	t.Parallel()
	for _, checked := range []string{"a", "b", "z"} {
		t.Run(checked, func(t *testing.T) {
			c := newCluster(t, "c")
			tx := c.begin(c.db, "ab=1", "x=1")
			require.NoError(t, tx.Insert([]byte(checked), []byte("1")))
			require.NoError(t, tx.Delete([]byte(checked)))
			c.w.Hang(c.leader(1))
			c.w.After(c.w.Now().Add(8*time.Second), c.w.Heal)
			_, err := c.commit(tx)
			require.NoError(t, err)
			require.NotZero(t, c.seen.count(ports.VerbTxnHeartBeat))
		})
	}
}

// Two transactions write the same keys concurrently, each in many batches. One commits, and the other gets a conflict.
func TestOppositeWritersDoNotBlockEachOther(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		c := newClusterWith(t, sim.Config{Chooser: sim.NewSeeded(seed, 0)}, "b", "m")
		fill := func(own string) []string {
			pairs := []string{"a=" + own, "z=" + own}
			for i := range 20 {
				pairs = append(pairs, fmt.Sprintf("b/%s/%02d=%040d", own, i, i), fmt.Sprintf("y/%s/%02d=%040d", own, i, i))
			}
			return pairs
		}
		one, two := c.begin(c.db, fill("1")...), c.begin(c.db, fill("2")...)
		errs := make([]error, 2)
		c.await(
			c.start(func(ctx context.Context) { _, errs[0] = one.Commit(ctx) }),
			c.start(func(ctx context.Context) { _, errs[1] = two.Commit(ctx) }),
		)
		winner := slices.Index(errs, nil)
		require.GreaterOrEqual(t, winner, 0, "seed %d: %v", seed, errs)
		require.ErrorIs(t, errs[1-winner], app.ErrConflict, "seed %d", seed)
		require.Equal(t, fmt.Sprintf("a=%d z=%d", winner+1, winner+1), c.get("a", "z"))
	}
}

// The store applies the commit, but its reply is lost. The outcome is unknown, and later reads see all writes.
func TestCommitWithLostReplyIsUnknownButVisible(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "b")
	require.NoError(t, c.w.Script("lose-reply verb=Commit client=writer times=1000"))
	db, process := c.client("writer", app.WithDefaultTimeout(5*time.Second))
	tx := c.begin(db, "a=1", "b=2")
	var err error
	took := c.do(func(context.Context) { _, err = tx.Commit(context.Background()) })
	require.Equal(t, app.Unknown, app.OutcomeOf(err))
	require.LessOrEqual(t, took, 5*time.Second)
	require.NoError(t, func() (err error) {
		c.do(func(ctx context.Context) { err = tx.Rollback(ctx) })
		return err
	}(), "a rollback behind a commit is harmless")
	process.Crash()
	require.Equal(t, "a=1 b=2", c.get("a", "b"))
}

// The transaction has many small pairs or fewer large ones, in several regions and batches.
func TestCommitWritesAllKeysInManyRegions(t *testing.T) {
	t.Parallel()
	for name, shape := range map[string]struct{ pairs, value int }{"small": {100, 3}, "large": {50, 2340}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "b", "e", "m", "t")
			rnd := rand.New(rand.NewPCG(1, 1))
			pairs := map[string]string{}
			for len(pairs) < shape.pairs {
				k := fmt.Sprintf("%c%06d", 'a'+rune(rnd.IntN(26)), rnd.IntN(1e6))
				pairs[k] = k + "=" + strings.Repeat("v", shape.value)
			}
			var list []string
			for _, p := range pairs {
				list = append(list, p)
			}
			slices.Sort(list)
			c.put(list...)
			require.Equal(t, strings.Join(list, " "), c.scan())
		})
	}
}

// txnInterval holds the start_ts and commit_ts of a committed transaction.
type txnInterval struct{ start, commit ports.Timestamp }

// Writers of one key retry until they succeed. The intervals of the committed transactions must not overlap.
func TestWritersOfOneKeyNeverOverlap(t *testing.T) {
	t.Parallel()
	const writers, each = 10, 50
	c := newClusterWith(t, sim.Config{Chooser: sim.NewSeeded(1, 0)})
	var spans []txnInterval
	var wrong error
	increment := func(ctx context.Context) error {
		tx, err := c.db.Begin(ctx)
		if err != nil {
			return err
		}
		v, err := tx.Get(ctx, []byte("n"))
		if err != nil && err != app.ErrNotFound {
			return err
		}
		if err := tx.Put([]byte("n"), append(v, '+')); err != nil {
			return err
		}
		commit, err := tx.Commit(ctx)
		if err == nil {
			spans = append(spans, txnInterval{tx.StartTS(), commit.TS})
		}
		return err
	}
	var tasks []*sim.Task
	for range writers {
		tasks = append(tasks, c.w.Go("writer", func(*sim.Task) {
			for done := 0; done < each; {
				ctx, cancel := embed.Context(c.w, taskTimeout)
				err := increment(ctx)
				cancel()
				switch {
				case err == nil:
					done++
				case !app.Retryable(err):
					wrong = errors.Join(wrong, err)
					return
				}
			}
		}))
	}
	c.awaitCondition(time.Hour, func() bool {
		return !slices.ContainsFunc(tasks, func(t *sim.Task) bool { return !t.Done() })
	}, "writers starve")
	require.NoError(t, wrong)
	require.Len(t, spans, writers*each)
	slices.SortFunc(spans, func(a, b txnInterval) int { return cmp.Compare(a.start, b.start) })
	for i := 1; i < len(spans); i++ {
		require.Greater(t, spans[i].start, spans[i-1].commit)
	}
	require.Len(t, c.w.Versions([]byte("n"))[0].Value, writers*each)
}

func TestConcurrentReadersSeeTheLastCommitBeforeThem(t *testing.T) {
	t.Parallel()
	const readers, writes = 10, 10
	c := newClusterWith(t, sim.Config{Chooser: sim.NewSeeded(1, 0)})
	c.put("k=first")
	type read struct {
		ts    ports.Timestamp
		value string
	}
	var reads []read
	var wrong error
	writing := c.start(func(ctx context.Context) {
		for i := range writes {
			wrong = errors.Join(wrong, update(ctx, c.db, fmt.Sprintf("k=%d", i)))
		}
	})
	tasks := []*sim.Task{writing}
	for range readers {
		tasks = append(tasks, c.start(func(ctx context.Context) {
			for !writing.Done() {
				wrong = errors.Join(wrong, c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
					v, err := s.Get(ctx, []byte("k"))
					reads = append(reads, read{s.TS(), string(v)})
					return err
				}))
			}
		}))
	}
	c.await(tasks...)
	require.NoError(t, wrong)
	require.Greater(t, len(reads), 10*readers)
	versions := c.w.Versions([]byte("k"))
	require.Len(t, versions, writes+1)
	for _, r := range reads {
		i := slices.IndexFunc(versions, func(v sim.Version) bool { return v.CommitTS <= r.ts })
		require.Equal(t, string(versions[i].Value), r.value)
	}
}

// incrementBoth increments two counters in different regions, and counts its attempts in *runs.
func incrementBoth(ctx context.Context, db *app.Client, runs *int) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		*runs++
		for _, k := range []string{"a", "z"} {
			v, err := tx.Get(ctx, []byte(k))
			if err != nil && !errors.Is(err, app.ErrNotFound) {
				return err
			}
			n, _ := strconv.Atoi(string(v))
			if err := tx.Put([]byte(k), []byte(strconv.Itoa(n+1))); err != nil {
				return err
			}
		}
		return nil
	})
}

// A commit's locks can expire while the stores cannot elect a leader. A reader rolls the transaction back just before
// the writer reaches the stores again. The writer then retries, and each increment must count once. The outage starts
// at 40 different points, so some commits keep their locks and some lose them.
func TestCommitRolledBackDuringAnOutageIsAppliedOnce(t *testing.T) {
	t.Parallel()
	repeated, kept := 0, 0
	for step := range 40 {
		w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		writer, process, err := embed.Tasks(w, "writer", 1)
		require.NoError(t, err)
		reader, _, err := embed.Tasks(w, "reader", 2)
		require.NoError(t, err)

		runs, done := 0, false
		w.Go("writer", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			require.NoError(t, incrementBoth(ctx, writer, &runs))
			began := w.Now()
			w.After(began.Add(time.Duration(step)*100*time.Microsecond), func() {
				for id := range ports.StoreID(2) {
					w.Hang(id + 1)
					w.Disconnect(process, id+1, sim.BothWays, 5100*time.Millisecond)
				}
			})
			w.After(began.Add(5*time.Second), func() { w.Resume(1); w.Resume(2) })
			require.NoError(t, incrementBoth(ctx, writer, &runs))
			done = true
		})
		w.Go("reader", func(task *sim.Task) {
			for !done {
				ctx, cancel := embed.Context(w, time.Second)
				if s, err := reader.Snapshot(ctx); err == nil {
					_, _ = s.BatchGet(ctx, [][]byte{[]byte("a"), []byte("z")})
				}
				cancel()
				task.Sleep(time.Millisecond)
			}
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			s, err := reader.Snapshot(ctx)
			require.NoError(t, err)
			pairs, err := s.BatchGet(ctx, [][]byte{[]byte("a"), []byte("z")})
			require.NoError(t, err)
			require.Len(t, pairs, 2)
			for _, p := range pairs {
				require.Equal(t, "2", string(p.Value), "the outage came %v after the commit had begun", step)
			}
			require.NoError(t, reader.Close(ctx))
			require.NoError(t, writer.Close(ctx))
		})
		w.Run(w.Now().Add(2*time.Minute), nil)
		require.True(t, done)
		if runs > 2 {
			repeated++
		} else {
			kept++
		}
		w.Close()
	}
	require.Positive(t, repeated, "no commit lost its locks")
	require.Positive(t, kept, "no commit kept its locks")
}

// Two commits write the same keys, and a prewrite of the older commit is lost. The commits must not wait for each other
// until their deadlines.
func TestLostPrewriteCausesNoDeadlock(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]app.ClientOption{"two-phase": nil, "fast": {app.FastCommits()}} {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("c"), []byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			lost := false
			intercept(w, "older", ports.VerbPrewrite, func(x *sim.Exchange) {
				if !lost && string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == "z" {
					lost = true
					holdFor(w, x, 10*time.Millisecond, func() { x.Fail(ports.CauseConnection) })
				}
			})
			older, _, err := embed.Tasks(w, "older", 1, opts...)
			require.NoError(t, err)
			younger, _, err := embed.Tasks(w, "younger", 2, opts...)
			require.NoError(t, err)
			var took []time.Duration
			commit := func(db *app.Client, delay time.Duration, keys ...string) {
				w.Go("commit", func(task *sim.Task) {
					task.Sleep(delay)
					ctx, cancel := embed.Context(w, time.Minute)
					defer cancel()
					began := w.Now()
					err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						for _, k := range keys {
							if err := tx.Put([]byte(k), []byte("1")); err != nil {
								return err
							}
						}
						return nil
					})
					took = append(took, w.Now().Sub(began))
					t.Logf("%v: %v", w.Now().Sub(began), err)
				})
			}
			commit(older, 0, "a", "c", "z")
			commit(younger, 4*time.Millisecond, "b", "c", "z")
			w.Run(w.Now().Add(time.Hour), func() bool { return len(took) == 2 })
			require.Len(t, took, 2)
			require.Less(t, max(took[0], took[1]), 5*time.Second)
		})
	}
}

// A pessimistic transaction locks two keys in turn, and deadlocks with a commit that prewrites both at once. The commit
// must yield, even if a lost reply means that its transaction may already be committed.
func TestCommitBreaksADeadlockDespiteALostReply(t *testing.T) {
	t.Parallel()
	for _, script := range []string{"", "transfer verb=Prewrite store=2", "crash verb=Prewrite store=2"} {
		w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		require.NoError(t, w.Script(script))
		db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
		require.NoError(t, err)
		left, began := 3, w.Now()
		play := func(name string, after time.Duration, do func(ctx context.Context, task *sim.Task) error) {
			w.Go(name, func(task *sim.Task) {
				task.Sleep(after)
				ctx, cancel := embed.Context(w, time.Minute)
				defer cancel()
				require.NoError(t, do(ctx, task), "%s, %q", name, script)
				left--
			})
		}
		play("pessimistic", 0, func(ctx context.Context, task *sim.Task) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				for _, k := range []string{"z", "a"} {
					if _, err := tx.GetForUpdate(ctx, []byte(k)); err != nil && !errors.Is(err, app.ErrNotFound) {
						return err
					}
					task.Sleep(50 * time.Millisecond)
				}
				return tx.Put([]byte("z"), []byte("p"))
			}, app.Pessimistic())
		})
		play("commit at once", 10*time.Millisecond, func(ctx context.Context, _ *sim.Task) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return cmp.Or(tx.Put([]byte("a"), []byte("o")), tx.Put([]byte("z"), []byte("o")))
			})
		})
		play("reader", time.Second, func(ctx context.Context, _ *sim.Task) error {
			s, err := db.Snapshot(ctx)
			if err == nil {
				_, err = s.Get(ctx, []byte("a"))
			}
			if errors.Is(err, app.ErrNotFound) {
				return nil
			}
			return err
		})
		w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 })
		require.Zero(t, left)
		require.Less(t, w.Now().Sub(began), 15*time.Second, script)
		w.Close()
	}
}
