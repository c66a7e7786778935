package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The first run locks "a", makes the case's call, and fails on "x".
func TestRetryRepeatsAPrefixOfTheLockCalls(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		option     tikvx.LockOption
		keys, want []string
	}{
		"NoWait":           {tikvx.NoWait(), []string{"b"}, []string{"a", "b", "x"}},
		"WaitUpTo":         {tikvx.WaitUpTo(time.Second), []string{"a", "b"}, []string{"a", "b", "x"}},
		"Shared":           {tikvx.Shared(), []string{"b"}, []string{"a", "b", "x"}},
		"a key is absent":  {tikvx.OnlyIfExists(), []string{"b", "c"}, []string{"a", "b", "x"}},
		"all keys exist":   {tikvx.OnlyIfExists(), []string{"b"}, []string{"a", "b", "x"}},
		"NoWait, held key": {tikvx.NoWait(), []string{"a"}, []string{"a", "x"}},
		"NoWait, busy key": {tikvx.NoWait(), []string{"busy"}, []string{"a", "x"}},
		"NoWait, one busy": {tikvx.NoWait(), []string{"a", "b", "busy"}, []string{"a", "x"}},
		"WaitUpTo, busy":   {tikvx.WaitUpTo(time.Second), []string{"busy"}, []string{"a"}},
		"Shared, held key": {tikvx.Shared(), []string{"a"}, []string{"a", "x"}},
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "b", "exists")
			defer beginLocking(w, db, "busy").Rollback(w.Context())
			runs := 0
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
				runs++
				if runs > 1 {
					require.Equal(w, c.want, keysLockedBy(w, tx), name)
					return nil
				}
				w.NoErr(lock(ctx, tx, "a"))
				_, err := tx.Lock(ctx, keyList(c.keys...), c.option)
				require.Equal(w, slices.Contains(c.keys, "busy"), err != nil, "%s: %v", name, err)
				return failOnChange(ctx, w, db, tx, "x")
			}, tikvx.Serializable(), tikvx.Pessimistic()))
		})
	}
}

// All callers read a total, lock a parent, and then lock and raise the total. Four in five share the parent. A retry
// that locked the total first would cause deadlocks, which TiKV 8.5 does not detect.
func TestRetriesKeepTheOrderOfSharedAndExclusiveLocks(t *testing.T) {
	t.Parallel()
	callers := sized(30, 20)
	runSeed(t, sim.Config{Splits: keyList("parent", "total"), TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "parent", "row", "total", "|")
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(2 * time.Millisecond) })
		for i := range callers {
			mode := tikvx.Shared()
			if i%5 == 4 {
				mode = nil
			}
			w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					if err := errors.Join(getKey("total")(ctx, tx), putPairs(tx, fmt.Sprint("child/", i, "=row")),
						errorOf(tx.GetForUpdate(ctx, b("parent"), mode))); err != nil {
						return err
					}
					return appendTo(ctx, tx, b("total"), 0)
				}, tikvx.Serializable(), tikvx.Pessimistic())
			})
		}
		w.Wait()
		require.Len(w, newestValue(w, db, "total"), 1+callers)
	})
}

// Each caller makes a lock call for a key of its own, and then raises a total. One retry must suffice.
func TestRetryLocksAHotKeyThatFollowsAnOptionalLock(t *testing.T) {
	t.Parallel()
	for _, option := range []tikvx.LockOption{tikvx.NoWait(), tikvx.WaitUpTo(time.Second), tikvx.OnlyIfExists()} {
		runSeed(t, sim.Config{Splits: keyList("total"), TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "total", "|")
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(2 * time.Millisecond) })
			for i := range 10 {
				w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
					runs := 0
					return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						runs++
						require.LessOrEqual(w, runs, 2)
						return errors.Join(getKey("total")(ctx, tx), errorOf(tx.Lock(ctx, keyList(fmt.Sprint(i)), option)),
							appendTo(ctx, tx, b("total"), 20*time.Millisecond))
					}, tikvx.Serializable(), tikvx.Pessimistic())
				})
			}
			w.Wait()
		})
	}
}

// Each caller skips a job that another transaction has locked, and then raises a total. One retry must suffice.
func TestRetryLocksAHotKeyThatFollowsAFailedNoWait(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "total", "|")
		holder := beginLocking(w, w.Client("holder"), "job")
		for i := range 32 {
			w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
				runs := 0
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					runs++
					require.LessOrEqual(w, runs, 2)
					w.NoErr(getKey("total")(ctx, tx))
					require.ErrorIs(w, errorOf(tx.GetForUpdate(ctx, b("job"), tikvx.NoWait())), tikvx.ErrLocked)
					return appendTo(ctx, tx, b("total"), 5*time.Millisecond)
				}, tikvx.Serializable(), tikvx.Pessimistic())
			})
		}
		w.Wait()
		w.NoErr(holder.Rollback(w.Context()))
	})
}

// Each caller adds a child, shares the parent, and raises a total. Another transaction shares the parent throughout.
func TestRetryLocksAHotKeyThatFollowsASharedLock(t *testing.T) {
	t.Parallel()
	const callers = 40
	runSeed(t, sim.Config{Splits: keyList("parent", "total"), TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "parent", "row", "total", "|")
		holder := beginLocking(w, db, "primary")
		w.NoErr(share("parent")(w.Context(), holder))
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(2 * time.Millisecond) })
		for i := range callers {
			w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				runs := 0
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					runs++
					require.LessOrEqual(w, runs, 2)
					return errors.Join(getKey("total")(ctx, tx), putPairs(tx, fmt.Sprint("child/", i, "=row")),
						share("parent")(ctx, tx), appendTo(ctx, tx, b("total"), 20*time.Millisecond))
				}, tikvx.Serializable(), tikvx.Pessimistic())
			})
		}
		w.Wait()
		require.Len(w, newestValue(w, db, "total"), 1+callers)
		w.NoErr(holder.Rollback(w.Context()))
	})
}

// The total decides whether a caller shares the parent, so many retries begin with the wrong kind of lock.
func TestRetriesFinishIfTheirLockModeDependsOnARead(t *testing.T) {
	t.Parallel()
	const callers = 20
	runSeed(t, sim.Config{Splits: keyList("parent", "total"), TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "parent", "row", "total", "|")
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(2 * time.Millisecond) })
		began := time.Now()
		for i := range callers {
			w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					total, err := tx.Get(ctx, b("total"))
					mode := tikvx.Shared()
					if len(total)%3 == 0 {
						mode = nil
					}
					if err := errors.Join(err, putPairs(tx, fmt.Sprint("child/", i, "=row")),
						errorOf(tx.GetForUpdate(ctx, b("parent"), mode))); err != nil {
						return err
					}
					return appendTo(ctx, tx, b("total"), 0)
				}, tikvx.Serializable(), tikvx.Pessimistic())
			})
		}
		w.Wait()
		require.Less(w, time.Since(began), 5*time.Second)
		require.Len(w, newestValue(w, db, "total"), 1+callers)
	})
}

func share(key string) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		return errorOf(tx.Lock(ctx, keyList(key), tikvx.Shared()))
	}
}

// The first run writes "a", shares "p", and fails on "x". The later runs take the case's steps instead.
func TestRetryChangesItsUseOfASharedKey(t *testing.T) {
	t.Parallel()
	put := func(_ context.Context, tx *tikvx.Txn) error { return putPairs(tx, "p=new") }
	rewrite := func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(putPairs(tx, "p=old"), tx.Mark(b("p"), app.Unchanged, 0))
	}
	update := func(ctx context.Context, tx *tikvx.Txn) error { return appendTo(ctx, tx, b("p"), 0) }
	statement := func(ctx context.Context, tx *tikvx.Txn) error {
		return tx.Statement(ctx, func(ctx context.Context) error { return update(ctx, tx) })
	}
	for name, c := range map[string]struct {
		steps []txnStep
		runs  int
		want  string
	}{
		"unused":              {nil, 2, "old"},
		"read and shared":     {[]txnStep{getKey("p"), share("p")}, 2, "old"},
		"unchanged":           {[]txnStep{rewrite}, 2, "old"},
		"written":             {[]txnStep{put}, 3, "new"},
		"written and shared":  {[]txnStep{put, share("p")}, 3, "new"},
		"locked":              {[]txnStep{update}, 3, "old|"},
		"locked by statement": {[]txnStep{statement}, 3, "old|"},
	} {
		run(t, sim.Config{Splits: keyList("p"), TiKV85: true}, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "p", "old")
			runs := 0
			require.NoError(w, db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) (err error) {
				runs++
				switch runs {
				case 1:
					return errors.Join(putPairs(tx, "a=child"), share("p")(ctx, tx), failOnChange(ctx, w, db, tx, "x"))
				case 2:
					require.Equal(w, []string{"a", "p", "x"}, keysLockedBy(w, tx), name)
				}
				for _, step := range c.steps {
					err = errors.Join(err, step(ctx, tx))
				}
				return err
			}, tikvx.Serializable(), tikvx.Pessimistic()), name)
			require.Equal(w, c.runs, runs, name)
			require.Equal(w, c.want, newestValue(w, db, "p"), name)
		})
	}
}

// The function falls back to an exclusive lock, because the store would panic at a shared one.
func TestRetryDoesNotRepeatAnUnsupportedSharedLock(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{TiKV85: true, Stores: 1}, func(w *simtest.World, _ *tikvx.Client) {
		w.Do(func(world *sim.World) { world.SetStoreVersion(1, "8.5.5") })
		db, runs := w.Client("late"), 0
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			runs++
			if runs > 1 {
				require.Equal(w, []string{"a", "p", "x"}, keysLockedBy(w, tx))
				return nil
			}
			w.NoErr(lock(ctx, tx, "a"))
			require.ErrorIs(w, share("p")(ctx, tx), tikvx.ErrUnsupported)
			return errors.Join(lock(ctx, tx, "p"), failOnChange(ctx, w, db, tx, "x"))
		}, tikvx.Serializable(), tikvx.Pessimistic()))
	})
}

// The first run gets "a" with NoWait. A rival holds that key when the retry begins.
func TestRetryDoesNotWaitWhereTheFunctionDidNot(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		rival, runs, began := beginLocking(w, w.Client("rival"), "primary"), 0, time.Now()
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			if runs++; runs > 1 {
				require.Empty(w, keysLockedBy(w, tx))
				return nil
			}
			w.NoErr(errorOf(tx.Lock(ctx, keyList("a"), tikvx.NoWait())))
			w.Go("rival", func(ctx context.Context) error { return lock(ctx, rival, "a") })
			time.Sleep(50 * time.Millisecond) // virtual time
			return failOnChange(ctx, w, db, tx, "x")
		}, tikvx.Serializable(), tikvx.Pessimistic()))
		require.Less(w, time.Since(began), 500*time.Millisecond)
		w.Wait()
		w.NoErr(rival.Rollback(w.Context()))
	})
}

// appendTo locks a key, works for some virtual time, and appends a byte to the key's value.
func appendTo(ctx context.Context, tx *tikvx.Txn, key []byte, work time.Duration) error {
	value, err := tx.GetForUpdate(ctx, key)
	if err != nil {
		return err
	}
	time.Sleep(work)
	return tx.Put(key, append(value, '|'))
}

// A writer appends to the current segment. Meanwhile an archiver makes another segment current, and then keeps the old
// one locked. The writer's retry waits for it at the store, or in the client's queue.
func TestRetryDoesNotWaitForAKeyThatItNoLongerNeeds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		timeout time.Duration
		queued  int
	}{"long timeout": {time.Hour, 0}, "short timeout": {600 * time.Millisecond, 0}, "in a queue": {time.Hour, 3}} {
		runSeed(t, sim.Config{TiKV85: true}, 1, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "current", "old", "old", "|")
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				if x.Client == "writer" {
					x.Delay(5 * time.Millisecond)
				}
			})
			writer := w.Client("writer")
			w.Go("archiver", func(ctx context.Context) error {
				time.Sleep(50 * time.Millisecond) // virtual time, as below
				commitPairs(w, db, "current", "new", "new", "|")
				tx := beginLocking(w, db, "old")
				time.Sleep(20 * time.Second)
				return tx.Rollback(ctx)
			})
			for i := range c.queued {
				w.Go(fmt.Sprint("waiter", i), func(ctx context.Context) error {
					time.Sleep(90 * time.Millisecond)
					return beginLocking(w, writer, "old").Rollback(ctx)
				})
			}
			ctx, cancel := context.WithTimeout(w.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			require.NoError(w, writer.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				segment, err := tx.Get(ctx, b("current"))
				if err != nil {
					return err
				}
				return appendTo(ctx, tx, segment, 100*time.Millisecond)
			}, tikvx.Serializable(), tikvx.Pessimistic()), name)
			require.Less(w, time.Since(began), 4*time.Second, name)
			require.Equal(w, "||", newestValue(w, db, "new"), name)
			w.Wait()
		})
	}
}

// The retry gets "a", but not "x". Its function must then run without either, before the deadline.
func TestRetryReleasesItsEarlyLocksIfOneFails(t *testing.T) {
	t.Parallel()
	hold := func(options ...tikvx.LockOption) func(*simtest.World, *tikvx.Txn) {
		return func(w *simtest.World, rival *tikvx.Txn) {
			w.NoErr(errorOf(rival.Lock(w.Context(), keyList("x"), options...)))
		}
	}
	for name, block := range map[string]func(*simtest.World, *tikvx.Txn){
		"locked": hold(), "shared": hold(tikvx.Shared()),
		"no response": func(w *simtest.World, _ *tikvx.Txn) {
			w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				if string(x.Request.(*ports.PessimisticLockRequest).Mutations[0].Key) == "x" {
					x.Fail(ports.CauseConnection)
				}
			})
		},
	} {
		run(t, sim.Config{TiKV85: true}, func(w *simtest.World, db *tikvx.Client) {
			ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
			defer cancel()
			rival, runs := beginLocking(w, db, "primary"), 0
			require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				runs++
				if runs > 1 {
					require.Empty(w, keysLockedBy(w, tx), name)
					return errorOf(tx.Lock(ctx, keyList("a"), tikvx.NoWait()))
				}
				defer block(w, rival)
				return errors.Join(lock(ctx, tx, "a"), failOnChange(ctx, w, db, tx, "x"))
			}, tikvx.Serializable(), tikvx.Pessimistic()), name)
			w.NoErr(rival.Rollback(w.Context()))
		})
	}
}

// Each caller holds a common key for two seconds. The retries stay in its queue, since the key changes hands.
func TestRetryKeepsWaitingForAKeyThatChangesHands(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "total", "|")
		for i := range 7 {
			w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
				runs := 0
				return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					runs++
					require.LessOrEqual(w, runs, 2)
					return errors.Join(getKey("total")(ctx, tx), appendTo(ctx, tx, b("total"), 2*time.Second))
				}, tikvx.Serializable(), tikvx.Pessimistic())
			})
		}
		w.Wait()
	})
}

// The retries of a run that has upgraded its first lock take that key exclusively, and so have a primary.
func TestEveryRetryRepeatsAnUpgradedFirstLock(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		var held [][]string
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			held = append(held, keysLockedBy(w, tx))
			w.NoErr(errorOf(tx.Lock(ctx, keyList("a"), tikvx.Shared())))
			w.NoErr(lock(ctx, tx, "a"))
			if len(held) < 3 {
				return failOnChange(ctx, w, db, tx, fmt.Sprint("x", len(held)))
			}
			return nil
		}, tikvx.Serializable(), tikvx.Pessimistic()))
		require.Equal(w, [][]string{nil, {"a", "x1"}, {"a", "x2"}}, held)
	})
}
