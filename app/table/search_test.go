package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// search checks the invariant in every order of a test's tasks, with two-phase commit. With -protocols it repeats the
// search with fast commits.
func search(t *testing.T, bounds sim.Bounds, test func(world)) {
	bounds.AllOrders = bounds.Reorderings == 0
	inMode := func(fast bool) func(*testing.T) {
		return func(t *testing.T) {
			simtest.Exhaust(t, sim.Config{}, bounds, inWorld(func(w world) {
				if fast {
					w = w.with("fast")
				}
				test(w)
			}))
		}
	}
	t.Run("two-phase", inMode(false))
	if *protocols {
		t.Run("fast", inMode(true))
	}
}

// someOrders returns the bounds for tasks that have too many orders to try them all.
func someOrders() sim.Bounds {
	if *protocols {
		return sim.Bounds{Reorderings: 2}
	}
	return sim.Bounds{Reorderings: 1}
}

// expected reports nil for the errors that a correct table may give a writer.
func expected(err error) error {
	return except(err, table.ErrOutdated, app.ErrTxnTooOld, app.ErrKeyExists, app.ErrConflict)
}

// given commits the first records, and checks the invariant from then on.
func (w world) given(t recs, records ...rec) {
	w.do(put(t, records...))
	w.Always("exact", exact)
}

// pastWait lists a table's new index, and stores the position of a build that has examined the keys through after.
func (w world) pastWait(t recs, index tuple.Of1[string], after []byte) {
	w.startBuild(t)
	position, err := json.Marshal(map[string][]byte{"after": after})
	w.NoErr(err)
	w.do(bypass(tuple.Space(index).Key(), string(position)))
}

// writer starts a task that makes one attempt. A retry would only be a later attempt, which the search tries anyway.
func (w world) writer(name string, f txnFunc, opts ...app.TxnOption) {
	w.Go(name, func(ctx context.Context) error {
		tx, err := w.db.Begin(ctx, opts...)
		if err != nil {
			return err
		}
		if err = f(ctx, tx); err != nil {
			return errors.Join(expected(err), tx.Rollback(ctx))
		}
		return expected(errorOf(tx.Commit(ctx)))
	})
}

// committer starts a task that commits a transaction, which takes a single step.
func (w world) committer(name string, tx *app.Txn) {
	w.Go(name, func(ctx context.Context) error { return expected(errorOf(tx.Commit(ctx))) })
}

// quickWriter is writer with -protocols. Otherwise the transaction has already run f, which saves most orders.
func (w world) quickWriter(name string, f txnFunc) {
	if *protocols {
		w.writer(name, f)
	} else {
		w.committer(name, w.begin(f))
	}
}

// buildQuickly steps PD's clock by the wait that the build reports, so that the search has one poll and not twelve.
func (w world) buildQuickly(ctx context.Context, db *app.Client, t recs) error {
	return w.afterBuild(t.Build(ctx, db, table.BuildOptions{OnProgress: func(p table.Progress) {
		if p.Wait > 0 {
			w.Do(func(cluster *sim.World) { cluster.StepClock(p.Wait) })
		}
	}}))
}

// afterBuild returns the error of a build, unless it has met duplicates. If Build itself has found a wrong index, the
// run fails but goes on, so that the invariant judges the index too.
func (w world) afterBuild(err error) error {
	if errors.Is(err, table.ErrCorrupt) {
		w.Errorf("%v", err)
	}
	return except(err, app.ErrKeyExists, table.ErrCorrupt)
}

func (w world) builder(name string, t recs) {
	w.Go(name, func(ctx context.Context) error { return w.buildQuickly(ctx, w.db, t) })
}

// anyChange adds a record, changes the record "1", or deletes it.
func (w world) anyChange(t recs, city string) txnFunc {
	return []txnFunc{put(t, rec{ID: "0", City: city}), put(t, rec{ID: "1", City: city}), del(t, "1")}[w.Choose(3)]
}

func TestSearchOldWriter(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		w.quickWriter("old", w.anyChange(bare, "o"))
		w.builder("builder", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

// The old writer begins only after the listing.
func TestSearchRefusedWriter(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		w.pastWait(withCity, cities, catalogKey)
		change := w.anyChange(bare, "o")
		w.committer("old", w.begin(func(ctx context.Context, tx *app.Txn) error { return expected(change(ctx, tx)) }))
		w.builder("builder", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

func TestSearchNewWriter(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		if !*protocols {
			w.pastWait(withCity, cities, catalogKey)
		}
		w.quickWriter("new", w.anyChange(withCity, "n"))
		w.builder("builder", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

// A pessimistic old writer has the catalog of its snapshot, and under its lock a record that a new writer has indexed.
func TestSearchLockingOldWriter(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.Exists(ctx, []byte("x")))
		}, app.Pessimistic())
		w.startBuild(withCity)
		w.do(put(withCity, rec{ID: "1", City: "n"}))
		w.NoErr(errors.Join(errorOf(tx.GetForUpdate(w.ctx, ids.Key("1"))), bare.Put(w.ctx, tx, rec{ID: "1", City: "o"})))
		w.committer("old", tx)
		w.builder("builder", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

// A new process has created the table. An old writer races with the build that would refuse it.
func TestSearchOptionalIndex(t *testing.T) {
	later := declare(byCity.Later())
	search(t, sim.Bounds{}, func(w world) {
		w.given(later, rec{ID: "1", City: "a"})
		w.quickWriter("old", w.anyChange(bare, "o"))
		w.builder("builder", later)
		w.Wait()
		w.requireReady("city")
	})
}

func TestSearchFirstWrites(t *testing.T) {
	search(t, sim.Bounds{Reduce: true}, func(w world) {
		w.Always("exact", exact)
		w.writer("one", put(withEmail, rec{ID: "1", Email: "x"}))
		w.writer("two", put([]recs{bare, withEmail}[w.Choose(2)], rec{ID: "2", Email: "x"}))
		w.Wait()
		if data := w.data(); data[string(emails.Key("x"))] != nil && stateOf(data, "email") != "ready" {
			w.Errorf("wrong index: it is not ready after the first write")
		}
	})
}

// duplicates stores two records with one address. The build of their index has given its entry to the first.
func (w world) duplicates() {
	w.given(bare, rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "x"})
	w.pastWait(withEmail, emails, ids.Key("1"))
	w.do(bypass(emails.Key("x"), string(ids.Key("1"))))
}

func TestSearchDuplicates(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.duplicates()
		first := rec{ID: "1", Email: "y"}
		if !testing.Short() {
			first = []rec{first, {ID: "1", Email: "x", N: 1}, {ID: "0", Email: "x"}}[w.Choose(3)]
		}
		w.committer("one", w.begin(put(withEmail, first)))
		w.committer("two", w.begin(put(withEmail, rec{ID: "2", Email: "z"})))
		w.builder("builder", withEmail)
		w.Wait()
		w.NoErr(w.afterBuild(w.build(withEmail)))
	})
}

// One transaction gives an address to a second record, and takes it from both again.
func TestSearchPassingDuplicate(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", Email: "x"})
		w.pastWait(withEmail, emails, catalogKey)
		order := [][]string{{"1", "2"}, {"2", "1"}}[w.Choose(2)]
		w.committer("new", w.begin(inOrder(
			put(withEmail, rec{ID: "2", Email: "x"}), del(withEmail, order[0]), del(withEmail, order[1]))))
		w.builder("builder", withEmail)
		w.Wait()
		w.requireReady("email")
	})
}

// A pessimistic writer calls Advance after its write.
func TestSearchAdvance(t *testing.T) {
	searchAdvance(t, func(w world, own txnFunc) { w.writer("read committed", inOrder(own, advance), app.Pessimistic()) })
}

// The writer becomes pessimistic only after its write. It may then lock its record, but not the catalog or an entry.
func TestSearchLateAdvance(t *testing.T) {
	searchAdvance(t, func(w world, own txnFunc) {
		tx := w.begin(inOrder(own, becomePessimistic))
		var records [][]byte
		for write, err := range tx.Writes(app.Within(ids.Range())) {
			w.NoErr(err)
			records = append(records, write.Key)
		}
		records = records[:w.Choose(2)]
		w.Go("read committed", func(ctx context.Context) error {
			if _, err := tx.Lock(ctx, records); err != nil {
				return errors.Join(expected(err), tx.Rollback(ctx))
			}
			w.NoErr(except(advance(ctx, tx), app.ErrMisuse))
			return expected(errorOf(tx.Commit(ctx)))
		})
	})
}

// searchAdvance lets start run a write of a record, of the catalog, or of a duplicate's entry, against a rival.
func searchAdvance(t *testing.T, start func(w world, own txnFunc)) {
	search(t, sim.Bounds{}, func(w world) {
		var own, rival txnFunc
		switch w.Choose(3) {
		case 0:
			w.given(withEmail, rec{ID: "1", Email: "x"})
			own, rival = put(withEmail, rec{ID: "1", Email: "y"}), put(withEmail, rec{ID: "1", Email: "z"})
		case 1:
			w.Always("exact", exact)
			own, rival = put(withEmail, rec{ID: "1", Email: "x"}), put(bare, rec{ID: "2", Email: "y"})
		case 2:
			w.duplicates()
			own, rival = del(withEmail, "2"), del(withEmail, "1")
		}
		w.committer("rival", w.begin(rival))
		start(w, own)
		w.Wait()
		w.NoErr(w.afterBuild(w.build(withEmail)))
	})
}

// The record has the tags a and b, of which a writer keeps none or one.
func TestSearchTagsBesideBuild(t *testing.T) {
	withTags := declare(byTag)
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a b"})
		w.pastWait(withTags, tags, catalogKey)
		w.quickWriter("new", w.anyChange(withTags, "a c"))
		w.builder("builder", withTags)
		w.Wait()
		w.requireReady("tag")
	})
}

// A write that has bypassed the package has replaced one of two tags.
func TestSearchTagsBesideRepair(t *testing.T) {
	withTags := declare(byTag)
	search(t, sim.Bounds{}, func(w world) {
		w.do(put(withTags, rec{ID: "1", City: "a b"}), bypass(ids.Key("1"), `{"ID":"1","City":"b c"}`))
		w.quickWriter("new", put(withTags, rec{ID: "1", City: []string{"a c", "c d"}[w.Choose(2)]}))
		w.Go("repair", func(context.Context) error { return w.repair(withTags) })
		w.Wait()
		w.requireReady("tag")
	})
}

// Two records share their second alias. The build has given its entry to the first, and the second gives it up.
func TestSearchAliasesBesideBuild(t *testing.T) {
	withAliases := declare(byAlias)
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", Email: "x"}, rec{ID: "2", Email: "a x y"})
		w.pastWait(withAliases, aliases, ids.Key("1"))
		w.do(bypass(aliases.Key("x"), string(ids.Key("1"))))
		w.quickWriter("new", put(withAliases, rec{ID: "2", Email: []string{"y z", "x z"}[w.Choose(2)]}))
		w.builder("builder", withAliases)
		w.Wait()
		w.NoErr(w.afterBuild(w.build(withAliases)))
	})
}

// While a new writer adds a record, the index is dropped, an old writer changes an alias, and it is built again.
func TestSearchAliasesBesideDrop(t *testing.T) {
	withAliases := declare(byAlias)
	search(t, someOrders(), func(w world) {
		w.given(withAliases, rec{ID: "1", Email: "x y"})
		w.quickWriter("new", put(withAliases, rec{ID: "2", Email: "v w"}))
		w.Go("operator", func(ctx context.Context) error {
			return errors.Join(bare.DropUndeclared(ctx, w.db),
				w.try(put(bare, rec{ID: "1", Email: "y z"})), w.buildQuickly(ctx, w.db, withAliases))
		})
		w.Wait()
		w.requireReady("alias")
	})
}

func TestSearchReader(t *testing.T) {
	search(t, someOrders(), func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		w.pastWait(withCity, cities, catalogKey)
		w.builder("builder", withCity)
		w.Go("reader", func(context.Context) error {
			found, err := w.inCity(withCity, "a")
			if err == nil && len(found) != 1 {
				return errors.New("wrong index: a record is missing from the page")
			}
			return except(err, table.ErrNotReady)
		})
		w.Wait()
	})
}

// While a build runs, the service is rolled back, an old writer moves a record, and the index is built again.
func TestSearchDropAndBuildAgain(t *testing.T) {
	search(t, someOrders(), func(w world) {
		w.given(bare, rec{ID: "1", City: "a"}, rec{ID: "2", City: "a"})
		w.pastWait(withCity, cities, ids.Key("1"))
		w.do(bypass(tuple.Of2[string, string](cities).Key("a", "1"), string(ids.Key("1"))))
		w.Go("builder", func(ctx context.Context) error {
			return except(w.buildQuickly(ctx, w.db, withCity), table.ErrNotReady)
		})
		w.Go("operator", func(ctx context.Context) error {
			return errors.Join(bare.DropUndeclared(ctx, w.db),
				expected(w.try(put(bare, rec{ID: "1", City: "o"}))), w.buildQuickly(ctx, w.db, withCity))
		})
		w.Wait()
		w.requireReady("city")
	})
}

// A repair runs concurrently with a writer of the damaged record.
func TestSearchRepair(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.do(put(withCity, rec{ID: "1", City: "a"}), bypass(ids.Key("1"), `{"ID":"1","City":"b"}`))
		w.quickWriter("new", w.anyChange(withCity, "a"))
		w.Go("repair", func(context.Context) error { return w.repair(withCity) })
		w.Wait()
		w.requireReady("city")
	})
}

func TestSearchTwoBuilders(t *testing.T) {
	search(t, someOrders(), func(w world) {
		w.given(bare, rec{ID: "1", City: "a"}, rec{ID: "2", City: "a"})
		w.pastWait(withCity, cities, tuple.Space(cities).Key())
		w.writer("new", put(withCity, rec{ID: "1", City: "b"}))
		w.builder("builder 1", withCity)
		w.builder("builder 2", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

func TestSearchKilledBuilder(t *testing.T) {
	search(t, sim.Bounds{Kills: 1}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		if *protocols {
			w.committer("old", w.begin(put(bare, rec{ID: "0", City: "o"})))
		}
		w.Process("builder", func(ctx context.Context, db *app.Client) error { return w.buildQuickly(ctx, db, withCity) })
		w.Wait()
		w.requireReady("city")
	})
}

// A table adds no runs to a user's search: it keeps Reduce on, and an optimistic transaction locks nothing.
func TestSearchOfThreeWritersStaysSmall(t *testing.T) {
	runs := 0
	simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true}, inWorld(func(w world) {
		runs++
		w.given(full, rec{ID: "0"})
		for i := range 3 {
			id := fmt.Sprint(i + 1)
			w.Go(id, func(ctx context.Context) error { return w.db.Update(ctx, put(full, rec{ID: id, Email: id})) })
		}
		w.Wait()
	}))
	t.Log(runs, "runs")
	require.LessOrEqual(t, runs, 30)
}
