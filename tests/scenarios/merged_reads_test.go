package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// mergedKeys is the number of keys that exist in the tests of merged reads.
const mergedKeys = 64

func mergedKey(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

// getTraffic counts the point reads that reach the store, their keys, and the batches among them.
type getTraffic struct{ requests, keys, batches int }

func runMerged(t *testing.T, cfg sim.Config, seed uint64, test func(*simtest.World, *tikvx.Client, *getTraffic)) {
	result := simtest.Try(t, cfg, seed, func(w *simtest.World, db *tikvx.Client) {
		err := db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
			for i := range mergedKeys {
				err = errors.Join(err, tx.Put(mergedKey(i), mergedKey(i)))
			}
			return err
		})
		if err != nil {
			w.Errorf("loading: %v", err)
		}
		time.Sleep(time.Second)
		var seen getTraffic
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			switch q := x.Request.(type) {
			case *ports.GetRequest:
				seen.requests, seen.keys = seen.requests+1, seen.keys+1
			case *ports.BatchGetRequest:
				seen.requests, seen.keys, seen.batches = seen.requests+1, seen.keys+len(q.Keys), seen.batches+1
			}
		})
		test(w, db, &seen)
	})
	for _, f := range result.Failures {
		t.Error(f)
	}
}

// viewMergedKey reads a key in a View of its own. The keys from 64 on are absent.
func viewMergedKey(ctx context.Context, db *tikvx.Client, i int) error {
	return db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
		v, err := s.Get(ctx, mergedKey(i))
		if i >= mergedKeys && errors.Is(err, tikvx.ErrNotFound) {
			return nil
		}
		if err == nil && (i >= mergedKeys || !bytes.Equal(v, mergedKey(i))) {
			panic(fmt.Sprintf("key %d has the value %q", i, v)) // callers count errors as timeouts
		}
		return err
	})
}

// arriveAtRate starts n independent calls at a rate, and returns the sorted latencies of those that succeed.
func arriveAtRate(
	w *simtest.World, n int, rate float64, timeout time.Duration, call func(context.Context, int) error,
) []time.Duration {
	var took []time.Duration
	r := rand.New(rand.NewPCG(1, 2))
	w.Go("arrivals", func(context.Context) error {
		for i := range n {
			time.Sleep(time.Duration(r.ExpFloat64() / rate * 1e9))
			w.Go(fmt.Sprint("call ", i), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				if start := time.Now(); call(ctx, i) == nil {
					took = append(took, time.Since(start))
				}
				return nil
			})
		}
		return nil
	})
	w.WaitFor(time.Minute, time.Minute)
	slices.Sort(took)
	return took
}

func TestMergedReadsAbsorbAnOverload(t *testing.T) {
	for _, queue := range []int{0, 4, 64} { // with 4, the store rejects requests before eight are unanswered
		cfg := sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 200, Queue: queue}}
		runMerged(t, cfg, 1, func(w *simtest.World, db *tikvx.Client, seen *getTraffic) {
			view := func(ctx context.Context, i int) error { return viewMergedKey(ctx, db, i%mergedKeys) }
			took := arriveAtRate(w, 1600, 400, 500*time.Millisecond, view)
			t.Logf("queue %d: %d calls succeeded, the median in %v; %+v", queue, len(took), took[len(took)/2], *seen)
			if want := map[int]int{0: 1580, 4: 700, 64: 1580}[queue]; len(took) < want {
				w.Errorf("%d of 1600 calls succeeded at twice the store's capacity, want %d", len(took), want)
			}
		})
	}
}

// The overload control limits the store first, because the absent keys stop merging. Merging must take over afterwards.
// Without it, the store would serve half of the calls.
func TestMergedReadsTakeOverFromOverloadControl(t *testing.T) {
	cfg := sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 200}}
	runMerged(t, cfg, 1, func(w *simtest.World, db *tikvx.Client, seen *getTraffic) {
		var served [8]int
		limited := false
		arriveAtRate(w, 12800, 400, 500*time.Millisecond, func(ctx context.Context, i int) error {
			k := i % mergedKeys
			if i < 2400 {
				k += mergedKeys
			}
			if i == 2400 {
				limited = db.Health().Stores[0].Reads.Window > 0
			}
			err := viewMergedKey(ctx, db, k)
			if err == nil {
				served[i/1600]++
			}
			return err
		})
		t.Logf("served of each 1600 calls: %v; %+v", served, *seen)
		if !limited || served[7] < 1560 {
			w.Errorf("%d of the last 1600 calls succeeded; the store had a window: %t", served[7], limited)
		}
	})
}

// The store serves twice its capacity through batches, and pauses. Its queue must drain afterwards, also if the gets
// are spread over regions, or have short deadlines.
func TestMergedReadsRecoverFromAPause(t *testing.T) {
	oneRegion := func(ctx context.Context, db *tikvx.Client, n int) error { return loadGet(ctx, db, n*loadRegions) }
	for _, x := range []struct {
		name           string
		call           loadCall
		pause, timeout time.Duration
	}{
		{"one region", oneRegion, 500 * time.Millisecond, time.Minute},
		{"ten regions", loadGet, 500 * time.Millisecond, time.Minute},
		{"short deadlines", oneRegion, 150 * time.Millisecond, 500 * time.Millisecond},
	}[:sized(3, 1)] {
		s := newLoadedStore(t, sim.Config{Reads: sim.Capacity{PerSecond: 400}})
		l := s.load(s.clients("c", 1), x.call).offer(200, 0, 0.5).offer(800, 0.5, 7)
		l.timeout = x.timeout
		s.w.After(atSecond(1.5), func() { s.w.Hang(1) })
		s.w.After(atSecond(1.5).Add(x.pause), func() { s.w.Resume(1) })
		s.finish()
		require.Zero(t, l.failures(0), x.name)
		for _, r := range l.results {
			if r.start > atSecond(6) {
				require.Less(t, r.end.Sub(r.start), 400*time.Millisecond, x.name)
			}
		}
	}
}

// At four times its capacity, batches cannot serve all calls either. The store must soon get a window, and then serve
// nearly as many calls as full batches can, which is 2.9 times its capacity.
func TestMergedReadsKeepTheirGainInALastingOverload(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 2 * time.Second}[:sized(2, 1)] {
		s := newLoadedStore(t, sim.Config{Reads: capacityOf(200, 700*time.Millisecond)})
		get := func(ctx context.Context, db *tikvx.Client, n int) error { return loadGet(ctx, db, n*loadRegions) }
		end := 8 * timeout.Seconds()
		l := s.load(s.clients("c", 1), get).offer(100, 0, 1).offer(800, 1, end)
		l.timeout = timeout
		s.finish()
		t.Logf("goodput %.2f, at the end %.2f", l.goodput(1, end)/200, l.goodput(end-2, end)/200)
		require.Greater(t, l.goodput(1, end)/200, 2.1, "%v", timeout)
		require.Greater(t, l.goodput(end-2, end)/200, 2.7, "%v", timeout)
	}
}

func TestMergedReadsSpareADistantStore(t *testing.T) {
	runMerged(t, sim.Config{Stores: 1}, 1, func(w *simtest.World, db *tikvx.Client, seen *getTraffic) {
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(20 * time.Millisecond) })
		get := func(ctx context.Context, i int) error { _, err := db.Get(ctx, mergedKey(i%mergedKeys)); return err }
		for _, rate := range []float64{1e9, 1e9, 2000} { // bursts, and a steady load
			took := arriveAtRate(w, 200, rate, time.Second, get)
			if len(took) < 200 || took[199] > 25*time.Millisecond || seen.batches > 0 {
				w.Errorf("%d calls succeeded, the slowest in %v; %+v", len(took), took[len(took)-1], *seen)
			}
		}
	})
}

func TestMergedReadsRarelyReadAbsentKeysTwice(t *testing.T) {
	cfg := sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 1000}}
	runMerged(t, cfg, 1, func(w *simtest.World, db *tikvx.Client, seen *getTraffic) {
		view := func(ctx context.Context, i int) error { return viewMergedKey(ctx, db, mergedKeys+i) }
		took := arriveAtRate(w, 2000, 1500, time.Minute, view)
		if len(took) < 2000 || seen.keys > 2100 {
			w.Errorf("%d calls succeeded, and read %d keys", len(took), seen.keys)
		}
	})
}

// Each Get must return what a scan at its timestamp returns, under writes, deletions, short deadlines and faults.
func TestMergedReadsEqualScans(t *testing.T) {
	var compared, batches int
	for seed := range sized[uint64](12, 4) {
		cfg := sim.Config{Reads: sim.Capacity{PerSecond: 2000}, Faults: sim.AllFaults}
		runMerged(t, cfg, seed, func(w *simtest.World, db *tikvx.Client, seen *getTraffic) {
			arriveAtRate(w, 300, 3000, 10*time.Second, func(ctx context.Context, i int) error {
				k := mergedKey(i * 7 % 11)
				if i%8 == 0 {
					return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
						if i%24 == 0 {
							return tx.Delete(k)
						}
						return tx.Put(k, mergedKey(i))
					})
				}
				s, err := db.Snapshot(ctx)
				if err != nil {
					return err
				}
				timeouts := []time.Duration{5 * time.Millisecond, time.Second, time.Minute}
				limited, cancel := context.WithTimeout(ctx, timeouts[i%3])
				defer cancel()
				got, err := s.Get(limited, k)
				if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
					return err
				}
				time.Sleep(200 * time.Millisecond)
				var want []byte
				for kv, err := range db.SnapshotAt(s.TS()).Scan(ctx, tikvx.Prefix(k)) {
					if err != nil {
						return err
					}
					want = bytes.Clone(kv.Value)
				}
				compared++
				if !bytes.Equal(got, want) {
					w.Errorf("the get of %s at %d returned %q, and the scan %q", k, s.TS(), got, want)
				}
				return nil
			})
			batches += seen.batches
		})
	}
	require.NotZero(t, compared)
	require.NotZero(t, batches)
}

func TestMergedReadsCanBeSwitchedOff(t *testing.T) {
	cfg := sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 200}}
	runMerged(t, cfg, 1, func(w *simtest.World, _ *tikvx.Client, seen *getTraffic) {
		db := w.Client("unmerged", tikvx.WithoutMergedReads())
		view := func(ctx context.Context, i int) error { return viewMergedKey(ctx, db, i%mergedKeys) }
		if took := arriveAtRate(w, 100, 400, time.Minute, view); len(took) < 100 || seen.batches > 0 {
			w.Errorf("%d calls succeeded; %+v", len(took), *seen)
		}
	})
}
