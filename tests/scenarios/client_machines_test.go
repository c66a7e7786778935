package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// contractSeeds is the number of seeds under which the state machines are monitored.
const contractSeeds = 32

// Random calls of every kind run under faults and with short deadlines, while a [smtest.Monitor] checks each step. The
// calls must reach every state machine in the source code.
func TestAllStateMachinesKeepTheContractUnderFaults(t *testing.T) {
	t.Parallel()
	monitor := smtest.NewMonitor(t)
	monitor.Idle = awaitsItsCaller
	splits := append([][]byte{b("b"), b("d")}, spreadKeys...)
	for seed := range sized[uint64](contractSeeds, 4) {
		cfg := sim.Config{Faults: sim.AllFaults, Splits: splits, RawKeys: seed%4 == 3, NoGCStates: seed%3 == 1}
		calls := transactionalCalls
		if cfg.RawKeys {
			calls = randomRawCalls
		}
		result := simtest.Try(t, cfg, seed, func(w *simtest.World, _ *tikvx.Client) {
			opts := []tikvx.ClientOption{app.WithVisitor(monitor)}
			if seed%2 == 0 {
				opts = append(opts, app.FastCommits())
			}
			db := w.Client("monitored", opts...)
			for i := range 4 {
				w.Go(fmt.Sprint("caller-", i), func(ctx context.Context) error {
					callAtRandom(ctx, w, db, calls)
					return nil
				})
			}
			w.WaitFor(simtest.Turmoil, 10*time.Minute)
		})
		require.Empty(t, result.Failures, "seed %d", seed)
		require.False(t, t.Failed(), "seed %d", seed)
	}
	if !testing.Short() { // a short run has too few cases
		require.Equal(t, machinesInSource(t), monitor.Machines())
	}
}

// awaitsItsCaller reports whether a state machine is in one of the few states that only its caller can advance.
func awaitsItsCaller(m sm.Machine) bool {
	idle := []string{"gc.Barrier resting", "direct.StoreCall yielded", "txn.Load resting", "copr.Query yielding"}
	return slices.ContainsFunc(idle, func(state string) bool { return strings.HasPrefix(m.String(), state) })
}

// machinesInSource returns the sorted names of all state machines that report their steps in the library.
func machinesInSource(t *testing.T) []string {
	t.Helper()
	visit, names := regexp.MustCompile(`env\.Visit\("([^"]+)"`), map[string]bool{}
	module := os.DirFS("../..")
	for _, dir := range []string{"app", "core", "internal"} {
		require.NoError(t, fs.WalkDir(module, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(module, path)
			for _, found := range visit.FindAllSubmatch(text, -1) {
				names[string(found[1])] = true
			}
			return err
		}))
	}
	return slices.Sorted(maps.Keys(names))
}

// randomCall calls the client with the given keys. It may fail.
type randomCall func(ctx context.Context, db *tikvx.Client, keys [][]byte) error

// callAtRandom makes calls with a few keys that all callers share, and with deadlines from one round trip to seconds.
func callAtRandom(ctx context.Context, w *simtest.World, db *tikvx.Client, calls []randomCall) {
	timeouts := []time.Duration{5 * time.Second, time.Second, 100 * time.Millisecond, 3 * time.Millisecond}
	for range 12 {
		keys := make([][]byte, 1+w.Choose(4))
		for i := range keys {
			keys[i] = []byte{byte('a' + w.Choose(6))}
		}
		limited, cancel := context.WithTimeout(ctx, timeouts[w.Choose(len(timeouts))])
		err := calls[w.Choose(len(calls))](limited, db, keys)
		if id, unknown := tikvx.TxnIDOf(err); unknown {
			_, err = db.ResolveOutcome(ctx, id)
		}
		cancel()
		if errors.Is(err, tikvx.ErrInternal) || errors.Is(err, tikvx.ErrMisuse) {
			w.Errorf("%v", err)
		}
	}
}

var contractRange = tikvx.KeyRange{Start: b("a"), End: b("g")}

// spreadKeys are each in their own region. There are enough of them to reach a command's concurrency limit.
var spreadKeys = func() (keys [][]byte) {
	for i := range fanout.FirstPace + 4 {
		keys = append(keys, fmt.Appendf(nil, "s%02d", i))
	}
	return keys
}()

var transactionalCalls = []randomCall{
	directCalls,
	updateWith(readAndWrite),
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		now, err := db.Timestamp(ctx)
		if err != nil {
			return err
		}
		return loopError(db.Watch(ctx, contractRange, now, tikvx.WatchBuffer(1<<10)))
	},
	updateWith(func(_ context.Context, tx *tikvx.Txn, _ [][]byte) error { return putAll(tx, spreadKeys) }),
	updateWith(func(ctx context.Context, tx *tikvx.Txn, _ [][]byte) error {
		return errors.Join(putAll(tx, spreadKeys), tx.Flush(ctx))
	}, tikvx.Pipelined()),
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		return errorOf(dump.Write(ctx, db, io.Discard, dump.WriteOptions{Range: contractRange, NoBarrier: true}))
	},
	updateWith(readAndWrite, tikvx.HoldGC(), tikvx.TwoPhaseOnly()),
	updateWith(readAndWrite, tikvx.CheckCommitTS(func(ts ports.Timestamp) bool { return ts%4 != 0 })),
	updateWith(readAndWrite, tikvx.ResourceGroup("default")),
	updateWith(readAndWrite, tikvx.Pessimistic()),
	updateWith(func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
		_, err := tx.BatchGet(ctx, keyList("a", "e"))
		return errors.Join(err, loopError(tx.Scan(ctx, tikvx.Range(b("a"), b("e")))), putAll(tx, keys))
	}, tikvx.Serializable()),
	updateWith(lockAndWrite(), tikvx.Pessimistic()),
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		// Hold the lock long enough for a fault to make the store lose it, and for a heartbeat to detect the loss.
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Lock(ctx, keys[:1])
			if err == nil {
				time.Sleep(4 * time.Second)
			}
			return err
		}, tikvx.Pessimistic())
	},
	updateWith(lockAndWrite(tikvx.NoWait()), tikvx.Pessimistic()),
	updateWith(lockAndWrite(tikvx.ReturnValues()), tikvx.Pessimistic()),
	updateWith(func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
		return tx.Statement(ctx, func(ctx context.Context) error { return lockAndWrite()(ctx, tx, keys) })
	}, tikvx.Pessimistic()),
	updateWith(func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
		if _, err := tx.Lock(ctx, [][]byte{b("g")}); err != nil {
			return err
		}
		_, err := tx.Lock(ctx, keys, tikvx.Shared())
		return err
	}, tikvx.Pessimistic()),
	updateWith(func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
		for range 2 {
			if err := errors.Join(putAll(tx, keys), tx.Flush(ctx)); err != nil {
				return err
			}
		}
		_, err := tx.BatchGet(ctx, [][]byte{keys[0], b("g")})
		return err
	}, tikvx.Pipelined()),
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		s, err := db.Snapshot(ctx, tikvx.ReplicaRead(tikvx.Mixed))
		if err != nil {
			return err
		}
		_, err = s.Get(ctx, keys[0])
		plan := query.Plan{Kind: query.PlanDAG, Data: b(sim.PlanAscending)}
		parts := query.Coprocess(ctx, s, plan, []tikvx.KeyRange{contractRange}, query.Pages(1, 2), query.ByBucket())
		return errors.Join(err, loopError(s.Scan(ctx, tikvx.PageSize(2))), loopError(parts), db.Ping(ctx))
	},
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		_, split := db.Admin().SplitRegions(ctx, keys)
		_, versions := db.Admin().Versions(ctx, keys[0])
		_, waits := db.Admin().LockWaits(ctx)
		_, deleted := db.Admin().DeleteRange(ctx, tikvx.PrefixRange(b("z")))
		return errors.Join(split, versions, waits, deleted)
	},
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		start, err := db.Timestamp(ctx)
		if err == nil {
			_, err = db.AbortTxn(ctx, tikvx.TxnID{StartTS: start, Primary: keys[0]})
		}
		return err
	},
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		now, err := db.Timestamp(ctx)
		if err != nil {
			return err
		}
		_, resolved := db.Admin().ResolveLocks(ctx, contractRange, now)
		_, state := db.Admin().GCState(ctx)
		return errors.Join(resolved, state)
	},
}

// txnBody runs the operations of a transaction on the given keys.
type txnBody func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error

func updateWith(body txnBody, opts ...tikvx.TxnOption) randomCall {
	return func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error { return body(ctx, tx, keys) }, opts...)
	}
}

func readAndWrite(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
	if _, err := tx.BatchGet(ctx, keys); err != nil {
		return err
	}
	return putAll(tx, keys)
}

// lockAndWrite locks the first key, and holds it for a while before it locks the others.
func lockAndWrite(opts ...tikvx.LockOption) txnBody {
	return func(ctx context.Context, tx *tikvx.Txn, keys [][]byte) error {
		if _, err := tx.Lock(ctx, keys[:1], opts...); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
		if _, err := tx.Lock(ctx, keys, opts...); err != nil {
			return err
		}
		return putAll(tx, keys)
	}
}

var randomRawCalls = []randomCall{
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		_, err := db.Raw().Get(ctx, keys[0])
		return errors.Join(err, db.Raw().Put(ctx, keys[0], b("v")))
	},
	func(ctx context.Context, db *tikvx.Client, keys [][]byte) error {
		_, err := db.Raw().BatchGet(ctx, keys)
		return errors.Join(err, db.Raw().BatchDelete(ctx, keys))
	},
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		ranges := []tikvx.KeyRange{tikvx.PrefixRange(b("a")), tikvx.PrefixRange(b("e")), tikvx.PrefixRange(b("f"))}
		return errors.Join(loopError(db.Raw().Scan(ctx)), loopError(db.Raw().ScanRanges(ctx, ranges)))
	},
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		_, err := db.Raw().Checksum(ctx, contractRange)
		return errors.Join(err, db.Raw().DeleteRange(ctx, contractRange.Start, contractRange.End))
	},
	func(ctx context.Context, db *tikvx.Client, _ [][]byte) error {
		return loopError(db.Raw().Coprocessor(ctx, "plugin", "*", contractRange, nil))
	},
}
