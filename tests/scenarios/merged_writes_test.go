package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// writeTraffic counts the raw puts and deletes that a client sends, and those of them with several keys.
type writeTraffic struct {
	requests, batches int
	// observe, if set, sees each of these requests.
	observe func(x *sim.Exchange, keys []string)
}

func busyRawStore() sim.Config {
	return sim.Config{RawKeys: true, Writes: sim.Capacity{PerSecond: 2000}}
}

func runMergedWrites(t *testing.T, cfg sim.Config, test func(*simtest.World, *tikvx.Client, *writeTraffic)) {
	result := simtest.Try(t, cfg, 1, func(w *simtest.World, db *tikvx.Client) {
		var seen writeTraffic
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
			if verb := x.Request.Verb(); !verb.Raw() || !verb.Proposes() {
				return
			}
			var keys []string
			all := ports.KeysOf(x.Request)
			all.All(func(key []byte) bool { keys = append(keys, string(key)); return true })
			seen.requests++
			if len(keys) > 1 {
				seen.batches++
			}
			if seen.observe != nil {
				seen.observe(x, keys)
			}
		})
		test(w, db, &seen)
	})
	for _, f := range result.Failures[:min(3, len(result.Failures))] {
		t.Error(f)
	}
}

// crowd makes each of several callers write keys of its own, one after another. It returns the sorted latencies.
func crowd(w *simtest.World, callers, each int, write func(context.Context, []byte) error) (took []time.Duration) {
	for caller := range callers {
		w.Go(fmt.Sprint("caller ", caller), func(ctx context.Context) error {
			for i := range each {
				start := time.Now()
				if err := write(ctx, fmt.Appendf(nil, "%03d/%03d", caller, i)); err != nil {
					return err
				}
				took = append(took, time.Since(start))
			}
			return nil
		})
	}
	w.WaitFor(time.Minute, time.Minute)
	slices.Sort(took)
	return took
}

// putOwnName returns a write that stores each key as its own value.
func putOwnName(raw *tikvx.Raw, opts ...tikvx.PutOption) func(context.Context, []byte) error {
	return func(ctx context.Context, key []byte) error { return raw.Put(ctx, key, key, opts...) }
}

// requireOwnNames checks the number of stored keys, and that each value begins with its key.
func requireOwnNames(w *simtest.World, db *tikvx.Client, want int) {
	stored := 0
	for kv, err := range db.Raw().Scan(w.Context()) {
		w.NoErr(err)
		if stored++; !bytes.HasPrefix(kv.Value, kv.Key) {
			w.Errorf("%s has the value %s", kv.Key, kv.Value)
		}
	}
	if stored != want {
		w.Errorf("%d keys are stored, want %d", stored, want)
	}
}

func TestMergedWritesShareRequests(t *testing.T) {
	const callers, each = 128, 10
	for _, mode := range []tikvx.RawOption{tikvx.Atomic(), tikvx.Unordered()} {
		runMergedWrites(t, busyRawStore(), func(w *simtest.World, db *tikvx.Client, seen *writeTraffic) {
			staleReads := map[bool]int{}
			seen.observe = func(x *sim.Exchange, _ []string) { staleReads[x.Header.StaleRead]++ }
			crowd(w, callers, each, putOwnName(db.Raw(mode)))
			requireOwnNames(w, db, callers*each)
			crowd(w, callers, each, db.Raw(mode).Delete)
			requireOwnNames(w, db, 0)
			if seen.requests > 2*callers*each/4 {
				w.Errorf("%d writes needed %d requests", 2*callers*each, seen.requests)
			}
			if len(staleReads) > 1 { // a batch needs the same protection from a new leader as a single write
				w.Errorf("only some writes set stale_read: %v", staleReads)
			}
		})
	}
}

func TestMergedWritesCanBeSwitchedOff(t *testing.T) {
	runMergedWrites(t, busyRawStore(), func(w *simtest.World, _ *tikvx.Client, seen *writeTraffic) {
		crowd(w, 64, 4, putOwnName(w.Client("unmerged", tikvx.WithoutMergedWrites()).Raw()))
		if seen.batches > 0 {
			w.Errorf("%d batches", seen.batches)
		}
		crowd(w, 64, 4, putOwnName(w.Client("writes only", tikvx.WithoutMergedReads()).Raw()))
		if seen.batches == 0 {
			w.Errorf("WithoutMergedReads has stopped the merging of writes")
		}
	})
}

// The store is 20 ms away. A crowd gives it a queue in between, after which the client goes on merging for a while.
func TestMergedWritesSpareLoneCallsAndADistantStore(t *testing.T) {
	runMergedWrites(t, busyRawStore(), func(w *simtest.World, db *tikvx.Client, seen *writeTraffic) {
		seen.observe = func(x *sim.Exchange, _ []string) { x.Delay(20 * time.Millisecond) }
		unmerged := w.Client("unmerged", tikvx.WithoutMergedWrites())
		compare := func(callers int) {
			median := func(db *tikvx.Client) time.Duration {
				took := crowd(w, callers, 15, putOwnName(db.Raw()))
				return took[len(took)/2]
			}
			got, want := median(db), median(unmerged)
			t.Logf("%d callers: %v, unmerged %v", callers, got, want)
			if got > want+want/10 {
				w.Errorf("the median put of %d callers takes %v, and %v without merging", callers, got, want)
			}
		}
		compare(20)
		if seen.batches > 0 {
			w.Errorf("a store without a queue got %d batches", seen.batches)
		}
		crowd(w, 200, 3, putOwnName(db.Raw()))
		if seen.batches == 0 {
			w.Errorf("the crowd got no batches")
		}
		for _, callers := range []int{1, 12, 20, 32} {
			compare(callers)
		}
	})
}

// A put that is cancelled while it waits for others is not applied, and cannot undo its caller's next write.
func TestMergedWriteIsNotSentAfterItsCall(t *testing.T) {
	runMergedWrites(t, busyRawStore(), func(w *simtest.World, db *tikvx.Client, seen *writeTraffic) {
		raw, sent, returned, withdrawn := db.Raw(), map[string]bool{}, map[string]bool{}, 0
		seen.observe = func(x *sim.Exchange, keys []string) {
			x.Delay(20 * time.Millisecond)
			if verb := x.Request.Verb(); verb == ports.VerbRawPut || verb == ports.VerbRawBatchPut {
				for _, key := range keys {
					if sent[key] = true; returned[key] {
						w.Errorf("%s was sent after its call had returned", key)
					}
				}
			}
		}
		crowd(w, 128, 12, func(ctx context.Context, key []byte) error {
			if key[2] != '0' {
				return raw.Put(ctx, key, key)
			}
			short, cancel := context.WithCancel(ctx)
			defer cancel()
			time.AfterFunc(200*time.Microsecond, cancel)
			outcome := tikvx.OutcomeOf(raw.Put(short, key, key))
			returned[string(key)] = true
			if outcome == tikvx.NotApplied {
				withdrawn++
			}
			if outcome == tikvx.NotApplied == sent[string(key)] {
				return fmt.Errorf("the put of %s is %v, but was sent: %t", key, outcome, sent[string(key)])
			}
			return raw.Delete(ctx, key)
		})
		if withdrawn < 20 {
			w.Errorf("only %d puts were withdrawn; %d batches", withdrawn, seen.batches)
		}
	})
}

// A store without TTLs rejects some puts, and the Raft entries of others are too large together.
func TestMergedWriteFailsNoOther(t *testing.T) {
	cfg := busyRawStore()
	cfg.API, cfg.RaftEntryMaxSize = sim.APIV1, 1500
	runMergedWrites(t, cfg, func(w *simtest.World, db *tikvx.Client, seen *writeTraffic) {
		crowd(w, 64, 10, func(ctx context.Context, key []byte) error {
			var err error
			want := tikvx.ErrRejected
			switch string(key[2:]) {
			case "0/003":
				err = db.Raw().Put(ctx, key, key, tikvx.TTL(time.Hour))
			case "0/006":
				err, want = db.Raw().Put(ctx, key, make([]byte, 2000)), tikvx.ErrTooLarge
			default:
				return db.Raw().Put(ctx, key, slices.Concat(key, make([]byte, 50)))
			}
			if !errors.Is(err, want) || tikvx.OutcomeOf(err) != tikvx.NotApplied {
				return fmt.Errorf("the put of %s returned %w", key, err)
			}
			return nil
		})
		requireOwnNames(w, db, 640-2*7)
		if seen.batches == 0 {
			w.Errorf("no puts shared a request")
		}
	})
}

// The writes that a split has rejected share requests again.
func TestMergedWritesSurviveSplits(t *testing.T) {
	runMergedWrites(t, busyRawStore(), func(w *simtest.World, db *tikvx.Client, seen *writeTraffic) {
		const callers, each = 128, 30
		crowd(w, callers, 2, putOwnName(db.Raw()))
		*seen = writeTraffic{}
		crowd(w, callers, each, func(ctx context.Context, key []byte) error {
			if bytes.HasPrefix(key, b("000/")) && key[6]%3 == 0 {
				w.Do(func(c *sim.World) { c.Split(append(b("/"), key...)) }) // below all keys
			}
			return db.Raw().Put(ctx, key, key)
		})
		requireOwnNames(w, db, callers*each)
		t.Logf("%d requests", seen.requests)
		if seen.requests > callers*each/6 {
			w.Errorf("%d puts needed %d requests", callers*each, seen.requests)
		}
	})
}

// Each write of a batch takes a slot of its own, and counts as one request of its call.
func TestMergedWritesKeepTheStoreLimitAndTheirCosts(t *testing.T) {
	runMergedWrites(t, busyRawStore(), func(w *simtest.World, _ *tikvx.Client, seen *writeTraffic) {
		const limit = 24
		db, inFlight := w.Client("limited", tikvx.WithStoreLimit(limit)), 0
		seen.observe = func(x *sim.Exchange, keys []string) {
			if inFlight += len(keys); inFlight > limit {
				w.Errorf("%d writes are in flight", inFlight)
			}
			x.OnReply(func(ports.Reply) { inFlight -= len(keys) })
		}
		var cost tikvx.Cost
		crowd(w, 64, 8, putOwnName(db.Raw(tikvx.ReportCost(&cost))))
		if seen.batches == 0 || cost.Requests != 64*8 {
			w.Errorf("%d batches; the calls report %d requests", seen.batches, cost.Requests)
		}
	})
}
