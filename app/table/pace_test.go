package table_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// byWord is a table with an entry for each word of the city.
var byWord = declare(table.SortedEach(tuple.Space(cities), func(r rec) (keys [][]byte) {
	for word := range strings.FieldsSeq(r.City) {
		keys = append(keys, cities.Key(word))
	}
	return keys
}))

// numbers returns the numbers from first up to end as words.
func numbers(first, end int) string {
	var all strings.Builder
	for ; first < end; first++ {
		fmt.Fprint(&all, first, " ")
	}
	return all.String()
}

// during repeats write, with a pause, while f runs.
func (w world) during(f func() error, pause time.Duration, write func(n int) txnFunc) error {
	var done atomic.Bool
	writer := background(func() (err error) {
		for n := 1; !done.Load() && err == nil; n++ {
			err = w.try(write(n))
			time.Sleep(pause)
		}
		return err
	})
	err := f()
	done.Store(true)
	w.NoErr(writer())
	return err
}

// After each batch, writers insert more records and entries ahead of the build than an ordinary batch examines.
func TestBuildOutrunsInserts(t *testing.T) {
	for name, tc := range map[string]struct {
		table   recs
		last    rec
		batches int
	}{
		"at the end":      {withCity, rec{ID: "0", City: "a"}, 5},
		"several entries": {byWord, rec{ID: "0", City: "a"}, 5},
		"in the middle":   {withCity, rec{ID: "z", City: "z"}, 8},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w world) {
				w.fill(bare, 130)
				w.pastWait(tc.table, cities, tuple.Space(cities).Key())
				next, batches := 1000, 0
				insert := func() {
					some := []rec{tc.last}
					for ; len(some) <= 140; next++ {
						some = append(some, rec{ID: fmt.Sprintf("%06d", next), City: "b c"})
					}
					w.do(put(tc.table, some...))
				}
				w.do(put(tc.table, tc.last))
				insert()
				w.NoErr(tc.table.Build(w.ctx, w.db, table.BuildOptions{OnProgress: func(table.Progress) {
					batches++
					require.LessOrEqual(w, batches, tc.batches+1)
					insert()
				}}))
				w.NoErr(w.check(tc.table))
			})
		})
	}
}

// The first batch stores the end, and another call stops there.
func TestEndOfAPassIsStored(t *testing.T) {
	run(t, func(w world) {
		w.fill(bare, 130)
		w.pastWait(withCity, cities, catalogKey)
		w.buildUntil(withCity, false, func(table.Progress) bool { return true })
		require.Equal(w, `{"after":"AnJlYwACMDAwMTI3AA==","until":"AnJlYwACMDAwMTI5AA=="}`,
			string(w.data()[string(tuple.Space(cities).Key())]))
		w.do(put(withCity, rec{ID: "later", City: "a"}))
		examined := 0
		w.NoErr(withCity.Build(w.ctx, w.db, table.BuildOptions{OnProgress: func(p table.Progress) { examined = p.Examined }}))
		require.Equal(w, 2, examined)
		w.requireReady("city")
	})
}

// The end lacks a position, comes before it, or lies in another space.
func TestBuildRejectsAnInvalidEnd(t *testing.T) {
	run(t, func(w world) {
		w.fill(bare, 1)
		w.startBuild(withCity)
		for _, position := range []string{
			`{"since":1,"until":"AnJlYwA="}`, `{"after":"AnJlYwACMQA=","until":"AnJlYwA="}`,
			`{"after":"AnJlYwA=","until":"eA=="}`,
		} {
			w.do(bypass(tuple.Space(cities).Key(), position))
			require.ErrorIs(w, w.build(withCity), table.ErrOutdated)
		}
	})
}

func TestBuildShrinksLargeBatches(t *testing.T) {
	run(t, func(w world) {
		small := w.with("small", app.WithTxnDefaults(app.TxnLimits(app.Limits{Txn: 600})))
		w.fill(bare, 40)
		w.do(put(bare, rec{ID: "large", City: numbers(0, 100)}))
		require.ErrorIs(w, small.build(byWord), app.ErrTooLarge)
		w.do(del(byWord, "large"))
		w.NoErr(small.build(byWord))
		w.requireReady("city")
	})
}

// A prewrite takes two seconds for each key, or else always too long.
func TestBuildShrinksSlowBatches(t *testing.T) {
	for _, hopeless := range []bool{false, true} {
		run(t, func(w world) {
			w.fill(bare, 40)
			w.pastWait(withCity, cities, catalogKey)
			remove := w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
				x.Delay(time.Duration(len(x.Request.(*ports.PrewriteRequest).Mutations)) * 2 * time.Second)
				if hopeless {
					x.Delay(time.Minute)
				}
			})
			begin := time.Now()
			err := w.build(withCity)
			remove()
			require.Equal(w, hopeless, err != nil, err)
			require.Less(w, time.Since(begin), 10*time.Minute)
			w.NoErr(w.build(withCity))
			w.requireReady("city")
		})
	}
}

// overDeletedKeys returns a cluster in which a scan of the records meets three empty regions first.
func overDeletedKeys() sim.Config {
	return sim.Config{Splits: [][]byte{ids.Key("!"), ids.Key("#"), ids.Key("$")}}
}

// A slow batch has no CommitWithin, but still conflicts with a writer and with a drop that commit while it reads.
func TestScanOfOverAMinuteDoesNotStopTheBuild(t *testing.T) {
	for _, defaults := range [][]app.TxnOption{
		nil, {app.Serializable()}, {app.Pessimistic()}, {app.Serializable(), app.Pessimistic()},
	} {
		for _, drop := range []bool{false, true} {
			runOn(t, overDeletedKeys(), func(w world) {
				w.given(bare, rec{ID: "1", City: "a"})
				w.pastWait(withCity, cities, catalogKey)
				slow := w.with("slow", app.WithTxnDefaults(defaults...))
				w.Script("delay by=16s verb=Scan client=slow times=100000")
				wait := background(func() error { return slow.build(withCity) })
				time.Sleep(100 * time.Second)
				if drop {
					w.NoErr(bare.DropUndeclared(w.ctx, w.db))
					require.ErrorIs(w, wait(), table.ErrNotReady)
					require.NotContains(w, w.data(), string(tuple.Of2[string, string](cities).Key("a", "1")))
					return
				}
				w.do(put(withCity, rec{ID: "1", City: "b"}))
				w.NoErr(wait())
				w.requireReady("city")
			})
		}
	}
}

// Other code keeps writing the position, so that every batch loses.
func TestBuildReturnsEndlessConflicts(t *testing.T) {
	run(t, func(w world) {
		w.fill(bare, 3)
		w.pastWait(withCity, cities, catalogKey)
		key, far := tuple.Space(cities).Key(), w.with("far")
		position := string(w.data()[string(key)])
		w.Script("delay by=1s verb=Scan client=far times=100000")
		err := w.during(func() error { return far.build(withCity) }, 900*time.Millisecond,
			func(int) txnFunc { return bypass(key, position) })
		require.ErrorIs(w, err, app.ErrConflict)
		require.Equal(w, key, w.keyOf(err))
	})
}

// During each batch a writer removes one more of a record's missing entries.
func TestBuildOutlastsConflictsOnManyEntries(t *testing.T) {
	run(t, func(w world) {
		w.do(put(bare, rec{ID: "1", City: numbers(0, 120)}))
		w.pastWait(byWord, cities, catalogKey)
		far := w.with("far")
		w.Script("delay by=2s verb=BatchGet client=far times=100000")
		var removed atomic.Int64
		w.Intercept(ports.VerbScan, func(*sim.Exchange) { removed.Add(1) })
		w.NoErr(w.during(func() error { return far.build(byWord) }, time.Second, func(int) txnFunc {
			return put(byWord, rec{ID: "1", City: numbers(int(removed.Load()), 120)})
		}))
		require.GreaterOrEqual(w, removed.Load(), int64(120))
		w.NoErr(w.check(byWord))
	})
}

// Code without the package keeps rewriting the first record of a table that has no catalog yet.
func TestBusyFirstRecordDoesNotStarveTheListing(t *testing.T) {
	run(t, func(w world) {
		save := func(n int) txnFunc { return bypass(ids.Key("1"), fmt.Sprintf(`{"ID":"1","N":%d}`, n)) }
		w.do(save(0))
		far := w.with("far", app.WithTxnDefaults(app.Serializable()))
		w.Script("delay by=30ms verb=Scan client=far times=100000")
		w.NoErr(w.during(func() error { far.startBuild(withCity); return nil }, 20*time.Millisecond, save))
	})
}

// callResults is a hook that collects the result of each call.
type callResults []error

func (*callResults) OnCallStart(context.Context, app.CallStart) context.Context { return nil }
func (r *callResults) OnCallEnd(_ context.Context, c app.CallEnd)               { *r = append(*r, c.Err) }

func TestHooksSeeNoFailureInAHealthyBuild(t *testing.T) {
	run(t, func(w world) {
		w.fill(bare, 130)
		var calls callResults
		hooked := w.with("hooked", app.WithHooks(&calls))
		w.NoErr(errors.Join(hooked.build(full), hooked.repair(full), bare.DropUndeclared(w.ctx, hooked.db)))
		require.NotEmpty(w, calls)
		w.NoErr(errors.Join(calls...))
	})
}

// The writer appends a record beyond the stored end, or changes the record at that end.
func TestSearchStoredEnd(t *testing.T) {
	search(t, sim.Bounds{}, func(w world) {
		w.given(bare, rec{ID: "1", City: "a"})
		w.pastWait(withCity, cities, catalogKey)
		w.quickWriter("new", put(withCity, rec{ID: []string{"1", "2"}[w.Choose(2)], City: "n"}))
		w.builder("builder", withCity)
		w.Wait()
		w.requireReady("city")
	})
}

// A consumer deletes the oldest record, so each batch loses a conflict, and each on another record.
func TestBuildOutlastsAQueueConsumer(t *testing.T) {
	run(t, func(w world) {
		w.fill(bare, 1000)
		w.pastWait(withCity, cities, catalogKey)
		far := w.with("far")
		w.Script("delay by=1s verb=Prewrite client=far times=100000")
		w.NoErr(w.during(func() error { return far.build(withCity) }, 400*time.Millisecond,
			func(n int) txnFunc { return del(withCity, fmt.Sprintf("%06d", n-1)) }))
		w.requireReady("city")
	})
}

// Smaller batches would take more round trips, and could not outrun writers.
func TestLargeRecordsKeepTheUsualBatchSize(t *testing.T) {
	run(t, func(w world) {
		var records []rec
		for i := range 4 * 128 {
			records = append(records, rec{ID: fmt.Sprint(i), City: "a", Email: strings.Repeat("x", 10_000)})
		}
		w.do(put(bare, records...))
		w.pastWait(withCity, cities, catalogKey)
		batches := 0
		w.NoErr(withCity.Build(w.ctx, w.db, table.BuildOptions{OnProgress: func(table.Progress) { batches++ }}))
		require.LessOrEqual(w, batches, 5)
	})
}
