package scenarios_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// txnKinds lists the kinds of transactions. A pipelined transaction's earlier writes are buffered, in flight or
// flushed. The other kinds may be serializable.
var txnKinds = []struct {
	kind, state string
	opts        []tikvx.TxnOption
}{
	{"optimistic", "", nil},
	{"pessimistic", "", []tikvx.TxnOption{tikvx.Pessimistic()}},
	{"optimistic", "serializable", []tikvx.TxnOption{tikvx.Serializable()}},
	{"pessimistic", "serializable", []tikvx.TxnOption{tikvx.Pessimistic(), tikvx.Serializable()}},
	{"pipelined", "buffered", []tikvx.TxnOption{tikvx.Pipelined()}},
	{"pipelined", "in flight", []tikvx.TxnOption{tikvx.Pipelined(), tikvx.BufferSize(1)}},
	{"pipelined", "flushed", []tikvx.TxnOption{tikvx.Pipelined()}},
}

// txnMethods has a call of each method of Txn. The cluster has a=old, and the transaction has put b=own.
var txnMethods = map[string]struct {
	// rejectedBy lists the kinds of transactions in which the call fails with ErrMisuse and has no effect.
	rejectedBy string
	// For the other kinds, returns is the call's result as text, and leaves is the data after the commit. leaves defaults
	// to "a=old b=own".
	returns, leaves string
	// afterFlush replaces returns if the result differs once b is flushed.
	afterFlush string
	call       func(context.Context, *tikvx.Txn) (any, error)
}{
	"Get": {returns: "own", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) { return tx.Get(ctx, b("b")) }},
	"BatchGet": {returns: "a=old b=own", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return tx.BatchGet(ctx, [][]byte{b("a"), b("b"), b("c")})
	}},
	"Scan": {rejectedBy: "pipelined", returns: "[a b]", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return loopedKeys(tx.Scan(ctx), func(kv tikvx.KV) []byte { return kv.Key })
	}},
	"Iterator": {rejectedBy: "pipelined", returns: "[a b]", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return iteratedKeys(tx.Iterator(ctx))
	}},
	"GetVersion": {returns: "own 0", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		v, err := tx.GetVersion(ctx, b("b"))
		return fmt.Sprintf("%s %d", v.Value, v.TS), err
	}},
	"Exists": {returns: "true", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return tx.Exists(ctx, b("b"))
	}},
	"Snapshot": {
		rejectedBy: "serializable", returns: "a=old",
		call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
			return tx.Snapshot().BatchGet(ctx, [][]byte{b("a"), b("b")})
		},
	},
	"Written": {returns: "own", afterFlush: "nothing", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		w, err := tx.Written(b("b"))
		if errors.Is(err, tikvx.ErrNotFound) {
			return "nothing", nil
		}
		return w.Value, err
	}},
	"Writes": {rejectedBy: "pipelined", returns: "[b]", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return loopedKeys(tx.Writes(), func(w app.Write) []byte { return w.Key })
	}},

	"Put": {leaves: "a=old b=new", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Put(b("b"), b("new"))
	}},
	"Insert": {leaves: "a=old b=own c=new", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Insert(b("c"), b("new"))
	}},
	"Delete": {leaves: "a=old", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Delete(b("b"))
	}},
	"DeleteRange": {leaves: "nothing", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.DeleteRange(ctx, tikvx.AllKeys())
	}},
	"Mark": {rejectedBy: "pipelined", leaves: "a=old", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Mark(b("b"), app.Unchanged, 0)
	}},
	"Flush": {rejectedBy: "optimistic pessimistic", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Flush(ctx)
	}},

	"Lock": {rejectedBy: "pipelined", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return "", errorOf(tx.Lock(ctx, [][]byte{b("a")}))
	}},
	"GetForUpdate": {rejectedBy: "pipelined", returns: "old", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return tx.GetForUpdate(ctx, b("a"))
	}},
	"BatchGetForUpdate": {
		rejectedBy: "pipelined", returns: "a=old b=own",
		call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
			return tx.BatchGetForUpdate(ctx, [][]byte{b("a"), b("b")})
		},
	},
	"AssertExists": {rejectedBy: "pipelined", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.AssertExists(b("a"))
	}},
	"AssertAbsent": {rejectedBy: "pipelined", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.AssertAbsent(b("c"))
	}},
	"Savepoint": {rejectedBy: "pipelined", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Savepoint().Rollback()
	}},
	"Statement": {
		rejectedBy: "optimistic pipelined", leaves: "a=old",
		call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
			return "", tx.Statement(ctx, func(context.Context) error { return tx.Delete(b("b")) })
		},
	},
	"Advance": {
		rejectedBy: "optimistic pipelined serializable", returns: "true",
		call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
			ts, err := tx.Advance(ctx)
			return ts > tx.StartTS(), err
		},
	},

	"Finished": {returns: "false", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.Finished(), nil
	}},
	"IsPessimistic": {call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		tx.IsPessimistic() // its result depends on the kind, and tests/simrun/pairs checks it
		return "", nil
	}},
	"ReadOnly": {returns: "false", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.ReadOnly(), nil
	}},
	"Configure": {rejectedBy: "pipelined", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Configure(tikvx.TwoPhaseOnly(), tikvx.Pessimistic())
	}},
	"ID": {returns: "true", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		// a pessimistic transaction needs a lock to have an ID; a pipelined transaction rejects Lock
		_, _ = tx.Lock(ctx, [][]byte{b("b")})
		id, err := tx.ID()
		return id.StartTS == tx.StartTS() && string(id.Primary) == "b", err
	}},
	"StartTS": {returns: "true", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.StartTS() > 0, nil
	}},
	"String": {returns: "tikvx.Txn", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.String(), nil
	}},
	"GoString": {returns: "tikvx.Txn", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.GoString(), nil
	}},
	"Len": {returns: "1", afterFlush: "0", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.Len(), nil
	}},
	"Size": {returns: "4", afterFlush: "0", call: func(_ context.Context, tx *tikvx.Txn) (any, error) {
		return tx.Size(), nil
	}},
	"Commit": {call: func(ctx context.Context, tx *tikvx.Txn) (any, error) { return "", errorOf(tx.Commit(ctx)) }},
	"Rollback": {leaves: "a=old", call: func(ctx context.Context, tx *tikvx.Txn) (any, error) {
		return "", tx.Rollback(ctx)
	}},
}

// resultText formats the result of a call.
func resultText(result any) string {
	switch r := result.(type) {
	case []byte:
		return string(r)
	case tikvx.Pairs:
		var pairs []string
		for _, kv := range r {
			pairs = append(pairs, fmt.Sprintf("%s=%s", kv.Key, kv.Value))
		}
		return cmp.Or(strings.Join(pairs, " "), "nothing")
	}
	return fmt.Sprint(result)
}

// committedText returns all committed pairs as text.
func committedText(w *simtest.World, db *tikvx.Client) string {
	snap, err := db.Snapshot(w.Context())
	w.NoErr(err)
	var pairs tikvx.Pairs
	for kv, err := range snap.Scan(w.Context()) {
		w.NoErr(err)
		pairs = append(pairs, kv)
	}
	return resultText(pairs)
}

func TestEachKindOfTxnSupportsOrRejectsEachMethod(t *testing.T) {
	t.Parallel()
	require.Equal(t, methodNames[*tikvx.Txn](), slices.Sorted(maps.Keys(txnMethods)), "each method needs a row")
	for name, m := range txnMethods {
		for _, k := range txnKinds {
			t.Run(strings.TrimSpace(name+"/"+k.kind+" "+k.state), func(t *testing.T) {
				run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
					ctx := w.Context()
					w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("a"), b("old")) }))
					tx, err := db.Begin(ctx, k.opts...)
					w.NoErr(err)
					w.NoErr(tx.Put(b("b"), b("own")))
					returns := m.returns
					if k.state == "flushed" {
						returns = cmp.Or(m.afterFlush, returns)
						w.NoErr(tx.Flush(ctx))
					}

					result, err := m.call(ctx, tx)
					leaves := "a=old b=own"
					if by := strings.Fields(m.rejectedBy); slices.Contains(by, k.kind) || slices.Contains(by, k.state) {
						if !errors.Is(err, tikvx.ErrMisuse) {
							w.Errorf("the call: %v, want ErrMisuse", err)
						}
					} else if leaves = cmp.Or(m.leaves, leaves); err != nil || resultText(result) != returns {
						w.Errorf("the call: %q, %v; want %q", resultText(result), err, returns)
					}

					if name != "Commit" && name != "Rollback" {
						w.NoErr(errorOf(tx.Commit(ctx)))
					}
					if got := committedText(w, db); got != leaves {
						w.Errorf("it leaves %q, want %q", got, leaves)
					}
				})
			})
		}
	}
}

// serializableCalls says how each call of txnCalls on the key a=old affects a serializable transaction, if a rival then
// tries to delete that key. The methods that are not listed read nothing, and both transactions commit.
var serializableCalls = map[string]string{
	"Get": "conflict", "BatchGet": "conflict", "Exists": "conflict", "Scan": "conflict", "Iterator": "conflict",
	"DeleteRange": "conflict", "Put": "conflict", "Delete": "conflict", "AssertExists": "conflict",
	"Lock": "conflict", "GetForUpdate": "conflict", "BatchGetForUpdate": "conflict",
	"Insert": "conflict", "AssertAbsent": "conflict", "GetVersion": "conflict",
	"Snapshot": "misuse", "Advance": "misuse", "Flush": "misuse", "Statement": "misuse", "Mark": "misuse",
	"Commit": "finished", "Rollback": "finished",
}

func TestSerializableCoversOrRejectsEachMethod(t *testing.T) {
	t.Parallel()
	for _, name := range methodNames[*tikvx.Txn]() {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "old")
			tx := beginWith(w, db, tikvx.Serializable())
			w.NoErr(tx.Put(b("z"), b("own")))
			err := txnCalls(w.Context(), b("a"))[name](tx)
			commitPairs(w, db, "a", "")
			got := "misuse"
			switch {
			case tx.Finished():
				got = "finished"
			case !errors.Is(err, tikvx.ErrMisuse):
				got = commitVerdict(w, tx)
			}
			require.Equal(w, cmp.Or(serializableCalls[name], "ok"), got, name)
		})
	}
}

// txnOptions returns each option of a transaction. ts is a new timestamp.
func txnOptions(ts tikvx.Timestamp) map[string]tikvx.TxnOption {
	return map[string]tikvx.TxnOption{
		"AllowDiskFull": app.AllowDiskFull(), "Assertions": app.Assertions(ports.AssertionsFast),
		"AttemptTimeout": app.AttemptTimeout(time.Second), "BlockReaders": app.BlockReaders(),
		"BufferSize": app.BufferSize(1), "BusyThreshold": app.BusyThreshold(time.Second),
		"CacheTxnReads": app.CacheTxnReads(), "CausalConsistency": app.CausalConsistency(),
		"CommitAfter":     app.CommitAfter(ts + 1<<20),
		"CheckCommitTS":   app.CheckCommitTS(func(ports.Timestamp) bool { return true }),
		"DeferUniqueness": app.DeferUniqueness(), "FailOnLock": app.FailOnLock(), "HighPriority": app.HighPriority(),
		"HoldGC": app.HoldGC(), "Hooks": app.Hooks(), "LowPriority": app.LowPriority(), "MaxFlushes": app.MaxFlushes(1),
		"NotFillCache": app.NotFillCache(), "OnMemory": app.OnMemory(func(int) {}), "Pessimistic": app.Pessimistic(),
		"Pipelined": app.Pipelined(), "PreferStores": app.PreferStores(map[string]string{"zone": "a"}),
		"ReplicaRead": app.ReplicaRead(app.Follower), "ReportCommit": app.ReportCommit(new(app.Commit)),
		"ReportCost": app.ReportCost(new(app.Cost)), "RequestSource": app.RequestSource("test"),
		"ResourceGroup": app.ResourceGroup("default"), "ResourceTag": app.ResourceTag(b("tag")),
		"Serializable": app.Serializable(), "SplitLargeWrites": app.SplitLargeWrites(), "StartAt": app.StartAt(ts),
		"TwoPhaseOnly": app.TwoPhaseOnly(), "TxnLimits": app.TxnLimits(app.Limits{}), "TxnSource": app.TxnSource(1),
		"Unlimited": app.Unlimited(), "VotersOnly": app.VotersOnly(), "TaskID": app.TaskID(1),
		"TraceID": app.TraceID(b("trace"), 0), "CommitWithin": app.CommitWithin(time.Minute),
		"ValidUntil": app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) { return at, nil }),
		"AlsoValidUntil": app.AlsoValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			return at, nil
		}),
	}
}

// txnOptionsInSource returns the sorted names of the functions of app that return an option of a transaction.
func txnOptionsInSource(t *testing.T) (names []string) {
	files, err := filepath.Glob("../../app/*.go")
	require.NoError(t, err)
	declaration := regexp.MustCompile(`(?m)^func ([A-Z]\w*)\(.*\) (Txn|Read|Priority|Request)Option {`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, found := range declaration.FindAllSubmatch(text, -1) {
			names = append(names, string(found[1]))
		}
	}
	return slices.Sorted(slices.Values(names))
}

// With every option but Pipelined, a serializable transaction commits if and only if its read is unchanged. It
// validates on leaders, here in a keyspace.
func TestSerializableCoversOrRejectsEachOption(t *testing.T) {
	t.Parallel()
	names := txnOptionsInSource(t)
	require.Equal(t, names, slices.Sorted(maps.Keys(txnOptions(0))), "each option needs a row")
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		ctx := w.Context()
		db := w.Client("strict", app.FastCommits(), tikvx.WithKeyspace("DEFAULT"), app.WithTxnDefaults(app.Serializable()))
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
			require.False(w, x.Header.ReplicaRead && len(x.Header.ResolvedLocks) > 0, "a validation on a replica")
		})
		for _, name := range names {
			for _, c := range []struct{ written, want string }{{"a", "conflict"}, {"c", "ok"}} {
				ts, err := db.Timestamp(ctx)
				w.NoErr(err)
				tx, err := db.Begin(ctx, txnOptions(ts)[name])
				if name == "Pipelined" {
					require.ErrorIs(w, err, tikvx.ErrMisuse)
					continue
				}
				w.NoErr(err)
				require.ErrorIs(w, tx.Configure(app.Serializable()), tikvx.ErrMisuse)
				require.ErrorIs(w, errorOf(tx.Lock(ctx, keyList("z"), app.LockAt(tx.StartTS()))), tikvx.ErrMisuse)
				w.NoErr(errorOf(tx.BatchGet(ctx, keyList("a"))))
				w.NoErr(errors.Join(errorOf(tx.BatchGet(ctx, keyList("b"))), scanFirst(9, app.Prefix(b("b")))(ctx, tx)))
				w.NoErr(tx.Put(b("z"), b("own")))
				commitPairs(w, db, c.written, name)
				require.Equal(w, c.want, commitVerdict(w, tx), name)
			}
		}
	})
}

// The flushed keys fill more than one page of locks, in several regions, with and without a keyspace. An older
// transaction has also flushed a key into the range.
func TestPipelinedDeleteRangeDeletesFlushedKeys(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]tikvx.ClientOption{"cluster": nil, "keyspace": {tikvx.WithKeyspace("DEFAULT")}} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
				ctx, db := w.Context(), w.Client("loader", opts...)
				w.NoErr(errorOf(db.Admin().SplitRegions(ctx, [][]byte{b("tmp/0100")})))
				other, err := db.Begin(ctx, tikvx.Pipelined())
				w.NoErr(err)
				w.NoErr(errors.Join(other.Put(b("tmp/other"), b("stays")), other.Flush(ctx)))
				w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
					w.NoErr(tx.Put(b("tmp0"), b("stays")))
					for i := range 1500 {
						w.NoErr(tx.Put(fmt.Appendf(nil, "tmp/%04d", i), b("scratch")))
					}
					return tx.DeleteRange(ctx, tikvx.PrefixRange(b("tmp/")))
				}, tikvx.Pipelined(), tikvx.BufferSize(256)))
				w.NoErr(errorOf(other.Commit(ctx)))
				if got := committedText(w, db); got != "tmp/other=stays tmp0=stays" {
					w.Errorf("it leaves %.200q", got)
				}
			})
		})
	}
}

func TestFailedPipelinedDeleteRangeDeletesNothing(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("a"), b("old")) }))
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(errors.Join(tx.Put(b("b"), b("own")), tx.Flush(ctx)))
			w.Script("lose-reply verb=ScanLock times=1000")
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if err := tx.DeleteRange(brief, tikvx.AllKeys()); !errors.Is(err, context.DeadlineExceeded) {
				w.Errorf("DeleteRange: %v", err)
			}
			w.Do(func(world *sim.World) { world.Heal() })
			return nil
		}, tikvx.Pipelined()))
		if got := committedText(w, db); got != "a=old b=own" {
			w.Errorf("it leaves %q", got)
		}
	})
}

// A pipelined transaction commits the same data as an optimistic one with the same writes, for any buffer size.
func TestPipelinedWritesEqualOptimisticOnes(t *testing.T) {
	t.Parallel()
	type write struct {
		Method   string
		Key, End byte
	}
	letter := rapid.ByteRange('a', 'f')
	writes := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) write {
		method := rapid.SampledFrom([]string{"Put", "Delete", "DeleteRange"}).Draw(t, "method")
		x, y := letter.Draw(t, "key"), letter.Draw(t, "end")
		return write{method, min(x, y), max(x, y) + 1}
	}), 1, 20)
	cfg := sim.Config{Splits: [][]byte{b("c")}}
	rapid.Check(t, func(rt *rapid.T) {
		list, size := writes.Draw(rt, "writes"), rapid.IntRange(1, 30).Draw(rt, "buffer size")
		commit := func(opts ...tikvx.TxnOption) (data string) {
			require.Empty(rt, simtest.Try(t, cfg, 0, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
					return errors.Join(tx.Put(b("b"), b("old")), tx.Put(b("e"), b("old")))
				}))
				w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
					for i, c := range list {
						switch key := []byte{c.Key}; c.Method {
						case "Put":
							w.NoErr(tx.Put(key, fmt.Append(nil, i)))
						case "Delete":
							w.NoErr(tx.Delete(key))
						default:
							w.NoErr(tx.DeleteRange(ctx, tikvx.KeyRange{Start: key, End: []byte{c.End}}))
						}
					}
					return nil
				}, opts...))
				data = committedText(w, db)
			}).Failures)
			return data
		}
		require.Equal(rt, commit(), commit(tikvx.Pipelined(), tikvx.BufferSize(size)))
	})
}

// txnCalls returns a call of each method of Txn on one key.
func txnCalls(ctx context.Context, key []byte) map[string]func(*app.Txn) error {
	keys := [][]byte{key}
	return map[string]func(*app.Txn) error{
		"Advance":           func(tx *app.Txn) error { _, err := tx.Advance(ctx); return err },
		"AssertAbsent":      func(tx *app.Txn) error { return tx.AssertAbsent(key) },
		"AssertExists":      func(tx *app.Txn) error { return tx.AssertExists(key) },
		"BatchGet":          func(tx *app.Txn) error { _, err := tx.BatchGet(ctx, keys); return err },
		"BatchGetForUpdate": func(tx *app.Txn) error { _, err := tx.BatchGetForUpdate(ctx, keys); return err },
		"Commit":            func(tx *app.Txn) error { _, err := tx.Commit(ctx); return err },
		"Configure":         func(tx *app.Txn) error { return tx.Configure(app.Pessimistic()) },
		"Delete":            func(tx *app.Txn) error { return tx.Delete(key) },
		"DeleteRange":       func(tx *app.Txn) error { return tx.DeleteRange(ctx, app.KeyRange{Start: key}) },
		"Exists":            func(tx *app.Txn) error { _, err := tx.Exists(ctx, key); return err },
		"Finished":          func(tx *app.Txn) error { tx.Finished(); return nil },
		"Flush":             func(tx *app.Txn) error { return tx.Flush(ctx) },
		"Get":               func(tx *app.Txn) error { _, err := tx.Get(ctx, key); return err },
		"GetForUpdate":      func(tx *app.Txn) error { _, err := tx.GetForUpdate(ctx, key); return err },
		"GetVersion":        func(tx *app.Txn) error { _, err := tx.GetVersion(ctx, key); return err },
		"GoString":          func(tx *app.Txn) error { _ = tx.GoString(); return nil },
		"ID":                func(tx *app.Txn) error { _, err := tx.ID(); return err },
		"Insert":            func(tx *app.Txn) error { return tx.Insert(key, key) },
		"IsPessimistic":     func(tx *app.Txn) error { tx.IsPessimistic(); return nil },
		"Iterator":          func(tx *app.Txn) error { it := tx.Iterator(ctx); it.Next(); it.Close(); return it.Err() },
		"Len":               func(tx *app.Txn) error { tx.Len(); return nil },
		"Lock":              func(tx *app.Txn) error { _, err := tx.Lock(ctx, keys); return err },
		"Mark":              func(tx *app.Txn) error { return tx.Mark(key, app.Unchanged, 0) },
		"Put":               func(tx *app.Txn) error { return tx.Put(key, key) },
		"ReadOnly":          func(tx *app.Txn) error { tx.ReadOnly(); return nil },
		"Rollback":          func(tx *app.Txn) error { return tx.Rollback(ctx) },
		"Savepoint":         func(tx *app.Txn) error { return tx.Savepoint().Rollback() },
		"Scan": func(tx *app.Txn) (err error) {
			for _, err = range tx.Scan(ctx) {
				tx.Len()
			}
			return err
		},
		"Size":      func(tx *app.Txn) error { tx.Size(); return nil },
		"Snapshot":  func(tx *app.Txn) error { _, err := tx.Snapshot().Get(ctx, key); return err },
		"StartTS":   func(tx *app.Txn) error { tx.StartTS(); return nil },
		"Statement": func(tx *app.Txn) error { return tx.Statement(ctx, func(context.Context) error { return nil }) },
		"String":    func(tx *app.Txn) error { _ = tx.String(); return nil },
		"Writes": func(tx *app.Txn) (err error) {
			for _, err = range tx.Writes() {
				tx.Len()
			}
			return err
		},
		"Written": func(tx *app.Txn) error { _, err := tx.Written(key); return err },
	}
}

// A transaction creates parts of its state lazily. In each kind of transaction, any two calls and a commit must finish
// without a panic or an internal error.
func TestNoPairOfTxnCallsCausesAnInternalError(t *testing.T) {
	t.Parallel()
	kinds := map[string]app.TxnOption{"optimistic": nil, "pessimistic": app.Pessimistic(), "pipelined": app.Pipelined()}
	for kind, option := range kinds {
		runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
			calls := txnCalls(ctx, []byte("k"))
			names := slices.Sorted(maps.Keys(calls))
			require.Len(t, names, reflect.TypeFor[*app.Txn]().NumMethod(), "a method has no call")
			for _, first := range names {
				for _, second := range names {
					tx, err := db.Begin(ctx, option)
					require.NoError(t, err)
					for _, name := range []string{first, second, "Commit", "Rollback"} {
						require.NotErrorIs(t, calls[name](tx), app.ErrInternal, "%s: %s, %s", kind, first, second)
					}
				}
			}
		})
	}
}

// A transaction that keeps its locks because it was never finished is logged once, with the source line that locked its
// first key. Finished transactions are not logged.
func TestUnfinishedTransactionsAreLogged(t *testing.T) {
	t.Parallel()
	for _, closing := range []bool{false, true} {
		c := newCluster(t)
		var log bytes.Buffer
		db, _ := c.client("forgetful", app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		c.must(c.beginAndLock(db, "ended").Rollback)
		c.beginAndLock(db, "forgotten")
		c.w.Run(c.w.Now().Add(90*time.Second), nil)
		if closing {
			c.must(db.Close)
		} else {
			for _, k := range []string{"a", "b"} {
				c.must(c.beginAndLock(db, k).Rollback)
			}
			c.must(func(ctx context.Context) error {
				return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					_, err := tx.Lock(ctx, keyList("c"))
					return err
				}, app.Pessimistic())
			})
		}
		require.Equal(t, 1, strings.Count(log.String(), "was not ended"), log.String())
		require.Contains(t, log.String(), "tests/scenarios/txn_lock_test.go:")
	}
}

// The warning needs no other call of the client, and the transaction can still commit.
func TestHangingUpdateIsLogged(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		var log bytes.Buffer
		db := w.Client("hanging", app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))), app.WithDefaultTimeout(time.Hour))
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
			w.NoErr(errorOf(tx.Lock(ctx, keyList("k"))))
			time.Sleep(59 * time.Second)
			require.Empty(w, log.String())
			for _, d := range []time.Duration{16 * time.Second, 2 * time.Minute} {
				time.Sleep(d)
				require.Regexp(w, oneUnfinishedWarning, log.String())
				require.Equal(w, 1, storedLocks(w))
			}
			return tx.Put(b("k"), b("v"))
		}, app.Pessimistic()))
	})
}

const oneUnfinishedWarning = `^.*was not ended.*tests/scenarios/txn_calls_test.go:\d+"?\n$`

// A pipelined transaction holds locks from its first flush on, but is logged only when it has stopped flushing.
func TestUnfinishedPipelinedTxnIsReported(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
		var log bytes.Buffer
		db := w.Client("loading", app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
			for _, key := range keyList("a", "b", "c") {
				w.NoErr(tx.Put(key, b("value")))
				time.Sleep(45 * time.Second)
			}
			require.Empty(w, log.String())
			time.Sleep(time.Minute)
			require.Regexp(w, oneUnfinishedWarning, log.String())
			return nil
		}, app.Pipelined(), app.BufferSize(2)))
	})
}
