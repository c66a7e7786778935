package scenarios_test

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

// Three clients increment a counter with CompareAndSwap under faults. Every applied swap must count.
func TestAtomicSwapsLoseNoUpdate(t *testing.T) {
	t.Parallel()
	simtest.Run(t, faultyRaw, func(w *simtest.World, db *tikvx.Client) {
		key := regionKeys[0]
		w.NoErr(db.Raw().Put(w.Context(), key, []byte("0")))
		applied, unknown := 0, 0
		for i := range 3 {
			name := fmt.Sprint("client-", i)
			raw := w.Client(name).Raw()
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

// An Unordered write whose reply is lost is retried, and can overwrite another client's later write. By default it is
// not retried, and its outcome is unknown.
func TestOnlyUnorderedRawWritesAreRetried(t *testing.T) {
	t.Parallel()
	for _, atomic := range []bool{false, true} {
		simtest.Run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
			options := []tikvx.RawOption{tikvx.Unordered()}
			want, outcome := "early", tikvx.Applied
			if atomic {
				options, want, outcome = nil, "late", tikvx.Unknown
			}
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

// The first write times out, and reaches the store after the second one has succeeded.
func TestUnknownRawWriteUndoesTheNextUnlessBothAreSwaps(t *testing.T) {
	t.Parallel()
	for mode, want := range map[string]string{"unordered": "1", "atomic": "1", "swap": "2"} {
		run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
			raw := db.Raw()
			if mode == "unordered" {
				raw = db.Raw(tikvx.Unordered())
			}
			write := func(ctx context.Context, value string) error {
				if mode == "swap" {
					return errorOf(raw.CompareAndSwap(ctx, b("k"), b("0"), b(value)))
				}
				return raw.Put(ctx, b("k"), b(value))
			}
			w.NoErr(raw.Put(w.Context(), b("k"), b("0")))
			w.Script("delay by=450ms key=k")
			short, cancel := context.WithTimeout(w.Context(), 200*time.Millisecond)
			defer cancel()
			require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(write(short, "1")), mode)
			w.NoErr(write(w.Context(), "2"))
			time.Sleep(time.Second)
			value, err := raw.Get(w.Context(), b("k"))
			w.NoErr(err)
			require.Equal(w, want, string(value), mode)
		})
	}
}

// One region never receives its part of a batch. The error reports the outcome of each key.
func TestRawBatchIsNotAtomic(t *testing.T) {
	t.Parallel()
	simtest.Run(t, sim.Config{RawKeys: true, Splits: regionKeys[1:]}, func(w *simtest.World, db *tikvx.Client) {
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

// taskClient is a named client whose calls run as tasks of a world.
type taskClient struct {
	t    *testing.T
	w    *sim.World
	db   *app.Client
	name string
}

func newTaskClient(t *testing.T, w *sim.World, name string) *taskClient {
	t.Helper()
	db, _, err := embed.Tasks(w, name, 1)
	require.NoError(t, err)
	return &taskClient{t, w, db, name}
}

// at runs do as a task after the given offset from now.
func (u *taskClient) at(offset time.Duration, do func(context.Context)) {
	u.w.Go(u.name, func(task *sim.Task) {
		task.Sleep(offset)
		ctx, cancel := embed.Context(u.w, time.Minute)
		defer cancel()
		do(ctx)
	})
}

func (u *taskClient) close() {
	u.w.Go(u.name, func(*sim.Task) { require.NoError(u.t, u.db.Close(context.Background())) })
	u.w.Run(u.w.Now().Add(time.Minute), nil)
}

// An atomic write whose reply is lost is not retried: the retry would overwrite another client's later swap.
func TestAtomicWriteWithLostReplyIsNotRetried(t *testing.T) {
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
			writer, swapper := newTaskClient(t, w, "writer"), newTaskClient(t, w, "swapper")
			var writeErr, read error
			var left []byte
			writer.at(0, func(ctx context.Context) { writeErr = write(ctx, writer.db.Raw()) })
			swapper.at(time.Second, func(ctx context.Context) {
				raw := swapper.db.Raw()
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
			require.Equal(t, app.Unknown, app.OutcomeOf(writeErr))
			require.NoError(t, read)
			require.Equal(t, "swapped", string(left))
			writer.close()
			swapper.close()
		})
	}
}

// A destroyed peer fails its in-flight proposals with RegionNotFound, although the other peers commit the proposals. A
// commit whose deadline passes after this error is Unknown. A swap is Unknown too, because its retry would fail on the
// value that the first attempt wrote.
func TestRegionNotFoundFromADestroyedPeerIsUnknown(t *testing.T) {
	t.Parallel()
	key := []byte("k")
	t.Run("commit", func(t *testing.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		require.NoError(t, w.Script("destroy verb=Commit\nbusy verb=Commit nth=2 times=9999"))
		u := newTaskClient(t, w, "writer")
		var writeErr, read error
		u.at(0, func(context.Context) {
			ctx, cancel := embed.Context(w, 5*time.Second)
			defer cancel()
			tx, err := u.db.Begin(ctx)
			require.NoError(t, err)
			require.NoError(t, tx.Put(key, []byte("v")))
			_, writeErr = tx.Commit(ctx)
		})
		u.at(time.Minute, func(ctx context.Context) {
			s, err := u.db.Snapshot(ctx)
			require.NoError(t, err)
			_, read = s.Get(ctx, key)
		})
		w.Run(w.Now().Add(2*time.Minute), nil)
		require.EqualValues(t, 1, w.Counts()[sim.FaultDestroyPeer])
		require.NoError(t, read, "it is committed")
		require.Equal(t, app.Unknown, app.OutcomeOf(writeErr))
		u.close()
	})
	t.Run("swap", func(t *testing.T) {
		w, err := sim.New(sim.Config{RawKeys: true})
		require.NoError(t, err)
		defer w.Close()
		require.NoError(t, w.Script("destroy verb=RawCompareAndSwap"))
		u := newTaskClient(t, w, "swapper")
		var writeErr error
		var value []byte
		u.at(0, func(ctx context.Context) {
			raw := u.db.Raw()
			_, writeErr = raw.PutIfAbsent(ctx, key, []byte("v"))
			value, err = raw.Get(ctx, key)
		})
		w.Run(w.Now().Add(2*time.Minute), nil)
		require.EqualValues(t, 1, w.Counts()[sim.FaultDestroyPeer])
		require.NoError(t, err)
		require.Equal(t, "v", string(value))
		require.Equal(t, app.Unknown, app.OutcomeOf(writeErr))
		u.close()
	})
}

// Under injected faults, a raw write that is reported as NotApplied is never executed, and a write that is reported as
// Applied was executed. For batches this holds for each key.
func TestRawWriteOutcomesAreCorrectUnderFaults(t *testing.T) {
	t.Parallel()
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	counts := map[app.Outcome]int{}
	for seed := range uint64(writeFaultSeeds) {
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
				w.Split(fmt.Append(nil, string(keys[i%len(keys)]), i)) // makes the client regroup its batches
				ctx, cancel := randomDeadline(w, random)
				outcomes[i] = writeRaw(ctx, db, random.IntN(12), keys, fmt.Append(nil, i))
				cancel()
				for _, o := range outcomes[i] {
					counts[o]++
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
	require.Len(t, counts, 3, "each outcome is met")
}

// writeRaw makes one of twelve kinds of raw writes, and returns the outcome of each key.
func writeRaw(ctx context.Context, db *app.Client, kind int, keys [][]byte, value []byte) map[string]app.Outcome {
	view, first := db.Raw(app.Unordered()), keys[0]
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
	if e, ok := errors.AsType[*app.Error](err); ok {
		for _, k := range e.Keys {
			outcomes[string(k.Key)] = k.Outcome
		}
	}
	return outcomes
}
