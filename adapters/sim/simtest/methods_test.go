package simtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

// The rows of methods that need no program.
var (
	constant  = row{reason: "its result is fixed when the client opens"}
	makesView = row{reason: "it sends nothing, and the methods of its result have rows"}
	local     = row{reason: "it uses only the memory of its receiver"}
	shared    = row{reason: "it reads memory that other goroutines change, which counts as a shared variable"}
)

// methodRows has a row for each public method of the client.
func methodRows() map[string]row {
	rows := map[string]row{
		"Client.Keyspace": constant, "Client.Limits": constant, "Raw.Limits": constant, "Admin.ClusterID": constant,
		"Client.String": constant, "Txn.String": constant, "Lease.String": constant,
		"Client.GoString": constant, "Txn.GoString": constant, "Lease.GoString": constant,

		"Client.Admin": makesView, "Client.Raw": makesView, "Raw.With": makesView, "Raw.WithParallel": makesView,
		"Admin.Raw": makesView, "Admin.WithParallel": makesView, "Snapshot.With": makesView, "Txn.Savepoint": makesView,
		"Admin.IgnoringBackups": makesView,

		"Txn.Configure": local, "Txn.Finished": local, "Txn.Len": local, "Txn.Mark": local, "Txn.ReadOnly": local,
		"Txn.IsPessimistic": local, "Txn.Size": local, "Txn.Writes": local, "Txn.Written": local,
		"Savepoint.Before": local, "Savepoint.Release": local, "Savepoint.Rollback": local, "Savepoint.Writes": local,
		"Iterator.Close": local, "Iterator.Err": local, "Iterator.Key": local, "Iterator.Value": local,
		"Iterator.Next": {reason: "the rows of the three methods that return an iterator call it"},
		"Iterator.Seek": {reason: "it changes only the memory of its receiver, and then calls Next"},

		"Client.CachedRegions": shared, "Client.Done": shared, "Client.FlightRecord": shared, "Client.Health": shared,
		"Client.Usage": shared, "Client.Waiting": shared, "Hold.Lost": shared, "Lease.Context": shared,
	}
	for _, part := range []map[string]row{opaqueRows(), readRows(), writeRows(), lockRows(), rawRows(), leaseRows()} {
		maps.Copy(rows, part)
	}
	for name, r := range guardRows() {
		if strings.Contains(name, ".") {
			rows[name] = r
		}
	}
	return rows
}

func TestEachMethodHasARow(t *testing.T) {
	var methods []string
	for _, receiver := range []any{
		new(app.Client), new(app.Txn), new(app.Snapshot), new(app.Raw), new(app.Admin), new(app.Iterator),
		new(app.Savepoint), new(app.Hold), new(lease.Lease),
	} {
		typ := reflect.TypeOf(receiver)
		for method := range typ.Methods() {
			methods = append(methods, typ.Elem().Name()+"."+method.Name)
		}
	}
	require.ElementsMatch(t, methods, slices.Collect(maps.Keys(methodRows())))
}

func TestOutcomesOfEachMethod(t *testing.T) {
	rows := methodRows()
	for i, name := range slices.Sorted(maps.Keys(rows)) {
		if rows[name].reason == "" && (!testing.Short() || i%16 == 0) {
			t.Run(name, rows[name].check)
		}
	}
}

// A conflict splits the deletion into batches. The second deletes a key that was written after the first.
func TestEachBatchOfADeletionIsAStep(t *testing.T) {
	got := allOrders(t, func(w *World, db *app.Client) string {
		s := scene{w.Context(), w, db}
		txnData(s)
		insertion := s.begin()
		w.NoErr(insertion.Put(keyZ, newValue))
		rewrite := s.begin()
		w.NoErr(rewrite.Put(keyX, newValue))
		return s.run(func(s scene) string {
			return fmt.Sprint(must(db.DeleteRange(s, app.AllKeys())).Items)
		}, func(s scene) string {
			_, _ = rewrite.Commit(s) // it conflicts if the deletion comes first
			seen := readX(s)
			must(insertion.Commit(s))
			return seen
		})
	})
	require.Contains(t, got.outcomes, "3/key-not-found")
}

// opaqueRows has the calls that switch Reduce off, whatever their arguments are.
func opaqueRows() map[string]row {
	rows := map[string]row{}
	add := func(typ, methods string, receiver func(scene) any) {
		for method := range strings.FieldsSeq(methods) {
			rows[typ+"."+method] = switchesOff(`the call "`, func(s scene) func() {
				r := receiver(s)
				return func() { callCancelled(r, method) }
			})
		}
	}
	add("Client", "Follow Ping StaleTimestamp Timestamp TimestampBefore WaitForChange Watch",
		func(s scene) any { return s.db })
	add("Snapshot", "BatchGetVersions GetVersion Hold ScanVersions", func(s scene) any { return s.snapshot() })
	add("Txn", "Advance GetVersion", func(s scene) any { return s.begin() })
	add("Hold", "Release", func(s scene) any { return must(s.snapshot().Hold(s)) })
	add("Admin", `Buckets CancelFlashback CreateKeyspace DeleteBarrier DeleteGlobalBarrier DeleteRange DestroyRange
		EndFlashback EstimateGarbage ExternalTimestamp Flashback ForEachRegion GC GCState Keyspaces LockWaits Locks
		MinTimestamp Regions ResolveLocks ResumeFlashback Scattering SetBarrier SetExternalTimestamp SetGlobalBarrier
		SetKeyspaceState SplitRegions StartGlobalBarrier Stores TxnStatus Versions`,
		func(s scene) any { return s.db.Admin() })
	return rows
}

// readRows has the reads of transactional keys. A scan sees both writes of its rival or neither.
func readRows() map[string]row {
	reads := func(outcomes string, f action) row { return race(txnData, f, overwrite, outcomes) }
	exists := func(f func(scene) (bool, error)) row {
		return race(txnData, func(s scene) string { return fmt.Sprint(must(f(s))) }, remove, "false/ok true/ok")
	}
	const one, both = "1/ok 2/ok", "11/ok 22/ok"
	snapshotGet := reads(one, func(s scene) string { return shown(s.snapshot().Get(s, keyX)) })
	txnGet := reads(one, func(s scene) string { return shown(s.begin().Get(s, keyX)) })
	return map[string]row{
		"Client.Get": reads(one, readX),
		"Client.View": reads(one, func(s scene) (seen string) {
			s.w.NoErr(s.db.View(s, func(ctx context.Context, view *app.Snapshot) error {
				seen = shown(view.Get(ctx, keyX))
				return nil
			}))
			return seen
		}),
		"Client.Snapshot":   snapshotGet,
		"Snapshot.Get":      snapshotGet,
		"Snapshot.Exists":   exists(func(s scene) (bool, error) { return s.snapshot().Exists(s, keyX) }),
		"Snapshot.BatchGet": reads(both, func(s scene) string { return batch(s.snapshot().BatchGet(s, bothKeys)) }),
		"Snapshot.Scan":     reads(both, func(s scene) string { return scanned(s.snapshot().Scan(s, byOne...)) }),
		"Snapshot.Iterator": reads(both, func(s scene) string { return iterated(s.snapshot().Iterator(s, byOne...)) }),
		"Client.Begin":      txnGet,
		"Txn.Get":           txnGet,
		"Txn.Snapshot":      reads(one, func(s scene) string { return shown(s.begin().Snapshot().Get(s, keyX)) }),
		"Txn.Exists":        exists(func(s scene) (bool, error) { return s.begin().Exists(s, keyX) }),
		"Txn.BatchGet":      reads(both, func(s scene) string { return batch(s.begin().BatchGet(s, bothKeys)) }),
		"Txn.Scan":          reads(both, func(s scene) string { return scanned(s.begin().Scan(s, byOne...)) }),
		"Txn.Iterator":      reads(both, func(s scene) string { return iterated(s.begin().Iterator(s, byOne...)) }),
	}
}

// writeRows has the methods of optimistic writes.
func writeRows() map[string]row {
	// The rival deletes the key before the transaction, during it or after it.
	commits := func(outcomes string, f func(scene, *app.Txn) error) row {
		return race(txnData, func(s scene) string {
			tx := s.begin()
			s.w.NoErr(f(s, tx))
			return codeOf(errorOf(tx.Commit(s)))
		}, remove, outcomes)
	}
	// A pipelined write locks its key. If the rival commits between the start and the flush, the flush conflicts.
	flushes := func(buffer int, f func(scene, *app.Txn) error) row {
		return race(txnData, func(s scene) string {
			tx := s.begin(app.Pipelined(), app.BufferSize(buffer))
			return codeOf(errors.Join(f(s, tx), errorOf(tx.Commit(s))))
		}, func(s scene) string { return s.tryPut(keyZ) }, "write-conflict/ok ok/write-conflict ok/ok")
	}
	// The rival commits the transaction that the call asks about.
	asks := func(outcomes string, f func(*app.Client, context.Context, app.TxnID) (app.Commit, error)) row {
		return row{outcomes: outcomes, program: func(s scene) string {
			tx := s.begin()
			s.w.NoErr(tx.Put(keyX, newValue))
			id := must(tx.ID())
			return s.run(func(s scene) string { return app.OutcomeOf(errorOf(f(s.db, s, id))).String() },
				func(s scene) string { return app.OutcomeOf(errorOf(tx.Commit(s))).String() })
		}}
	}
	const conflicts, agree = "write-conflict/ok ok/ok", "aborted/aborted committed/committed"
	retries := func(call func(scene, func(context.Context, *app.Txn) error) error) row {
		return race(txnData, func(s scene) (seen string) {
			s.w.NoErr(call(s, func(ctx context.Context, tx *app.Txn) error {
				seen += shown(tx.Get(ctx, keyX))
				return tx.Delete(keyX)
			}))
			return seen
		}, overwrite, "1/ok 12/ok 2/ok")
	}
	return map[string]row{
		"Client.Update": retries(func(s scene, f func(context.Context, *app.Txn) error) error { return s.db.Update(s, f) }),
		// A search of all orders runs each call as an Update, and says so.
		"Client.Batch": retries(func(s scene, f func(context.Context, *app.Txn) error) error { return s.db.Batch(s, f) }),
		// The rival can add a key and read another between the scan and the commit.
		"Client.DeleteRange": race(txnData, func(s scene) string {
			return fmt.Sprint(must(s.db.DeleteRange(s, app.AllKeys())).Items)
		}, func(s scene) string {
			s.w.NoErr(write(s, s.db, "z"))
			return readX(s)
		}, "2/1 2/key-not-found 3/1 3/key-not-found"),
		"Txn.Commit":      commits(conflicts, func(_ scene, tx *app.Txn) error { return tx.Put(keyX, newValue) }),
		"Txn.Delete":      commits(conflicts, func(_ scene, tx *app.Txn) error { return tx.Delete(keyX) }),
		"Txn.DeleteRange": commits(conflicts, func(s scene, tx *app.Txn) error { return tx.DeleteRange(s, app.AllKeys()) }),
		"Txn.Insert": commits("key-exists/ok "+conflicts, func(_ scene, tx *app.Txn) error {
			return tx.Insert(keyX, newValue)
		}),
		"Txn.AssertExists": commits("assertion-failed/ok "+conflicts, func(_ scene, tx *app.Txn) error {
			return errors.Join(tx.Put(keyX, newValue), tx.AssertExists(keyX))
		}),
		"Txn.AssertAbsent": commits("assertion-failed/ok "+conflicts, func(_ scene, tx *app.Txn) error {
			return errors.Join(tx.Put(keyX, newValue), tx.AssertAbsent(keyX))
		}),
		"Txn.Put": flushes(1, func(_ scene, tx *app.Txn) error { return tx.Put(keyZ, newValue) }),
		"Txn.Flush": flushes(1<<20, func(s scene, tx *app.Txn) error {
			return errors.Join(tx.Put(keyZ, newValue), tx.Flush(s))
		}),
		"Client.AbortTxn":       asks(agree, (*app.Client).AbortTxn),
		"Client.ResolveOutcome": asks(agree, (*app.Client).ResolveOutcome),
	}
}

// lockRows has the methods that take or release locks. The rival can come before the lock, or find it.
func lockRows() map[string]row {
	locks := func(outcomes string, f func(scene, *app.Txn) string) row {
		return race(txnData, func(s scene) string {
			tx := s.begin(app.Pessimistic())
			defer func() { s.w.NoErr(tx.Rollback(s)) }()
			return f(s, tx)
		}, func(s scene) string { return s.tryPut(keyX) }, outcomes)
	}
	lock := locks("ok/write-conflict ok/ok", func(s scene, tx *app.Txn) string {
		return codeOf(errorOf(tx.Lock(s, bothKeys)))
	})
	return map[string]row{
		"Txn.Lock":     lock,
		"Txn.Rollback": lock,
		"Txn.GetForUpdate": locks("1/write-conflict 1/ok 2/ok", func(s scene, tx *app.Txn) string {
			return shown(tx.GetForUpdate(s, keyX))
		}),
		"Txn.BatchGetForUpdate": locks("11/write-conflict 11/ok 21/ok", func(s scene, tx *app.Txn) string {
			return batch(tx.BatchGetForUpdate(s, bothKeys))
		}),
		"Txn.Statement": locks("sold-out/write-conflict sold-out/ok", func(s scene, tx *app.Txn) string {
			return codeOf(tx.Statement(s, func(ctx context.Context) error {
				return errors.Join(errorOf(tx.Lock(ctx, bothKeys)), errors.New("sold out"))
			}))
		}),
	}
}

// rawRows has the methods of raw keys. The rival of a scan can write between two pages.
func rawRows() map[string]row {
	putBoth := func(s scene) error {
		return s.raw().BatchPut(s, []app.KV{{Key: keyX, Value: newValue}, {Key: keyY, Value: newValue}})
	}
	deleteX := func(s scene) string { return codeOf(s.raw().Delete(s, keyX)) }
	get := func(s scene) string { return shown(s.raw().Get(s, keyX)) }
	reads := func(outcomes string, f action) row {
		return race(rawData, f, func(s scene) string { return codeOf(putBoth(s)) }, outcomes)
	}
	writes := func(value string, f func(scene) error) row {
		return race(rawData, func(s scene) string { return codeOf(f(s)) }, get, "ok/1 ok/"+value)
	}
	swaps := func(f func(scene) (app.Swap, error)) row {
		return race(rawData, func(s scene) string { return fmt.Sprint(must(f(s)).Swapped) }, deleteX, "false/ok true/ok")
	}
	const torn = "11/ok 12/ok 22/ok"
	return map[string]row{
		"Raw.Get":      reads("1/ok 2/ok", get),
		"Raw.BatchGet": reads("11/ok 22/ok", func(s scene) string { return batch(s.raw().BatchGet(s, bothKeys)) }),
		"Raw.Scan":     reads(torn, func(s scene) string { return scanned(s.raw().Scan(s, byOne...)) }),
		"Raw.Iterator": reads(torn, func(s scene) string { return iterated(s.raw().Iterator(s, byOne...)) }),
		"Raw.ScanRanges": reads(torn, func(s scene) string {
			return scanned(s.raw().ScanRanges(s, []app.KeyRange{{End: keyX}, {Start: keyX}}, byOne...))
		}),
		"Raw.Coprocessor": {cfg: twoRawRegions, outcomes: torn, program: func(s scene) string {
			installPlugin(s)
			return reads(torn, runPlugin).program(s)
		}},
		"Raw.TTL": race(rawData, func(s scene) string {
			return codeOf(errorOf(s.raw().TTL(s, keyX)))
		}, deleteX, "key-not-found/ok ok/ok"),
		"Raw.Checksum": race(rawData, func(s scene) string {
			return fmt.Sprint(must(s.raw().Checksum(s, app.KeyRange{})).Pairs)
		}, deleteX, "1/ok 2/ok"),
		"Raw.Put":         writes("2", func(s scene) error { return s.raw().Put(s, keyX, newValue) }),
		"Raw.BatchPut":    writes("2", putBoth),
		"Raw.Delete":      writes("key-not-found", func(s scene) error { return s.raw().Delete(s, keyX) }),
		"Raw.BatchDelete": writes("key-not-found", func(s scene) error { return s.raw().BatchDelete(s, bothKeys) }),
		"Raw.DeleteRange": writes("key-not-found", func(s scene) error { return s.db.Raw().DeleteRange(s, keyX, keyZ) }),
		"Raw.PutIfAbsent": swaps(func(s scene) (app.Swap, error) { return s.raw().PutIfAbsent(s, keyX, newValue) }),
		"Raw.CompareAndSwap": swaps(func(s scene) (app.Swap, error) {
			return s.raw().CompareAndSwap(s, keyX, oldValue, newValue)
		}),
		"Raw.CompareAndDelete": swaps(func(s scene) (app.Swap, error) { return s.raw().CompareAndDelete(s, keyX, oldValue) }),
	}
}

func leaseRows() map[string]row {
	holds := func(work func(context.Context, *lease.Lease) error) action {
		return func(s scene) string { return candidate(work)(s, s.w, s.db) }
	}
	return map[string]row{
		"Lease.Release": race(txnData, holds(noWork), holds(noWork), "+/+ +/- -/+"),
		"Lease.Update": race(txnData, holds(fencedWrite), func(s scene) string {
			return sees(s, s.w, s.db, "k")
		}, "+/. +/k"),
		"Lease.Begin": race(txnData, holds(func(ctx context.Context, l *lease.Lease) error {
			tx := must(l.Begin(ctx))
			return errors.Join(tx.Put([]byte("k"), newValue), errorOf(tx.Commit(ctx)))
		}), func(s scene) string { return sees(s, s.w, s.db, "k") }, "+/. +/k"),
	}
}
