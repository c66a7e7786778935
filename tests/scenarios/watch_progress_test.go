package scenarios_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// watchSlack is how far a watch may be behind, beyond the stores' interval.
const watchSlack = 10 * time.Second

func TestPessimisticLockBesideAStaleLockDoesNotStallAWatch(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{time.Second, 30 * time.Second} {
		runSeed(t, sim.Config{Splits: primaryApart, FeedInterval: interval}, 1, func(w *simtest.World, _ *tikvx.Client) {
			db, o := w.Client("shop", app.FastCommits()), startWatch(w, "watcher", jobRange)
			worker, err := db.Begin(w.Context(), tikvx.Pessimistic())
			w.NoErr(err)
			defer worker.Rollback(w.Context())
			_, err = worker.Lock(w.Context(), [][]byte{[]byte("job/taken")})
			w.NoErr(err)
			time.Sleep(5 * time.Second)

			loseConflict(w, db)
			for i := range 10 {
				putKey(w, db, fmt.Sprint("job/new", i), "v")
			}
			time.Sleep(interval + watchSlack)
			require.EqualValues(w, 11, o.changes.Load())
		})
	}
}

// The second watcher makes the store keep the stale lock.
func TestWatchIsPromptAgainAfterAStaleLock(t *testing.T) {
	t.Parallel()
	for _, r := range []tikvx.KeyRange{jobRange, tikvx.SingleKey([]byte("job/1"))} {
		runSeed(t, sim.Config{Splits: primaryApart}, 1, func(w *simtest.World, _ *tikvx.Client) {
			db, o := w.Client("shop", app.FastCommits()), startWatch(w, "watcher", r)
			startWatch(w, "other", tikvx.PrefixRange([]byte("mail/")))
			time.Sleep(5 * time.Second)
			loseConflict(w, db)
			time.Sleep(time.Second + watchSlack)
			w.Do(func(s *sim.World) { require.Empty(w, s.Locks()) })

			o.registrations.Store(0)
			for range 20 {
				require.Less(w, o.delay(w, db, "job/1"), 2*time.Second) // a one-phase commit leaves the stale lock
			}
			time.Sleep(time.Minute)
			require.Zero(w, o.registrations.Load())
		})
	}
}

func TestWatchAdvancesBesideKeysThatBeginWithR(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		o, writer := startWatch(w, "watcher", jobRange), w.Client("writer")
		go func() {
			for w.Context().Err() == nil {
				tx, err := writer.Begin(w.Context())
				if err == nil && tx.Put([]byte("request/last"), []byte("v")) == nil {
					_, _ = tx.Commit(w.Context())
				}
				select {
				case <-w.Context().Done():
				case <-time.After(500 * time.Millisecond):
				}
			}
		}()
		for range 10 {
			require.Less(w, o.delay(w, db, "job/1"), time.Second+watchSlack)
		}
		log, _ := o.said()
		require.Contains(w, log, `keys that begin with \"r\"`)
	})
}

func TestLongIntervalIsNoReasonToScan(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{5 * time.Second, 40 * time.Second} {
		runSeed(t, sim.Config{FeedInterval: interval}, 1, func(w *simtest.World, db *tikvx.Client) {
			o := startWatch(w, "watcher", jobRange)
			for range 8 {
				require.LessOrEqual(w, o.delay(w, db, "job/1"), interval+time.Second)
			}
			require.EqualValues(w, 1, o.registrations.Load())
			log, _ := o.said()
			require.Empty(w, log)
		})
	}
}

func TestWatchDoesNotReadALiveTransactionAgainAndAgain(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		const keys = 2500
		o := startWatch(w, "watcher", jobRange)
		tx, err := db.Begin(w.Context(), tikvx.Pipelined())
		w.NoErr(err)
		defer tx.Rollback(w.Context())
		for i := range keys {
			w.NoErr(tx.Put(fmt.Append(nil, "job/", i), []byte("v")))
		}
		w.NoErr(tx.Flush(w.Context()))

		var read atomic.Int64
		w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) {
			x.OnReply(func(r ports.Reply) {
				if reply, ok := r.(*ports.ScanLockReply); ok {
					read.Add(int64(len(reply.Locks)))
				}
			})
		})
		time.Sleep(time.Minute)
		require.LessOrEqual(w, read.Load(), int64(keys+20), "locks read in a minute")
		log, waiting := o.said()
		require.Contains(w, waiting, fmt.Sprint("the running transaction ", uint64(tx.StartTS())))
		require.Contains(w, log, `level=WARN msg="a watch does not move"`)
		require.Contains(w, log, waiting)
	})
}

func TestStalledWatchNamesTheServerThatIsAtFault(t *testing.T) {
	t.Parallel()
	eachStore := func(fault func(*sim.World, ports.StoreID)) func(*sim.World) {
		return func(s *sim.World) {
			for _, store := range s.Stores() {
				fault(s, store.ID)
			}
		}
	}
	for want, fault := range map[string]func(*sim.World){
		"from PD":                  func(s *sim.World) { s.SilencePD(time.Hour) },
		"a direct connection":      eachStore((*sim.World).Crash),
		"a store that is too busy": eachStore((*sim.World).Overload),
	} {
		runSeed(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
			o := startWatch(w, "watcher", jobRange)
			time.Sleep(5 * time.Second)
			w.Do(fault)
			time.Sleep(30 * time.Second)
			for range 30 {
				time.Sleep(time.Second)
				_, waiting := o.said()
				require.Contains(w, waiting, want)
			}
		})
	}
}

// TiKV forwards no change feed, as the manual says.
func TestWatchWaitsForALeaderThatOnlyForwardingReaches(t *testing.T) {
	t.Parallel()
	runSeed(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		db, o := observedClient(w, "shop", tikvx.WithForwarding())
		seen := new(lastRequest)
		w.Do(func(s *sim.World) { s.Watch(seen) })
		after := putKey(w, db, "job/1", "v")
		w.Do(func(s *sim.World) { s.Disconnect(seen.client, seen.store, sim.BothWays, 2*time.Minute) })
		repaired := time.Now().Add(2 * time.Minute)
		putKey(w, db, "job/2", "forwarded")
		go func() {
			for batch := range db.Watch(w.Context(), jobRange, after) {
				o.changes.Add(int64(len(batch.Changes)))
			}
		}()
		time.Sleep(time.Minute)
		_, waiting := o.said()
		require.Equal(w, "a direct connection to the leader of a region", waiting)
		require.Zero(w, o.changes.Load())

		_, err := db.WaitForChange(w.Context(), jobRange, after)
		w.NoErr(err)
		require.WithinRange(w, time.Now(), repaired.Add(-time.Second), repaired.Add(watchSlack))
		time.Sleep(watchSlack)
		require.EqualValues(w, 1, o.changes.Load())
	})
}

// lastRequest notes the sender and the receiver of the last request.
type lastRequest struct {
	client *sim.Client
	store  ports.StoreID
}

func (l *lastRequest) Submitted(a *sim.Attempt)                          { l.client, l.store = a.Client, a.To.Store }
func (*lastRequest) Executed(*ports.Header, ports.Request, ports.Reply)  {}
func (*lastRequest) Answered(*sim.Attempt, ports.Reply)                  {}
func (*lastRequest) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*lastRequest) Asked(*sim.Client, *ports.Query)                     {}
func (*lastRequest) Probing(*sim.Client, ports.Endpoint)                 {}
func (*lastRequest) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}
