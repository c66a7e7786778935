package scenarios_test

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The stores' requests show which methods read, so a new method that does not report its reads to core fails here.
// After a read, a pessimistic transaction overwrites no newer version of any key, and a serializable one validates the
// key.
func TestEachMethodThatReadsIsRecorded(t *testing.T) {
	t.Parallel()
	readers := 0
	for _, name := range methodNames[*tikvx.Txn]() {
		for written, option := range map[string]tikvx.TxnOption{"z": tikvx.Pessimistic(), "a": tikvx.Serializable()} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "a", "old")
				reads := name == "Snapshot" && written == "z" // the application reads later
				for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbBatchGet, ports.VerbScan, ports.VerbCoprocessor} {
					w.Intercept(verb, func(*sim.Exchange) { reads = true })
				}
				tx := beginWith(w, db, option)
				defer tx.Rollback(w.Context()) //nolint:errcheck // no other call runs
				if err := txnCalls(w.Context(), b("a"))[name](tx); reads {
					readers++
					w.NoErr(errors.Join(err, tx.Put(b("z"), b("own"))))
					commitPairs(w, db, written, "")
					require.Equal(w, "conflict", commitVerdict(w, tx), "%s, and a rival deletes %s", name, written)
				}
			})
		}
	}
	require.GreaterOrEqual(t, readers, 13)
}

// incrementAfterRival increments the counter b, which the transaction has read as value, and commits. The transaction
// must have seen the rival's 100.
func incrementAfterRival(w *simtest.World, db *tikvx.Client, tx *tikvx.Txn, value []byte) {
	n, _ := strconv.Atoi(string(value))
	w.NoErr(finishTxn(w, tx, tx.Put(b("b"), b(strconv.Itoa(n+1)))))
	require.Equal(w, "101", newestValue(w, db, "b"))
}

func TestOpenScanFollowsALatePessimistic(t *testing.T) {
	t.Parallel()
	for _, begin := range []tikvx.TxnOption{tikvx.Pessimistic(), nil} {
		for _, refresh := range []txnStep{
			func(ctx context.Context, tx *tikvx.Txn) error { return errorOf(tx.Advance(ctx)) },
			func(ctx context.Context, tx *tikvx.Txn) error { return errorOf(tx.GetForUpdate(ctx, b("b"))) },
		} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				ctx := w.Context()
				commitPairs(w, db, "a", "1", "b", "1")
				tx := beginWith(w, db, begin)
				it := tx.Iterator(ctx)
				require.True(w, it.Next())
				var last tikvx.KV
				for kv, err := range tx.Scan(ctx) {
					w.NoErr(err)
					if last = kv; string(kv.Key) == "a" {
						commitPairs(w, db, "b", "100")
						w.NoErr(errors.Join(tx.Configure(tikvx.Pessimistic()), refresh(ctx, tx)))
					}
				}
				require.True(w, it.Next())
				require.Equal(w, last.Value, it.Value())
				incrementAfterRival(w, db, tx, it.Value())
			})
		}
	}
}

func TestMarkBeforeALatePessimisticIsProtected(t *testing.T) {
	t.Parallel()
	for _, begin := range []tikvx.TxnOption{tikvx.Pessimistic(), nil} {
		for _, advance := range []bool{true, false} {
			for rivalKey, want := range map[string]error{"b": tikvx.ErrTxnAborted, "other": nil} {
				run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
					ctx := w.Context()
					commitPairs(w, db, "b", "1")
					tx := beginWith(w, db, begin)
					w.NoErr(errors.Join(getKey("b")(ctx, tx), putPairs(tx, "b=1"), tx.Mark(b("b"), app.Unchanged, 0)))
					w.NoErr(tx.Configure(tikvx.Pessimistic()))
					commitPairs(w, db, rivalKey, "100")
					now, err := db.Timestamp(ctx)
					at := app.LockAt(now)
					if advance {
						at, err = nil, errorOf(tx.Advance(ctx))
					}
					w.NoErr(err)
					require.ErrorIs(w, finishTxn(w, tx, errorOf(tx.GetForUpdate(ctx, b("b"), at))), want)
				})
			}
		}
	}
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// However a scan ends, it keeps no overwritten value, and no copy of own keys that earlier scans have passed. The test
// is not parallel, because it measures the heap.
func TestFinishedScansKeepNoOverwrittenValues(t *testing.T) {
	const rounds, documentSize = 200, 100 << 10
	for name, scan := range map[string]txnStep{
		"to its end": scanFirst(0, tikvx.Prefix(b("empty/"))),
		"left":       scanFirst(1, tikvx.KeysOnly()),
		"Limit":      scanFirst(0, tikvx.KeysOnly(), tikvx.Limit(1)),
		"own keys":   scanFirst(0, tikvx.KeysOnly()),
		"closed": func(ctx context.Context, tx *tikvx.Txn) error {
			it := tx.Iterator(ctx, tikvx.KeysOnly())
			it.Next()
			return it.Close()
		},
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			tx, document, before := beginWith(w, db, tikvx.Serializable()), make([]byte, documentSize), liveHeap()
			for i := range rounds {
				key := append(b("key/"+strconv.Itoa(i)), document[:500]...)
				w.NoErr(errors.Join(scan(w.Context(), tx), tx.Put(b("document"), document), tx.Put(key, b("1"))))
			}
			require.Less(w, liveHeap()-before, rounds*documentSize/5, name)
			require.Equal(w, "ok", commitVerdict(w, tx))
		})
	}
}

// A key that an earlier scan has passed as an own write is a stored key for a scan after that write was undone.
func TestScanAfterAnUndoneWriteValidatesTheKey(t *testing.T) {
	t.Parallel()
	for rivalKey, want := range map[string]string{"k/a": "conflict", "other": "ok"} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, scan := w.Context(), scanFirst(0, tikvx.Prefix(b("k/")))
			commitPairs(w, db, "k/a", "old")
			tx := beginWith(w, db, tikvx.Serializable())
			w.NoErr(undone(func(ctx context.Context, tx *tikvx.Txn) error {
				return errors.Join(putPairs(tx, "k/a=own"), scan(ctx, tx))
			})(ctx, tx))
			w.NoErr(errors.Join(scan(ctx, tx), putPairs(tx, "z=own")))
			commitPairs(w, db, rivalKey, "new")
			require.Equal(w, want, commitVerdict(w, tx))
		})
	}
}
