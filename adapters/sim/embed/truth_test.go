package embed_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// distortedSeeds is how many seeds each test of this file plays.
const distortedSeeds = 25

// hurried returns a context of a caller that waits for 20 ms to 41 s, or that leaves early.
func hurried(w *sim.World, random *rand.Rand) (context.Context, context.CancelFunc) {
	ctx, cancel := embed.Context(w, 20*time.Millisecond<<random.IntN(12))
	if random.IntN(4) == 0 {
		w.After(w.Now().Add(time.Duration(random.IntN(int(200*time.Millisecond)))), cancel)
	}
	return ctx, cancel
}

// Whatever stores answer, a transaction that is reported as committed is there once, and one that is reported as
// aborted is not, nor will it be.
func TestCommitsAreToldTruly(t *testing.T) {
	told := map[app.Outcome]int{}
	for seed := range uint64(distortedSeeds) {
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("b"), []byte("u")}, GCLife: 20 * time.Second})
		require.NoError(t, err)
		outcomes := map[string]app.Outcome{}
		counted := map[string]bool{}
		faults := make([]*writeFaults, 4)
		clients := make([]*app.Client, len(faults))
		running := len(faults)
		for c := range faults {
			name := strconv.Itoa(c)
			faults[c] = injectWriteFaults(w, name, seed*10+uint64(c))
			clients[c], _, err = embed.Tasks(w, name, seed)
			require.NoError(t, err)
			random := rand.New(rand.NewPCG(seed, uint64(c)))
			w.Go(name, func(task *sim.Task) {
				for i := range 10 {
					id := fmt.Sprintf("u%s%02d", name, i)
					counted[id] = random.IntN(2) == 0
					ctx, cancel := hurried(w, random)
					runs := 0
					err := clients[c].Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						runs++
						if err := tx.Delete([]byte("a")); err != nil {
							return err
						}
						if counted[id] {
							if err := increment(ctx, tx); err != nil {
								return err
							}
						}
						return tx.Put(fmt.Append(nil, id, runs), []byte(id))
					})
					cancel()
					outcomes[id] = app.OutcomeOf(err)
					told[outcomes[id]]++
					task.Sleep(time.Duration(random.IntN(int(2 * time.Second))))
				}
				running--
			})
		}
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return running == 0 }))
		for _, f := range faults {
			f.rate = 0
		}
		w.Run(w.Now().Add(2*faults[0].maxDelay), nil)
		w.Heal()
		w.Go("judge", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			judge(ctx, t, clients[0], outcomes, counted)
			for _, db := range clients {
				require.NoError(t, db.Close(ctx))
			}
			running--
		})
		w.Run(w.Now().Add(5*time.Minute), nil)
		require.Equal(t, -1, running)
		w.Close()
	}
	require.Len(t, told, 3, "each outcome is met")
}

// judge compares the data of the cluster with the outcomes that were returned: each transaction has written one pair,
// whose value is its name, and some have counted "n" up.
func judge(
	ctx context.Context, t *testing.T, db *app.Client, outcomes map[string]app.Outcome, counted map[string]bool,
) {
	s, err := db.Snapshot(ctx)
	require.NoError(t, err)
	found, count, total := map[string]int{}, 0, ""
	for kv, err := range s.Scan(ctx) {
		require.NoError(t, err)
		if string(kv.Key) == "n" {
			total = string(kv.Value)
			continue
		}
		found[string(kv.Value)]++
		if counted[string(kv.Value)] {
			count++
		}
	}
	require.Equal(t, strconv.Itoa(count), total, "the counter")
	for id, o := range outcomes {
		require.LessOrEqual(t, found[id], 1, id)
		if o != app.Unknown {
			require.Equal(t, o == app.Committed, found[id] == 1, "%s is %v", id, o)
		}
	}
}

func increment(ctx context.Context, tx *app.Txn) error {
	v, err := tx.Get(ctx, []byte("n"))
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	n, _ := strconv.Atoi(string(v))
	return tx.Put([]byte("n"), []byte(strconv.Itoa(n+1)))
}

// Whatever stores answer, a raw write that is reported as not applied is never executed, and one that is reported as
// applied was; for batches that holds for each key.
func TestRawWritesAreToldTruly(t *testing.T) {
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
				ctx, cancel := hurried(w, random)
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
