package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// access is something that a transaction does with the keys "k/b", "k/d" and "k/f", which have the value "old".
type access func(ctx context.Context, tx *app.Txn) error

func k(name string) []byte { return []byte("k/" + name) }

func ignoreAbsence(_ []byte, err error) error {
	if errors.Is(err, app.ErrNotFound) {
		return nil
	}
	return err
}

func second[T any](_ T, err error) error { return err }

// reader is what transactions and snapshots have in common.
type reader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	Exists(ctx context.Context, key []byte) (bool, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
	Iterator(ctx context.Context, opts ...app.ScanOption) *app.Iterator
}

// iterate takes up to n pairs from an iterator.
func iterate(ctx context.Context, r reader, n int, opts ...app.ScanOption) error {
	it := r.Iterator(ctx, append(opts, app.Prefix(k("")))...)
	for ; n > 0 && it.Next(); n-- {
	}
	return it.Close()
}

// loop leaves a loop after n pairs.
func loop[T any](pairs func(func(T, error) bool), n int) error {
	for _, err := range pairs {
		n--
		if err != nil || n == 0 {
			return err
		}
	}
	return nil
}

// readCase is a read, with the rivals' changes that it conflicts with. Each change is a letter: an upper-case letter
// writes a new value to that key, and a lower-case letter deletes the key.
type readCase struct {
	read      access
	conflicts string
	opts      []app.TxnOption
}

const (
	changes = "ABbCDdEFfG"
	all     = 9
)

// commonReads returns the reads that transactions and their snapshots offer.
func commonReads(of func(*app.Txn) reader) map[string]readCase {
	reads := map[string]readCase{}
	add := func(name, conflicts string, read func(context.Context, reader) error) {
		reads[name] = readCase{conflicts: conflicts, read: func(ctx context.Context, tx *app.Txn) error {
			return read(ctx, of(tx))
		}}
	}
	add("get", "Bb", func(ctx context.Context, r reader) error { return second(r.Get(ctx, k("b"))) })
	add("absent", "C", func(ctx context.Context, r reader) error { return ignoreAbsence(r.Get(ctx, k("c"))) })
	add("exists", "b", func(ctx context.Context, r reader) error { return second(r.Exists(ctx, k("b"))) })
	add("batch", "BbC", func(ctx context.Context, r reader) error {
		return second(r.BatchGet(ctx, [][]byte{k("c"), k("b")}))
	})
	for name, c := range map[string]struct {
		n         int
		conflicts string
		opts      []app.ScanOption
	}{
		"whole":     {all, changes, []app.ScanOption{app.PageSize(2)}},
		"unused":    {0, "", nil},
		"left":      {2, "ABbCDd", nil},
		"at last":   {3, "ABbCDdEFf", nil},
		"limit":     {all, "ABb", []app.ScanOption{app.Limit(1)}},
		"reverse":   {all, "DdEFfG", []app.ScanOption{app.Reverse(), app.Limit(2)}},
		"keys only": {all, "AbCdEfG", []app.ScanOption{app.KeysOnly()}},
	} {
		add("iterator "+name, c.conflicts, func(ctx context.Context, r reader) error {
			return iterate(ctx, r, c.n, c.opts...)
		})
	}
	return reads
}

func snapshotReads() map[string]readCase {
	reads := commonReads(func(tx *app.Txn) reader { return tx.Snapshot().With(app.NotFillCache()) })
	add := func(name, conflicts string, read access) { reads[name] = readCase{read: read, conflicts: conflicts} }
	prefix := app.Prefix(k(""))
	add("loop", "ABbCDd", func(ctx context.Context, tx *app.Txn) error { return loop(tx.Snapshot().Scan(ctx, prefix), 2) })
	add("sample", "Bb", func(ctx context.Context, tx *app.Txn) error {
		return loop(tx.Snapshot().Scan(ctx, prefix, app.Sample(9)), 1)
	})
	add("version", "Bb", func(ctx context.Context, tx *app.Txn) error {
		return second(tx.Snapshot().GetVersion(ctx, k("b")))
	})
	add("versions", "BbC", func(ctx context.Context, tx *app.Txn) error {
		return second(tx.Snapshot().BatchGetVersions(ctx, [][]byte{k("b"), k("c")}))
	})
	for n, conflicts := range map[int]string{1: "ABb", all: changes} {
		add(fmt.Sprint("scan versions ", n), conflicts, func(ctx context.Context, tx *app.Txn) error {
			return loop(tx.Snapshot().ScanVersions(ctx, prefix), n)
		})
	}
	return reads
}

func txnReads() map[string]readCase {
	reads := commonReads(func(tx *app.Txn) reader { return tx })
	add := func(name, conflicts string, read access, opts ...app.TxnOption) {
		reads[name] = readCase{read, conflicts, opts}
	}
	add("loop", "ABbCDd", func(ctx context.Context, tx *app.Txn) error { return loop(tx.Scan(ctx, app.Prefix(k(""))), 2) })
	add("pipelined", "Bb", reads["get"].read, app.Pipelined())
	add("pessimistic", "ABb", reads["iterator limit"].read, app.Pessimistic())
	add("own writes", "AEFfG", func(ctx context.Context, tx *app.Txn) error {
		defer tx.Savepoint().Rollback()
		return errors.Join(tx.Put(k("b"), k("")), tx.Put(k("c"), k("")), tx.Delete(k("d")),
			second(tx.Get(ctx, k("b"))), iterate(ctx, tx, all))
	})
	add("delete range", "CdE", func(ctx context.Context, tx *app.Txn) error {
		defer tx.Savepoint().Rollback()
		return tx.DeleteRange(ctx, app.KeyRange{Start: k("c"), End: k("f")})
	})
	add("unchanged", "Bb", func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Put(k("b"), []byte("old")), tx.Mark(k("b"), app.Unchanged, 0))
	})
	add("fresh", "C", func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Delete(k("c")), tx.Mark(k("c"), app.Fresh, 0))
	})
	add("absent for update", "C", func(ctx context.Context, tx *app.Txn) error {
		return second(tx.Lock(ctx, [][]byte{k("c")}, app.ReturnValues(), app.OnlyIfExists()))
	}, app.Pessimistic())
	add("released lock", "Bb", func(ctx context.Context, tx *app.Txn) error {
		_ = tx.Statement(ctx, func(ctx context.Context) error {
			return errors.Join(second(tx.GetForUpdate(ctx, k("b"))), errors.ErrUnsupported)
		})
		return second(tx.Lock(ctx, [][]byte{[]byte("other")}))
	}, app.Pessimistic())
	return reads
}

func update(w *simtest.World, db *app.Client, f access, opts ...app.TxnOption) {
	w.NoErr(db.Update(w.Context(), f, opts...))
}

func fill(_ context.Context, tx *app.Txn) error {
	old := []byte("old")
	return errors.Join(tx.Put(k("b"), old), tx.Put(k("d"), old), tx.Put(k("f"), old))
}

// skew runs a transaction that reads and then writes the key "result", while a rival reads that key and makes changes.
// They have a serial order unless a change conflicts with the read.
func skew(w *simtest.World, db, other *app.Client, c readCase, made string) {
	ctx := w.Context()
	tx, err := db.Begin(ctx, c.opts...)
	w.NoErr(err)
	w.NoErr(c.read(ctx, tx))
	update(w, other, func(ctx context.Context, rival *app.Txn) error {
		w.NoErr(ignoreAbsence(rival.Get(ctx, []byte("result"))))
		for change := range strings.SplitSeq(made, "") {
			if name := strings.ToLower(change); name == change {
				w.NoErr(rival.Delete(k(name)))
			} else {
				w.NoErr(rival.Put(k(name), []byte("new")))
			}
		}
		return nil
	})
	w.NoErr(tx.Put([]byte("result"), []byte("done")))
	w.NoErr(second(tx.Commit(ctx)))
}

// hasCycle runs a test on the keys of fill, and returns the failure of RequireSerializable or "".
func hasCycle(t *testing.T, cfg sim.Config, test simtest.Test) string {
	t.Helper()
	r := simtest.Replay(t, cfg, &simtest.Transcript{}, func(w *simtest.World, db *app.Client) {
		update(w, db, fill)
		w.RequireSerializable()
		test(w, db)
	})
	if !r.Failed() {
		return ""
	}
	require.Len(t, r.Failures, 1)
	require.Contains(t, r.Failures[0].Text, "no serial order")
	return r.Failures[0].Text
}

func TestRequireSerializableKnowsWhatEachCallHasRead(t *testing.T) {
	cfg := sim.Config{Splits: [][]byte{k("e")}}
	for kind, reads := range map[string]map[string]readCase{"transaction": txnReads(), "snapshot": snapshotReads()} {
		for name, c := range reads {
			run := func(made string) string {
				return hasCycle(t, cfg, func(w *simtest.World, db *app.Client) { skew(w, db, db, c, made) })
			}
			harmless := changes
			for i, change := range strings.Split(c.conflicts, "") {
				harmless = strings.Replace(harmless, change, "", 1)
				if !testing.Short() || i == len(c.conflicts)-1 {
					require.NotEmpty(t, run(change), "%s: %s, %s", kind, name, change)
				}
			}
			require.Empty(t, run(harmless), "%s: %s", kind, name)
		}
	}
}

func TestRequireSerializableNamesTheCycle(t *testing.T) {
	var trace cycleTrace
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}}, Trace: &trace}
	r := simtest.Try(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		w.RequireSerializable()
		one, other := w.Client("one", app.WithKeyspace("app")), w.Client("other", app.WithKeyspace("app"))
		update(w, one, fill)
		w.Go("ada", func(context.Context) error {
			skew(w, one, other, txnReads()["loop"], "B")
			return nil
		})
	})
	require.Len(t, r.Failures, 1)
	require.Equal(t, `check: the committed transactions have no serial order:
ada@one's T2 precedes ada@other's T3, which changed what it had read: "k/b"="old" in a scan of ["k/", "k/d\x00").
ada@other's T3 precedes ada@one's T2, which changed what it had read: "result" absent.`, r.Failures[0].String())
	require.Contains(t, r.Failures[0].Trace, "serialorder_test.go")
	txns := trace.txns.List()
	require.Equal(t, view.Precedence{
		First: txns[2].StartTS, Then: txns[1].StartTS, Text: `changed what it had read: "result" absent`,
	}, trace.cycle[1])
}

// cycleTrace is a trace that keeps what a picture shows of a cycle.
type cycleTrace struct {
	strings.Builder
	txns  view.Transactions
	cycle []view.Precedence
}

func (c *cycleTrace) Record(e view.Event) {
	c.txns.Record(e)
	c.cycle = append(c.cycle, e.Cycle...)
}

func TestRequireSerializableSeparatesKeyspaces(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "one"}, {ID: 8, Name: "other"}}}
	require.Empty(t, simtest.Try(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		w.RequireSerializable()
		one, other := w.Client("one", app.WithKeyspace("one")), w.Client("other", app.WithKeyspace("other"))
		skew(w, one, other, txnReads()["iterator whole"], "A")
	}).Failures)
}

func put(name, value string) access {
	return func(_ context.Context, tx *app.Txn) error { return tx.Put(k(name), []byte(value)) }
}

// A reader sees a later transaction without an earlier one (Fekete, O'Neil and O'Neil, 2004).
func TestRequireSerializableCountsReadersThatCommit(t *testing.T) {
	for _, commits := range []bool{true, false} {
		cycle := hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			ctx := w.Context()
			tx, err := db.Begin(ctx)
			w.NoErr(err)
			w.NoErr(second(tx.Get(ctx, k("b"))))
			update(w, db, put("b", "new"))
			report, err := db.Begin(ctx)
			w.NoErr(err)
			w.NoErr(iterate(ctx, report, all))
			if commits {
				w.NoErr(second(report.Commit(ctx)))
			}
			w.NoErr(errors.Join(put("d", "new")(ctx, tx), second(tx.Commit(ctx))))
		})
		require.Equal(t, commits, strings.Contains(cycle, `T4, which read what it had written: "k/b"="new"`), cycle)
		require.Equal(t, commits, cycle != "")
	}
}

// Each transaction reads "k/b", lets rivals write, and goes on.
func TestRequireSerializableFollowsPessimisticTransactions(t *testing.T) {
	get := func(ctx context.Context, tx *app.Txn) error { return second(tx.Get(ctx, k("b"))) }
	advance := func(then access) access {
		return func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(second(tx.Advance(ctx)), then(ctx, tx))
		}
	}
	forUpdate := func(name string) access {
		return func(ctx context.Context, tx *app.Txn) error { return second(tx.GetForUpdate(ctx, k(name))) }
	}
	for name, c := range map[string]struct {
		values []string
		then   access
		cycle  string
	}{
		"a lost update":         {[]string{"new"}, advance(put("b", "mine")), `which overwrote its "k/b"`},
		"a read that differs":   {[]string{"new"}, advance(get), `which read what it had written: "k/b"="new"`},
		"a newer locked value":  {[]string{"new"}, forUpdate("d"), `which read what it had written: "k/d"="1"`},
		"an unrelated lock":     {[]string{"new"}, forUpdate("f"), ""},
		"a value written back":  {[]string{"old"}, forUpdate("d"), ""},
		"a value that returned": {[]string{"new", "old"}, forUpdate("d"), ""},
		"and that left again":   {[]string{"new", "old", "new"}, forUpdate("d"), "no serial order"},
	} {
		cycle := hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			update(w, db, func(ctx context.Context, tx *app.Txn) error {
				w.NoErr(get(ctx, tx))
				for i, value := range c.values {
					update(w, db, func(ctx context.Context, rival *app.Txn) error {
						return errors.Join(put("b", value)(ctx, rival), put("d", fmt.Sprint(i+1))(ctx, rival))
					})
				}
				return c.then(ctx, tx)
			}, app.Pessimistic())
		})
		require.Contains(t, cycle, c.cycle, name)
		require.Equal(t, c.cycle == "", cycle == "", "%s: %s", name, cycle)
	}
}

func TestRequireSerializableCountsTheLastAttemptOfAStatement(t *testing.T) {
	require.Empty(t, hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		attempts := 0
		update(w, db, func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				w.NoErr(errors.Join(second(tx.Get(ctx, k("b"))), iterate(ctx, tx, 1)))
				attempts++
				if attempts == 1 {
					update(w, db, put("b", "new"))
				}
				return errors.Join(second(tx.Lock(ctx, [][]byte{k("b")})), put("b", "mine")(ctx, tx))
			})
		}, app.Pessimistic())
		require.Equal(w, 2, attempts)
	}))
}

// The checks of a commit are reads: the transaction must follow the rival whose write lets them pass.
func TestRequireSerializableCountsTheChecksOfACommit(t *testing.T) {
	for name, verify := range map[string]access{
		"assertion": func(_ context.Context, tx *app.Txn) error { return tx.AssertAbsent(k("b")) },
		"insertion": func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Insert(k("b"), k("")), tx.Delete(k("b")))
		},
	} {
		require.Contains(t, hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			update(w, db, func(ctx context.Context, tx *app.Txn) error {
				w.NoErr(second(tx.Get(ctx, k("d"))))
				update(w, db, func(_ context.Context, rival *app.Txn) error {
					return errors.Join(rival.Delete(k("b")), rival.Delete(k("d")))
				})
				return errors.Join(second(tx.Advance(ctx)), verify(ctx, tx), put("f", "new")(ctx, tx))
			}, app.Pessimistic())
		}), `which read what it had written: "k/b" absent`, name)
	}
}

// The second of two skewed transactions gets no result. Its client cannot remove its locks.
func TestRequireSerializableTakesUnknownOutcomesFromTheStores(t *testing.T) {
	for _, c := range []struct {
		script          string
		fast, committed bool
	}{
		{"lose-reply verb=Commit times=999", false, true},
		{"lose-request verb=Commit times=999", false, false},
		{"lose-reply verb=Prewrite times=999", true, true},
		{"lose-request verb=Prewrite key=k/f times=999", true, false},
	} {
		cycle := hasCycle(t, sim.Config{Splits: [][]byte{k("e")}}, func(w *simtest.World, db *app.Client) {
			var opts []app.ClientOption
			if c.fast {
				opts = append(opts, app.FastCommits())
			}
			doomed := w.Client("doomed", opts...)
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			err := doomed.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				w.NoErr(second(tx.Get(ctx, k("d"))))
				update(w, db, func(ctx context.Context, rival *app.Txn) error {
					return errors.Join(second(rival.Get(ctx, k("f"))), put("d", "new")(ctx, rival))
				})
				w.Script(c.script)
				return errors.Join(put("b", "new")(ctx, tx), put("f", "new")(ctx, tx))
			})
			require.Equal(w, app.Unknown, app.OutcomeOf(err))
			_ = doomed.Close(ctx)
			w.Do(func(world *sim.World) {
				require.Equal(w, c.committed || !c.fast, world.Engine().Lock(k("f")) != nil)
			})
		})
		require.Equal(t, c.committed, cycle != "", c.script)
	}
}

func TestRequireSerializableOutlastsGC(t *testing.T) {
	require.NotEmpty(t, hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		skew(w, db, db, txnReads()["get"], "B")
		update(w, db, fill)
		now, err := db.Timestamp(w.Context())
		w.NoErr(err)
		w.Do(func(world *sim.World) {
			world.Engine().Collect(mvcc.Extent{}, now, true)
			require.Len(w, world.Versions(k("b")), 1)
		})
	}))
}

// The second transaction finds a key absent that the first one has written, but that was destroyed in between.
func TestRequireSerializableIgnoresDestroyedKeys(t *testing.T) {
	for _, destroy := range []simtest.Test{
		func(w *simtest.World, _ *app.Client) { w.Do((*sim.World).DeleteAll) },
		func(w *simtest.World, db *app.Client) {
			w.NoErr(second(db.Admin().DeleteRange(w.Context(), app.PrefixRange(k("")))))
		},
	} {
		require.Empty(t, hasCycle(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			destroy(w, db)
			update(w, db, func(ctx context.Context, tx *app.Txn) error {
				return errors.Join(iterate(ctx, tx, all), put("b", "new")(ctx, tx))
			})
		}))
	}
}

// One caller adds a job to a queue and takes it again, so each scan covers all keys that the queue has ever had.
func TestRequireSerializableChecksAQueueInLinearSpace(t *testing.T) {
	take := func(ctx context.Context, tx *app.Txn) error {
		for job, err := range tx.Scan(ctx, app.Prefix(k("")), app.Limit(1)) {
			return errors.Join(err, tx.Delete(job.Key))
		}
		return errors.New("no job")
	}
	allocated := func(checks bool) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			if checks {
				w.RequireSerializable()
			}
			for i := range 300 {
				update(w, db, put(fmt.Sprint(1000+i), "new"))
				update(w, db, take)
			}
		})
		require.Empty(t, result.Failures)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	require.Less(t, allocated(true), 2*allocated(false))
}
