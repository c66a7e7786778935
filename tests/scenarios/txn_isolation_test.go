package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// Three clients increment one key concurrently under faults. A committed increment is applied once, and an aborted
// increment is never applied. An increment with an unknown outcome is applied at most once.
func TestNoLostUpdates(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		committed, unknown := 0, 0
		for i := range 3 {
			client := w.Client(fmt.Sprint("client-", i))
			w.Go(fmt.Sprint("adds-", i), func(ctx context.Context) error {
				for range 7 {
					withCallTimeout(ctx, func(ctx context.Context) {
						switch tikvx.OutcomeOf(incrementKey(ctx, client, regionKeys[0])) {
						case tikvx.Committed:
							committed++
						case tikvx.Unknown:
							unknown++
						}
					})
				}
				return nil
			})
		}
		w.Wait()
		w.NoErr(incrementKey(w.Context(), db, regionKeys[0]))
		total, err := readLatest(w.Context(), db, 0, regionKeys[0])
		w.NoErr(err)
		n, err := strconv.Atoi(total)
		w.NoErr(err)
		require.GreaterOrEqual(w, n-1, committed)
		require.LessOrEqual(w, n-1, committed+unknown)
	})
}

func incrementKey(ctx context.Context, db *tikvx.Client, key []byte) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		v, err := tx.Get(ctx, key)
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		n, _ := strconv.Atoi(string(v))
		return tx.Put(key, []byte(strconv.Itoa(n+1)))
	})
}

// Three clients insert the same key under faults. At most one succeeds, and its value is stored.
func TestInsertIsUnique(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		inserted := map[string]bool{}
		for _, name := range []string{"ada", "bob", "eve"} {
			client := w.Client(name)
			w.Go(name, func(ctx context.Context) error {
				withCallTimeout(ctx, func(ctx context.Context) {
					err := client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
						return tx.Insert(regionKeys[1], []byte(name))
					})
					if err == nil {
						inserted[name] = true
					}
				})
				return nil
			})
		}
		w.Wait()
		owner, err := readLatest(w.Context(), db, 0, regionKeys[1])
		if len(inserted) == 0 && errors.Is(err, tikvx.ErrNotFound) {
			return
		}
		w.NoErr(err)
		delete(inserted, owner)
		require.Empty(w, inserted, "%s is in the store", owner)
	})
}

// ada and bob are the keys of two doctors on call. Each may go off call if the other stays.
var ada, bob = []byte("on-call/ada"), []byte("on-call/bob")

// goOffCall takes a doctor off call if the other doctor is on call.
func goOffCall(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error {
	v, err := tx.Get(ctx, other)
	if err != nil {
		return err
	}
	if string(v) != "yes" {
		return errAlone
	}
	return tx.Put(doctor, []byte("no"))
}

// goOffCallSafely also rewrites the key that it has read, so that concurrent transactions conflict.
func goOffCallSafely(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error {
	if err := goOffCall(ctx, tx, doctor, other); err != nil {
		return err
	}
	return tx.Put(other, []byte("yes"))
}

var errAlone = errors.New("nobody else is on call")

type offCallFunc func(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error

// Write skew: two transactions read the same keys and write different ones. They do not conflict, and both commit.
func TestWriteSkewIsPossible(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		require.NoError(w, runOverlapping(w, db, goOffCall))
		require.Equal(w, 0, countOnCall(w, db))
	})
}

// goOffCallAlone runs goOffCall as if no other transaction ran at the same time.
func goOffCallAlone(ctx context.Context, db *tikvx.Client, doctor, other []byte) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		return goOffCall(ctx, tx, doctor, other)
	}, tikvx.Serializable())
}

func TestSerializablePreventsWriteSkew(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		putBothOnCall(w, db)
		doctors, errs := [][]byte{ada, bob}, make([]error, 2)
		for i, doctor := range doctors {
			w.Go(string(doctor), func(ctx context.Context) error {
				errs[i] = goOffCallAlone(ctx, db, doctor, doctors[1-i])
				return nil
			})
		}
		w.Wait()
		require.ElementsMatch(w, []error{nil, errAlone}, errs)
		require.Equal(w, 1, countOnCall(w, db))
	})
}

// Under all faults one doctor stays, and each doctor's key agrees with the outcome of that doctor's call.
func TestGoOffCallAloneStoresWhatItReports(t *testing.T) {
	t.Parallel()
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		putBothOnCall(w, db)
		doctors, errs := [][]byte{ada, bob}, make([]error, 2)
		for i, doctor := range doctors {
			w.Go(string(doctor), func(ctx context.Context) error {
				errs[i] = goOffCallAlone(ctx, db, doctor, doctors[1-i])
				return nil
			})
		}
		w.Wait()
		require.Positive(w, countOnCall(w, db))
		for i, doctor := range doctors {
			onCall, err := readLatest(w.Context(), db, 0, doctor)
			w.NoErr(err)
			if tikvx.OutcomeOf(errs[i]) != tikvx.Unknown {
				require.Equal(w, errs[i] == nil, onCall == "no", "%s: %v", doctor, errs[i])
			}
		}
	})
}

// If both transactions write a common key, they conflict, and only one commits.
func TestWriteSkewIsPrevented(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		require.ErrorIs(w, runOverlapping(w, db, goOffCallSafely), tikvx.ErrConflict)
		require.Equal(w, 1, countOnCall(w, db))
	})
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		putBothOnCall(w, db)
		for _, pair := range [][2][]byte{{ada, bob}, {bob, ada}} {
			client := w.Client(string(pair[0]))
			w.Go(string(pair[0]), func(ctx context.Context) error {
				withCallTimeout(ctx, func(ctx context.Context) {
					_ = client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						return goOffCallSafely(ctx, tx, pair[0], pair[1])
					})
				})
				return nil
			})
		}
		w.Wait()
		require.GreaterOrEqual(w, countOnCall(w, db), 1)
	})
}

// runOverlapping takes both doctors off call in overlapping transactions, and returns the second commit's error.
func runOverlapping(w *simtest.World, db *tikvx.Client, leave offCallFunc) error {
	putBothOnCall(w, db)
	ctx := w.Context()
	first, err := db.Begin(ctx)
	w.NoErr(err)
	second, err := db.Begin(ctx)
	w.NoErr(err)
	w.NoErr(leave(ctx, first, ada, bob))
	w.NoErr(leave(ctx, second, bob, ada))
	_, err = first.Commit(ctx)
	w.NoErr(err)
	_, err = second.Commit(ctx)
	return err
}

func putBothOnCall(w *simtest.World, db *tikvx.Client) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Put(ada, []byte("yes")), tx.Put(bob, []byte("yes")))
	}))
}

func countOnCall(w *simtest.World, db *tikvx.Client) (n int) {
	w.NoErr(db.View(w.Context(), func(ctx context.Context, s *tikvx.Snapshot) error {
		pairs, err := s.BatchGet(ctx, [][]byte{ada, bob})
		for _, kv := range pairs {
			if string(kv.Value) == "yes" {
				n++
			}
		}
		return err
	}))
	return n
}

// Update returns the function's own error, and applies none of the transaction's writes.
func TestUpdateAbortsOnTheFunctionsError(t *testing.T) {
	t.Parallel()
	own := errors.New("own")
	simtest.Run(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Go("updates", func(ctx context.Context) error {
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				if _, err := tx.Get(ctx, regionKeys[0]); !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				w.NoErr(tx.Put(regionKeys[0], []byte("never")))
				return own
			})
			require.Equal(w, own, err)
			require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
			return nil
		})
		w.Wait()
		_, err := readLatest(w.Context(), db, 0, regionKeys[0])
		require.ErrorIs(w, err, tikvx.ErrNotFound)
	})
}

// Update does not retry after an unknown outcome, because that could apply the transaction twice. Here the transaction
// commits, but the replies are lost.
func TestUpdateDoesNotRetryAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	for script, options := range map[string][]tikvx.ClientOption{
		"lose-reply verb=Commit primary times=100": nil,
		"lose-reply verb=Prewrite times=100":       {app.FastCommits()},
	} {
		simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) { checkUnknownRunsOnce(w, script, options) })
	}
}

// checkUnknownRunsOnce runs an Update whose outcome the script makes unknown, and checks that it is not retried.
func checkUnknownRunsOnce(w *simtest.World, script string, options []tikvx.ClientOption) {
	w.Script(script)
	db := w.Client("ada", options...)
	runs := 0
	withCallTimeout(w.Context(), func(ctx context.Context) {
		err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			runs++
			return tx.Put(regionKeys[0], []byte("1"))
		})
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		require.False(w, tikvx.Retryable(err))
	})
	require.Equal(w, 1, runs)
	w.Do(func(world *sim.World) { world.Heal() })
	v, err := readLatest(w.Context(), db, 0, regionKeys[0])
	w.NoErr(err)
	require.Equal(w, "1", v)
}

// Pessimistic transactions decrement a stock count under faults. Each committed transaction must take exactly one item.
func TestGetForUpdateLosesNoUpdateUnderFaults(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		stock := regionKeys[2]
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(stock, []byte("99")) }))
		committed, unknown := 0, 0
		for i := range 3 {
			client := w.Client(fmt.Sprint("client-", i))
			w.Go(fmt.Sprint("buys-", i), func(ctx context.Context) error {
				for range 7 {
					withCallTimeout(ctx, func(ctx context.Context) {
						switch tikvx.OutcomeOf(buy(ctx, client, stock)) {
						case tikvx.Committed:
							committed++
						case tikvx.Unknown:
							unknown++
						}
					})
				}
				return nil
			})
		}
		w.Wait()
		left, err := readLatest(w.Context(), db, 0, stock)
		w.NoErr(err)
		n, err := strconv.Atoi(left)
		w.NoErr(err)
		require.LessOrEqual(w, n, 99-committed)
		require.GreaterOrEqual(w, n, 99-committed-unknown)
	})
}

func buy(ctx context.Context, db *tikvx.Client, stock []byte) error {
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		v, err := tx.GetForUpdate(ctx, stock)
		if err != nil {
			return err
		}
		return tx.Put(stock, decrement(v))
	}, tikvx.Pessimistic())
	return err
}

// decrement returns the decimal number v minus one.
func decrement(v []byte) []byte {
	n, err := strconv.Atoi(string(v))
	if err != nil {
		panic(err)
	}
	return []byte(strconv.Itoa(n - 1))
}

// trackedTxn is a transaction, with the last value that it has returned for each key. "" means that the key is absent.
type trackedTxn struct {
	tx       *app.Txn
	lastRead map[string]string
}

// call reads or locks keys in the way that how names.
func (in *trackedTxn) call(ctx context.Context, how string, keys []string) (err error) {
	var pairs app.Pairs
	switch list := keyList(keys...); how {
	case "lock":
		_, err = in.tx.Lock(ctx, list)
		return err
	case "existence":
		_, err = in.tx.Lock(ctx, list, app.CheckExistence())
		return err
	case "get":
		pairs, err = in.tx.BatchGet(ctx, list)
	case "for update":
		pairs, err = in.tx.BatchGetForUpdate(ctx, list)
	case "if exists":
		pairs, err = in.tx.BatchGetForUpdate(ctx, list, app.OnlyIfExists())
	}
	if err != nil {
		return err
	}
	for _, k := range keys {
		value, _ := pairs.Get([]byte(k))
		in.lastRead[k] = string(value)
	}
	return nil
}

// tryToSet writes a key, or deletes the key if value is "". It does nothing if the key is locked. It reports whether it
// succeeded.
func tryToSet(ctx context.Context, db *app.Client, key, value string) bool {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, keyList(key), app.NoWait()); err != nil {
			return err
		}
		if value == "" {
			return tx.Delete([]byte(key))
		}
		return putPairs(tx, key+"="+value)
	}, app.Pessimistic()) == nil
}

// A pessimistic transaction overwrites only the value that it last returned, regardless of how it has read and locked
// the key.
func TestOnlyKnownValuesAreOverwritten(t *testing.T) {
	t.Parallel()
	type step struct {
		how, value string
		keys       []string
		statement  bool
	}
	hows := []string{"other", "if exists", "other", "get", "existence", "lock", "for update", "other"}
	steps := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) step {
		return step{
			rapid.SampledFrom(hows).Draw(r, "how"), rapid.SampledFrom([]string{"1", "", "2"}).Draw(r, "value"),
			rapid.SampledFrom([][]string{{"a"}, {"z"}, {"a", "z"}}).Draw(r, "keys"), rapid.Bool().Draw(r, "statement"),
		}
	}), 3, 8)
	rapid.Check(t, func(r *rapid.T) {
		c, data := newCluster(t, "m"), map[string]string{}
		for _, script := range rapid.SliceOfN(steps, 10, 10).Draw(r, "transactions") {
			in, err := trackedTxn{lastRead: map[string]string{}}, error(nil)
			c.do(func(ctx context.Context) {
				if in.tx, err = c.db.Begin(ctx, app.Pessimistic()); err != nil {
					return
				}
				defer in.tx.Rollback(ctx)
				for _, s := range script {
					switch {
					case err != nil:
					case s.how == "other":
						if tryToSet(ctx, c.db, s.keys[0], s.value) {
							data[s.keys[0]] = s.value
						}
					case s.statement:
						err = in.tx.Statement(ctx, func(ctx context.Context) error { return in.call(ctx, s.how, s.keys) })
					default:
						err = in.call(ctx, s.how, s.keys)
					}
				}
				if err = errors.Join(err, in.tx.Delete([]byte("a"))); err == nil {
					_, err = in.tx.Commit(ctx)
				}
			})
			if err != nil {
				require.ErrorIs(r, err, app.ErrConflict)
				continue
			}
			if last, ok := in.lastRead["a"]; ok {
				require.Equal(r, data["a"], last, "%+v", script)
			}
			data["a"] = ""
		}
	})
}

// A GetForUpdate that runs concurrently with a write returns ErrConcurrentUse or the transaction's own value.
// GetForUpdate must not read the write buffer while the write modifies the buffer. The race detector would report such
// a read.
func TestGetForUpdateDetectsAConcurrentWrite(t *testing.T) {
	t.Parallel()
	db, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer wall.Close()
	ctx, key := context.Background(), []byte("key")
	defer func() { require.NoError(t, db.Close(ctx)) }()

	for range sized(30, 10) {
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put(key, key))
		var writer sync.WaitGroup
		var done atomic.Bool
		writer.Go(func() {
			for i := 0; !done.Load(); i++ {
				_ = tx.Put(fmt.Append(nil, "k", i%1000), key)
				for range 2000 { // spin, so that the reader can use the transaction most of the time
					done.Load()
				}
			}
		})
		for range 20 {
			getOwnForUpdate(ctx, t, tx, key)
		}
		done.Store(true)
		writer.Wait()
		require.NoError(t, tx.Rollback(ctx))
	}
}

// getOwnForUpdate checks GetForUpdate on a key that the transaction has written with the key as its value.
func getOwnForUpdate(ctx context.Context, t *testing.T, tx *app.Txn, key []byte) {
	value, err := tx.GetForUpdate(ctx, key)
	if !errors.Is(err, app.ErrConcurrentUse) && string(value) != string(key) {
		t.Errorf("the transaction's own write reads as %q, %v", value, err)
	}
}
