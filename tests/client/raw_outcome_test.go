package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

var faultyRaw = sim.Config{RawKeys: true, Faults: sim.AllFaults}

// Swaps of an Atomic view lose no update: each that is applied found the value that it was given.
func TestAtomicSwapsLoseNoUpdate(t *testing.T) {
	t.Parallel()
	simtest.Run(t, faultyRaw, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
		key := regionKeys[0]
		w.NoErr(db.Raw(tikvx.Atomic()).Put(w.Context(), key, []byte("0")))
		applied, unknown := 0, 0
		for i := range 3 {
			name := fmt.Sprint("client-", i)
			raw := w.Client(name).Raw(tikvx.Atomic())
			w.Go(name, func(ctx context.Context) error {
				for range 10 {
					withCallTimeout(ctx, func(ctx context.Context) {
						old, err := raw.Get(ctx, key)
						if err != nil {
							return
						}
						n, err := strconv.Atoi(string(old))
						w.NoErr(err)
						swap, err := raw.CompareAndSwap(ctx, key, old, []byte(strconv.Itoa(n+1)))
						switch {
						case err == nil && swap.Swapped:
							applied++
						case tikvx.OutcomeOf(err) == tikvx.Unknown:
							unknown++
						}
					})
				}
				return nil
			})
		}
		w.Wait()
		v, err := db.Raw().Get(w.Context(), key)
		w.NoErr(err)
		n, err := strconv.Atoi(string(v))
		w.NoErr(err)
		require.GreaterOrEqual(w, n, applied)
		require.LessOrEqual(w, n, applied+unknown)
	})
}

// A plain raw write whose answer is lost is sent again, and can undo another client's later write. With Atomic it is
// not sent again, and its outcome is unknown.
func TestPlainRawWritesAreRepeated(t *testing.T) {
	t.Parallel()
	for _, atomic := range []bool{false, true} {
		simtest.Run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
			var options []tikvx.RawOption
			want, outcome := "early", tikvx.Applied
			if atomic {
				options, want, outcome = []tikvx.RawOption{tikvx.Atomic()}, "late", tikvx.Unknown
			}
			w.Strict()
			w.Script("lose-reply verb=RawPut client=ada")
			ada := w.Client("ada").Raw(options...)
			w.Go("ada", func(ctx context.Context) error {
				err := ada.Put(ctx, regionKeys[0], []byte("early"))
				require.Equal(w, outcome, tikvx.OutcomeOf(err))
				return nil
			})
			bob := db.Raw(options...)
			time.Sleep(100 * time.Millisecond)
			w.NoErr(bob.Put(w.Context(), regionKeys[0], []byte("late")))
			w.WaitFor(time.Minute, time.Minute)
			v, err := bob.Get(w.Context(), regionKeys[0])
			w.NoErr(err)
			require.Equal(w, want, string(v))
		})
	}
}

// A batch of raw keys is not atomic. Here one region never gets its part. The error says what became of each key.
func TestRawBatchIsNotAtomic(t *testing.T) {
	t.Parallel()
	simtest.Run(t, sim.Config{RawKeys: true, Splits: regionKeys[1:]}, func(w *simtest.World, db *tikvx.Client) {
		w.Strict()
		w.Script("lose-request verb=RawBatchPut nth=2 times=1000")
		withCallTimeout(w.Context(), func(ctx context.Context) {
			err := db.Raw().BatchPut(ctx, []tikvx.KV{{Key: regionKeys[0], Value: b("a")}, {Key: regionKeys[1], Value: b("b")}})
			var failed *tikvx.Error
			require.ErrorAs(w, err, &failed)
			require.Equal(w, tikvx.Unknown, failed.Outcome)
			require.Len(w, failed.Keys, 2)
			require.ElementsMatch(w, []tikvx.Outcome{tikvx.Applied, tikvx.Unknown},
				[]tikvx.Outcome{failed.Keys[0].Outcome, failed.Keys[1].Outcome})
		})
	})
}

// user is a client of a world with a task of its own.
type user struct {
	t    *testing.T
	w    *sim.World
	db   *app.Client
	name string
}

func newUser(t *testing.T, w *sim.World, name string) *user {
	t.Helper()
	db, _, err := embed.Tasks(w, name, 1)
	require.NoError(t, err)
	return &user{t, w, db, name}
}

// at lets the user do something at an offset from now.
func (u *user) at(offset time.Duration, do func(context.Context)) {
	u.w.Go(u.name, func(task *sim.Task) {
		task.Sleep(offset)
		ctx, cancel := embed.Context(u.w, time.Minute)
		defer cancel()
		do(ctx)
	})
}

func (u *user) close() {
	u.w.Go(u.name, func(*sim.Task) { require.NoError(u.t, u.db.Close(context.Background())) })
	u.w.Run(u.w.Now().Add(time.Minute), nil)
}

// A linearizable write whose answer is lost is not sent again: the second attempt would undo a swap that another client
// made meanwhile.
func TestLostWritesUndoNoSwap(t *testing.T) {
	t.Parallel()
	key := []byte("k")
	for verb, write := range map[string]func(context.Context, *app.Raw) error{
		"RawPut": func(ctx context.Context, raw *app.Raw) error { return raw.Put(ctx, key, []byte("put")) },
		"RawBatchPut": func(ctx context.Context, raw *app.Raw) error {
			return raw.BatchPut(ctx, []app.KV{{Key: key, Value: []byte("put")}})
		},
		"RawDelete":      func(ctx context.Context, raw *app.Raw) error { return raw.Delete(ctx, key) },
		"RawBatchDelete": func(ctx context.Context, raw *app.Raw) error { return raw.BatchDelete(ctx, [][]byte{key}) },
	} {
		t.Run(verb, func(t *testing.T) {
			w, err := sim.New(sim.Config{RawKeys: true})
			require.NoError(t, err)
			defer w.Close()
			require.NoError(t, w.Script("lose-reply verb="+verb))
			writer, swapper := newUser(t, w, "writer"), newUser(t, w, "swapper")
			var told, read error
			var left []byte
			writer.at(0, func(ctx context.Context) { told = write(ctx, writer.db.Raw(app.Atomic())) })
			swapper.at(time.Second, func(ctx context.Context) {
				raw := swapper.db.Raw(app.Atomic())
				found, err := raw.Get(ctx, key)
				if len(found) == 0 {
					require.ErrorIs(t, err, app.ErrNotFound)
					_, err = raw.PutIfAbsent(ctx, key, []byte("swapped"))
				} else {
					_, err = raw.CompareAndSwap(ctx, key, found, []byte("swapped"))
				}
				require.NoError(t, err)
			})
			swapper.at(2*time.Minute, func(ctx context.Context) { left, read = swapper.db.Raw().Get(ctx, key) })
			w.Run(w.Now().Add(3*time.Minute), nil)
			require.Equal(t, app.Unknown, app.OutcomeOf(told))
			require.NoError(t, read)
			require.Equal(t, "swapped", string(left))
			writer.close()
			swapper.close()
		})
	}
}

// A peer that is destroyed answers the proposals that are under way in it with RegionNotFound, although the other peers
// commit them. A commit whose caller leaves with that answer is Unknown, and no swap fails because of its own value.
func TestDestroyedPeersProveNothing(t *testing.T) {
	t.Parallel()
	key := []byte("k")
	t.Run("commit", func(t *testing.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		require.NoError(t, w.Script("destroy verb=Commit\nbusy verb=Commit nth=2 times=9999"))
		u := newUser(t, w, "writer")
		var told, read error
		u.at(0, func(context.Context) {
			ctx, cancel := embed.Context(w, 5*time.Second)
			defer cancel()
			tx, err := u.db.Begin(ctx)
			require.NoError(t, err)
			require.NoError(t, tx.Put(key, []byte("v")))
			_, told = tx.Commit(ctx)
		})
		u.at(time.Minute, func(ctx context.Context) {
			s, err := u.db.Snapshot(ctx)
			require.NoError(t, err)
			_, read = s.Get(ctx, key)
		})
		w.Run(w.Now().Add(2*time.Minute), nil)
		require.EqualValues(t, 1, w.Counts()[sim.FaultDestroyPeer])
		require.NoError(t, read, "it is committed")
		require.Equal(t, app.Unknown, app.OutcomeOf(told))
		u.close()
	})
	t.Run("swap", func(t *testing.T) {
		w, err := sim.New(sim.Config{RawKeys: true})
		require.NoError(t, err)
		defer w.Close()
		require.NoError(t, w.Script("destroy verb=RawCompareAndSwap"))
		u := newUser(t, w, "swapper")
		var told error
		var value []byte
		u.at(0, func(ctx context.Context) {
			raw := u.db.Raw(app.Atomic())
			_, told = raw.PutIfAbsent(ctx, key, []byte("v"))
			value, err = raw.Get(ctx, key)
		})
		w.Run(w.Now().Add(2*time.Minute), nil)
		require.EqualValues(t, 1, w.Counts()[sim.FaultDestroyPeer])
		require.NoError(t, err)
		require.Equal(t, "v", string(value))
		require.Equal(t, app.Unknown, app.OutcomeOf(told))
		u.close()
	})
}

// Whatever stores answer, a raw write that is reported as not applied is never executed, and one that is reported as
// applied was; for batches that holds for each key.
func TestRawWritesAreToldTruly(t *testing.T) {
	t.Parallel()
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	told := map[app.Outcome]int{}
	for seed := range uint64(distortedSeeds) {
		w, err := sim.New(sim.Config{Seed: seed, RawKeys: true, Splits: keys[1:]})
		require.NoError(t, err)
		faults := injectWriteFaults(w, "writer", seed)
		db, _, err := embed.Tasks(w, "writer", seed)
		require.NoError(t, err)
		random := rand.New(rand.NewPCG(seed, 2))
		outcomes := make([]map[string]app.Outcome, 50)
		ended := false
		w.Go("writer", func(task *sim.Task) {
			for i := range outcomes {
				faults.call = i
				w.Split(fmt.Append(nil, string(keys[i%len(keys)]), i)) // parts of batches are grouped anew
				ctx, cancel := randomDeadline(w, random)
				outcomes[i] = writeRaw(ctx, db, random.IntN(11), keys, fmt.Append(nil, i))
				cancel()
				for _, o := range outcomes[i] {
					told[o]++
				}
				task.Sleep(time.Duration(random.IntN(int(time.Second))))
			}
			faults.rate = 0
			task.Sleep(2 * faults.maxDelay)
			require.NoError(t, db.Close(context.Background()))
			ended = true
		})
		w.Run(w.Now().Add(2*time.Hour), nil)
		require.True(t, ended)
		for i, call := range outcomes {
			for k, o := range call {
				if o != app.Unknown {
					require.Equal(t, o == app.Applied, faults.applied[i][k], "seed %d, call %d, key %s", seed, i, k)
				}
			}
		}
		w.Close()
	}
	require.Len(t, told, 3, "each outcome is met")
}

// writeRaw makes one of eleven writes, and returns what became of each key.
func writeRaw(ctx context.Context, db *app.Client, kind int, keys [][]byte, value []byte) map[string]app.Outcome {
	view, first := db.Raw(), keys[0]
	if kind%2 == 1 {
		view = view.With(app.Atomic())
	}
	var err error
	written := keys[:1]
	switch kind / 2 {
	case 0:
		err = view.Put(ctx, first, value)
	case 1:
		err = view.Delete(ctx, first)
	case 2:
		written = keys
		err = view.BatchDelete(ctx, keys)
	case 3:
		written = keys
		var pairs []app.KV
		for _, k := range keys {
			pairs = append(pairs, app.KV{Key: k, Value: value})
		}
		err = view.BatchPut(ctx, pairs)
	case 4:
		var swap app.Swap
		swap, err = view.With(app.Atomic()).PutIfAbsent(ctx, first, value)
		if err == nil && !swap.Swapped {
			return map[string]app.Outcome{string(first): app.NotApplied}
		}
	case 5:
		err = view.DeleteRange(ctx, first, keys[1])
	}
	outcomes := map[string]app.Outcome{}
	for _, k := range written {
		outcomes[string(k)] = app.OutcomeOf(err)
	}
	var e *app.Error
	if errors.As(err, &e) {
		for _, k := range e.Keys {
			outcomes[string(k.Key)] = k.Outcome
		}
	}
	return outcomes
}
