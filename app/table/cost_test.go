package table_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// onRequests calls f for each transactional request to a store.
func (w world) onRequests(f func(*sim.Exchange)) {
	for _, verb := range []ports.Verb{
		ports.VerbGet, ports.VerbBatchGet, ports.VerbScan, ports.VerbPrewrite, ports.VerbCommit, ports.VerbPessimisticLock,
	} {
		w.Intercept(verb, f)
	}
}

// The catalog, the records and each index are in regions of their own, so requests must run in parallel.
func TestRoundTrips(t *testing.T) {
	const trip = 100 * time.Millisecond
	splits := [][]byte{tuple.Space(emails).Key(), catalogKey, ids.Key("")}
	runOn(t, sim.Config{Splits: splits}, func(w world) {
		w = w.with("fast")
		w.fill(full, 50)
		w.do(put(full, rec{ID: "1", Email: "x"}))
		w.onRequests(func(x *sim.Exchange) { x.Delay(trip) })
		trips := func(f txnFunc) int {
			time.Sleep(time.Second) // the secondaries of the last commit
			begin := time.Now()
			w.do(f)
			return int(time.Since(begin) / trip)
		}
		get := func(key []byte) txnFunc {
			return func(ctx context.Context, tx *app.Txn) error { return errorOf(full.Get(ctx, tx, key)) }
		}
		page := func(r app.KeyRange) txnFunc {
			return func(ctx context.Context, tx *app.Txn) error {
				_, _, err := full.Page(ctx, tx, table.Query{Range: r, Limit: 20})
				return err
			}
		}
		require.Equal(w, 1, trips(get(ids.Key("1"))))
		require.Equal(w, 2, trips(get(emails.Key("x"))))
		require.Equal(w, 2, trips(update(full, ids.Key("1"), func(r *rec) { r.Email, r.City = "y", "b" })))
		require.Equal(w, 2, trips(page(cities.With("a").Range())))
		require.Equal(w, 1, trips(page(ids.Range(tuple.From("0")))))

		w.do(put(full, rec{ID: "2", Email: "z"}))
		w.NoErr(withCity.DropUndeclared(w.ctx, w.db))
		w.startBuild(full)
		require.Equal(w, 3, trips(put(full, rec{ID: "1"}, rec{ID: "2"})), "while a unique index is building")
	})
}

// The tags, the catalog and the records are in regions of their own.
func TestRoundTripsOfManyRecords(t *testing.T) {
	const trip = 100 * time.Millisecond
	runOn(t, sim.Config{Splits: [][]byte{catalogKey, ids.Key(""), ids.Key("5"), tuple.Space(tags).Key()}}, func(w world) {
		var all []rec
		var byID, mixed [][]byte
		for i := range 100 {
			id := fmt.Sprint(i)
			all = append(all, rec{ID: id, City: "a b", Email: id + " x" + id})
			byID, mixed = append(byID, ids.Key(id)), append(mixed, ids.Key(id), aliases.Key(id))
		}
		w.do(put(tagged, all...))
		w.NoErr(w.check(tagged)) // it resolves the locks
		s := w.snapshot()
		w.onRequests(func(x *sim.Exchange) { x.Delay(trip) })
		trips := func(f func()) int {
			begin := time.Now()
			f()
			return int(time.Since(begin) / trip)
		}
		q := table.Query{Range: tags.With("b").Range(), Limit: 100}
		require.Equal(w, 2, trips(func() {
			found, _, err := tagged.Page(w.ctx, s, q)
			w.NoErr(err)
			require.Len(w, found, 100)
		}))
		q.Limit = 0
		require.Equal(w, 2, trips(func() { require.Len(w, w.collect(tagged.Scan(w.ctx, s, q)), 100) }))
		require.Equal(w, 1, trips(func() { w.NoErr(errorOf(tagged.BatchGet(w.ctx, s, byID))) }))
		require.Equal(w, 2, trips(func() { w.NoErr(errorOf(tagged.BatchGet(w.ctx, s, mixed))) }))
		require.Equal(w, 0, trips(func() { w.NoErr(errorOf(tagged.BatchGet(w.ctx, s, nil))) }))
	})
}

// The client merges the Gets of concurrent calls, but no BatchGets.
func TestSingleKeysAreReadWithGet(t *testing.T) {
	run(t, func(w world) {
		cached := full.WithCachedCatalog()
		count := update(cached, ids.Key("1"), func(r *rec) { r.N++ })
		w.do(put(cached, rec{ID: "1", Email: "x"}), count) // the second call fills the cache
		batchGets := 0
		w.Intercept(ports.VerbBatchGet, func(*sim.Exchange) { batchGets++ })
		w.NoErr(errorOf(full.Get(w.ctx, w.snapshot(), emails.Key("x"))))
		w.do(get(full, emails.Key("x")), count)
		require.Zero(w, batchGets)

		// The entry and its record would be read at different instants.
		require.ErrorIs(w, errorOf(full.Get(w.ctx, w.db.SnapshotAt(ports.MaxTimestamp), emails.Key("x"))), app.ErrMisuse)
	})
}

func TestWritersOfDistinctRecordsDoNotConflict(t *testing.T) {
	run(t, func(w world) {
		w = w.with("fast")
		w.do(put(full, rec{}))
		attempts := 0
		for i := range 64 {
			w.Go(fmt.Sprint(i), func(context.Context) (err error) {
				for n := 0; n < 4 && err == nil; n++ {
					r := rec{ID: fmt.Sprint(i), Email: fmt.Sprint(i, "@", n), City: fmt.Sprint(n)}
					err = w.try(func(ctx context.Context, tx *app.Txn) error { attempts++; return full.Put(ctx, tx, r) })
				}
				return err
			})
		}
		w.Wait()
		require.Equal(w, 64*4, attempts)
	})
}

// buildCost returns the requests of a build of n records, and the memory that the builder holds after the last record.
// The simulated stores share the heap, so that memory is measured as the amount that is freed when Build returns.
func buildCost(t *testing.T, n int) (requests int, memory int64) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	run(t, func(w world) {
		w = w.with("fast")
		w.fill(bare, n)
		counted := 0
		w.onRequests(func(*sim.Exchange) { counted++ })
		peak := int64(0)
		w.NoErr(withCity.Build(w.ctx, w.db, table.BuildOptions{OnProgress: func(p table.Progress) {
			if p.Examined == n {
				peak = heap()
			}
		}}))
		requests, memory = counted, peak-heap()
		w.NoErr(w.check(withCity))
	})
	return requests, memory
}

func TestLargeBuild(t *testing.T) {
	n := 500
	if os.Getenv("TIKVX_FULL_SIZE") != "" {
		n = 10_000
	}
	requests, memory := buildCost(t, n)
	tenfoldRequests, tenfoldMemory := buildCost(t, 10*n)
	t.Logf("%d records: %d requests, %d bytes; ten times as many: %d requests, %d bytes",
		n, requests, memory, tenfoldRequests, tenfoldMemory)
	require.LessOrEqual(t, tenfoldRequests, 10*requests)
	require.LessOrEqual(t, tenfoldRequests, 50+6*10*n/128)
	require.Less(t, tenfoldMemory, int64(64<<10))
}
