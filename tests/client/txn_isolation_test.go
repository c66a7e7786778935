package client_test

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

// No update is lost: of the transactions that read and write a key at the same time, one commits, and the others are
// run again. A committed one is applied once, an aborted one never, one with an unknown outcome once or never.
func TestNoLostUpdates(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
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

// Of several clients that insert one key, one succeeds, whatever else happens.
func TestInsertIsUnique(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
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

// Two doctors are on call. Each may leave if the other one stays.
var ada, bob = []byte("on-call/ada"), []byte("on-call/bob")

// leave takes a doctor off the list if another one is on it.
func leave(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error {
	v, err := tx.Get(ctx, other)
	if err != nil {
		return err
	}
	if string(v) != "yes" {
		return errAlone
	}
	return tx.Put(doctor, []byte("no"))
}

// leaveSafely also writes what the decision depends on, with the value that it has.
func leaveSafely(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error {
	if err := leave(ctx, tx, doctor, other); err != nil {
		return err
	}
	return tx.Put(other, []byte("yes"))
}

var errAlone = errors.New("nobody else is on call")

type leaving func(ctx context.Context, tx *tikvx.Txn, doctor, other []byte) error

// Write skew: two transactions read the same keys and write different ones. They do not conflict, and both commit.
func TestWriteSkewIsPossible(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		require.NoError(w, atOnce(w, db, leave))
		require.Equal(w, 0, onCall(w, db))
	})
}

// If both transactions write a common key, they conflict, and one of them is run again.
func TestWriteSkewIsPrevented(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		require.ErrorIs(w, atOnce(w, db, leaveSafely), tikvx.ErrConflict)
		require.Equal(w, 1, onCall(w, db))
	})
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
		staff(w, db)
		for _, pair := range [][2][]byte{{ada, bob}, {bob, ada}} {
			client := w.Client(string(pair[0]))
			w.Go(string(pair[0]), func(ctx context.Context) error {
				withCallTimeout(ctx, func(ctx context.Context) {
					_ = client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
						return leaveSafely(ctx, tx, pair[0], pair[1])
					})
				})
				return nil
			})
		}
		w.Wait()
		require.GreaterOrEqual(w, onCall(w, db), 1)
	})
}

// atOnce lets both doctors leave in transactions that overlap, and returns the second one's error.
func atOnce(w *simtest.World, db *tikvx.Client, leave leaving) error {
	staff(w, db)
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

func staff(w *simtest.World, db *tikvx.Client) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Put(ada, []byte("yes")), tx.Put(bob, []byte("yes")))
	}))
}

func onCall(w *simtest.World, db *tikvx.Client) (n int) {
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

// Update returns the function's own error, and nothing of its transaction is applied.
func TestFunctionsErrorAborts(t *testing.T) {
	t.Parallel()
	own := errors.New("own")
	simtest.Run(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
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

// An unknown outcome stays unknown: Update does not run the function again, since that could apply it twice. The
// answers to the request that commits are lost here, and the transaction is committed.
func TestUnknownIsNotRunAgain(t *testing.T) {
	t.Parallel()
	for script, options := range map[string][]tikvx.ClientOption{
		"lose-reply verb=Commit primary times=100": nil,
		"lose-reply verb=Prewrite times=100":       {app.FastCommits()},
	} {
		simtest.Run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) { unknownOnce(w, script, options) })
	}
}

// unknownOnce lets a script make the outcome of an update unknown.
func unknownOnce(w *simtest.World, script string, options []tikvx.ClientOption) {
	w.Strict()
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

// Transactions that lock what they change wait for each other. Each committed one has taken one piece.
func TestLockedStock(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, allFaultsConfig, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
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
		return tx.Put(stock, less(v))
	}, tikvx.Pessimistic())
	return err
}

// less is one piece less.
func less(v []byte) []byte {
	n, err := strconv.Atoi(string(v))
	if err != nil {
		panic(err)
	}
	return []byte(strconv.Itoa(n - 1))
}

// informed is a transaction, and the value that it was told last for each key; "" is absent.
type informed struct {
	tx   *app.Txn
	told map[string]string
}

// call reads or locks keys in one of the ways there are.
func (in *informed) call(ctx context.Context, how string, keys []string) (err error) {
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
		in.told[k] = string(value)
	}
	return nil
}

// tryToSet writes or deletes a key unless it is locked, and reports whether it did.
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

// However a pessimistic transaction has read and locked keys, it overwrites only the value that it was told last.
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
			in, err := informed{told: map[string]string{}}, error(nil)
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
			if told, ok := in.told["a"]; ok {
				require.Equal(r, data["a"], told, "%+v", script)
			}
			data["a"] = ""
		}
	})
}

// GetForUpdate beside a write is ErrConcurrentUse, or returns what the transaction has written. It does not read the
// write buffer while the other call changes it, which the race detector finds at once.
func TestGetForUpdateBesideAWrite(t *testing.T) {
	t.Parallel()
	db, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer wall.Close()
	ctx, key := context.Background(), []byte("key")
	defer func() { require.NoError(t, db.Close(ctx)) }()

	for range 30 {
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put(key, key))
		var writer sync.WaitGroup
		var done atomic.Bool
		writer.Go(func() {
			for i := 0; !done.Load(); i++ {
				_ = tx.Put(fmt.Append(nil, "k", i%1000), key)
				for range 2000 { // leaves the transaction to the reader most of the time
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

// getOwnForUpdate reads a key that the transaction has written as its own value.
func getOwnForUpdate(ctx context.Context, t *testing.T, tx *app.Txn, key []byte) {
	value, err := tx.GetForUpdate(ctx, key)
	if !errors.Is(err, app.ErrConcurrentUse) && string(value) != string(key) {
		t.Errorf("the transaction's own write reads as %q, %v", value, err)
	}
}
