package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func seedCount(short, long uint64) uint64 {
	if testing.Short() {
		return short
	}
	return long
}

// contend runs six tasks on two clients, of which one has fast commits. Their calls time out under faults.
func contend(w *simtest.World, db *app.Client, task func(ctx context.Context, db *app.Client, i int)) {
	clients := []*app.Client{db, w.Client("fast", app.FastCommits())}
	for i := range 6 {
		w.Go(fmt.Sprint("task-", i), func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			task(ctx, clients[i%2], i)
			return nil
		})
	}
	w.Wait()
}

// recipe returns the ith transaction of an application. Without safe it omits the step that prevents write skew.
type recipe func(i int, safe, pessimistic bool) access

// leave lets doctor "b" or "d" go off call if the other stays. protect is called before the write.
func leave(protect func(ctx context.Context, tx *app.Txn, other []byte) error) recipe {
	return func(i int, safe, _ bool) access {
		doctor, other := k("bd"[i%2:][:1]), k("db"[i%2:][:1])
		return func(ctx context.Context, tx *app.Txn) error {
			v, err := tx.Get(ctx, other)
			if err == nil && safe {
				err = protect(ctx, tx, other)
			}
			if err != nil || string(v) != "old" {
				return err
			}
			return tx.Put(doctor, []byte("no"))
		}
	}
}

func lock(ctx context.Context, tx *app.Txn, key []byte, opts ...app.LockOption) error {
	return second(tx.Lock(ctx, [][]byte{key}, opts...))
}

// foreignKey adds children of the parent "b", or deletes the parent if it has none.
func foreignKey(i int, safe, pessimistic bool) access {
	return func(ctx context.Context, tx *app.Txn) error {
		var opts []app.LockOption
		child := i%3 > 0
		if child && pessimistic {
			opts = append(opts, app.Shared())
		}
		exists, err := tx.Exists(ctx, k("b"))
		if exists && safe {
			err = lock(ctx, tx, k("b"), opts...)
		}
		if err != nil || !exists {
			return err
		}
		if child {
			return tx.Put(k(fmt.Sprint("g", i)), k("b"))
		}
		for _, err := range tx.Scan(ctx, app.Prefix(k("g"))) {
			return err
		}
		return tx.Delete(k("b"))
	}
}

// uniqueIndex adds a row unless one exists.
func uniqueIndex(i int, safe, _ bool) access {
	return func(ctx context.Context, tx *app.Txn) error {
		for _, err := range tx.Scan(ctx, app.Prefix(k("g"))) {
			return err
		}
		if safe {
			if err := tx.Insert(k("a"), k("")); err != nil {
				return err
			}
		}
		return tx.Put(k(fmt.Sprint("g", i)), k(""))
	}
}

// The recipes are those of docs/transactions.md#preventing-write-skew.
func TestRequireSerializableAcceptsTheCheaperRecipes(t *testing.T) {
	for name, r := range map[string]recipe{
		"write back": leave(func(ctx context.Context, tx *app.Txn, other []byte) error {
			v, err := tx.Get(ctx, other)
			if err != nil {
				return err
			}
			return tx.Put(other, v)
		}),
		"lock":         leave(func(ctx context.Context, tx *app.Txn, other []byte) error { return lock(ctx, tx, other) }),
		"guard key":    leave(func(_ context.Context, tx *app.Txn, _ []byte) error { return tx.Put(k("a"), k("")) }),
		"locked guard": leave(func(ctx context.Context, tx *app.Txn, _ []byte) error { return lock(ctx, tx, k("a")) }),
		"foreign key":  foreignKey,
		"unique index": uniqueIndex,
	} {
		run := func(safe bool, faults sim.FaultSet, seed uint64) []simtest.Failure {
			cfg := sim.Config{Faults: faults, Splits: [][]byte{k("c")}}
			return simtest.Try(t, cfg, seed, func(w *simtest.World, db *app.Client) {
				update(w, db, fill)
				w.RequireSerializable()
				contend(w, db, func(ctx context.Context, db *app.Client, i int) {
					var opts []app.TxnOption
					if (5*seed)>>(i%3)&1 == 1 {
						opts = append(opts, app.Pessimistic())
					}
					_ = db.Update(ctx, r(i, safe, opts != nil), opts...)
				})
			}).Failures
		}
		require.Contains(t, fmt.Sprint(run(false, 0, 0)), "no serial order", name)
		for seed := range seedCount(2, 16) {
			require.Empty(t, run(true, sim.AllFaults, seed), "%s, seed %d", name, seed)
		}
	}
}

// program is a random transaction, with the results that its application has seen.
type program struct {
	start ports.Timestamp
	// steps run the reads and writes again on a map, and report whether the results are the same.
	steps     []func(data map[string]string) bool
	committed bool
}

const programKeys = "bdf"

// step makes one random call. With unique each write has a value of its own, and none deletes.
func (p *program) step(ctx context.Context, tx *app.Txn, random *rand.Rand, unique bool) error {
	key, value := string(k(programKeys[random.IntN(3):][:1])), fmt.Sprint(random.IntN(2))
	if unique {
		value = fmt.Sprint(p.start, len(p.steps))
	}
	switch kind := random.IntN(7); {
	case kind < 2:
		get := tx.Get
		if kind == 1 {
			get = func(ctx context.Context, key []byte) ([]byte, error) { return tx.GetForUpdate(ctx, key) }
		}
		seen, err := get(ctx, []byte(key))
		p.steps = append(p.steps, func(data map[string]string) bool { return data[key] == string(seen) })
		return ignoreAbsence(seen, err)
	case kind < 4:
		return p.scan(ctx, tx, 1+random.IntN(4), random.IntN(2) == 0, random.IntN(3) == 0)
	case kind == 4 && !unique:
		p.steps = append(p.steps, func(data map[string]string) bool { delete(data, key); return true })
		return tx.Delete([]byte(key))
	}
	p.steps = append(p.steps, func(data map[string]string) bool { data[key] = value; return true })
	return tx.Put([]byte(key), []byte(value))
}

func (p *program) scan(ctx context.Context, tx *app.Txn, limit int, reverse, keysOnly bool) error {
	opts := []app.ScanOption{app.Prefix(k("")), app.Limit(limit)}
	if reverse {
		opts = append(opts, app.Reverse())
	}
	if keysOnly {
		opts = append(opts, app.KeysOnly())
	}
	var seen []string
	for kv, err := range tx.Scan(ctx, opts...) {
		if err != nil {
			return err
		}
		seen = append(seen, string(kv.Key)+string(kv.Value))
	}
	p.steps = append(p.steps, func(data map[string]string) bool {
		pairs := slices.Sorted(maps.Keys(data))
		if reverse {
			slices.Reverse(pairs)
		}
		for i := 0; i < len(pairs) && !keysOnly; i++ {
			pairs[i] += data[pairs[i]]
		}
		return slices.Equal(seen, pairs[:min(limit, len(pairs))])
	})
	return nil
}

// replayable tries all orders of the programs. writers has the start timestamps of each key's remaining writers.
func replayable(programs []*program, data map[string]string, writers [][]ports.Timestamp) bool {
	for i, p := range programs {
		next, rest, fits := maps.Clone(data), slices.Clone(writers), true
		for _, step := range p.steps {
			fits = step(next) && fits
		}
		for key := range rest {
			at := slices.Index(rest[key], p.start)
			if at == 0 {
				rest[key] = rest[key][1:]
			}
			fits = fits && at <= 0
		}
		if fits && replayable(slices.Delete(slices.Clone(programs), i, i+1), next, rest) {
			return true
		}
	}
	return len(programs) == 0
}

// randomHistory runs random transactions under faults. It returns the run's failures, and whether the committed
// transactions can be replayed in some order.
func randomHistory(t *testing.T, seed uint64, unique bool, opts ...app.TxnOption) (_ []simtest.Failure, serial bool) {
	cfg := sim.Config{Faults: sim.AllFaults, Splits: [][]byte{k("c")}}
	r := simtest.Try(t, cfg, seed, func(w *simtest.World, db *app.Client) {
		w.RequireSerializable()
		programs := make([]*program, 6)
		contend(w, db, func(ctx context.Context, db *app.Client, i int) {
			random, opts := rand.New(rand.NewPCG(seed, uint64(i))), slices.Clip(opts)
			if random.IntN(2) == 0 {
				opts = append(opts, app.Pessimistic())
			}
			programs[i] = new(program)
			err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
				*programs[i] = program{start: tx.StartTS()}
				for n := 1 + random.IntN(3); n > 0 && err == nil; n-- {
					err = programs[i].step(ctx, tx, random, unique)
					for range random.IntN(3) {
						_, _ = db.Timestamp(ctx) // lets the other transactions run
					}
				}
				return err
			}, opts...)
			if id, ok := app.TxnIDOf(err); ok {
				_, err = db.ResolveOutcome(w.Context(), id)
			}
			programs[i].committed = err == nil
		})
		now, err := db.Timestamp(w.Context())
		w.NoErr(errors.Join(err, second(db.Admin().ResolveLocks(w.Context(), app.KeyRange{}, now))))
		writers := make([][]ports.Timestamp, len(programKeys))
		for i, name := range strings.Split(programKeys, "") {
			w.Do(func(world *sim.World) {
				for _, v := range slices.Backward(world.Versions(k(name))) {
					writers[i] = append(writers[i], v.StartTS)
				}
			})
		}
		committed := slices.DeleteFunc(programs, func(p *program) bool { return !p.committed })
		serial = replayable(committed, map[string]string{}, writers)
	})
	return r.Failures, serial
}

func TestRequireSerializableAgreesWithAReplayInEveryOrder(t *testing.T) {
	// About one history in five has a cycle. The seeds continue until both verdicts have been compared.
	cycles, seed := 0, uint64(0)
	for ; seed < seedCount(4, 40) || cycles == 0 && seed < 60; seed++ {
		failures, serial := randomHistory(t, seed, true)
		require.Equal(t, serial, failures == nil, "seed %d: %v", seed, failures)
		if !serial {
			require.Contains(t, failures[0].Text, "no serial order")
			cycles++
		}
		if seed >= seedCount(4, 40) {
			continue
		}
		// With repeated values, a replay can explain a read by a version that the transaction cannot have seen.
		failures, serial = randomHistory(t, seed, false)
		require.True(t, serial || failures != nil, "seed %d", seed)
		failures, serial = randomHistory(t, seed, false, app.Serializable())
		require.Empty(t, failures, "seed %d", seed)
		require.True(t, serial, "seed %d", seed)
	}
	t.Log(cycles, "of", seed, "histories have a cycle")
	require.Positive(t, cycles)
}
