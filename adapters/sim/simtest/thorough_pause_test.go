package simtest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

var allProtocols = flag.Bool("protocols", false, "search the protocols that wait in full size, at all TTLs and polls")

// ttlLock increments a counter twice, under a lock without fencing. Its outcome is the counter.
func ttlLock(ttl, poll time.Duration) outcomeTest {
	worker := func(name string) taskFunc {
		return func(ctx context.Context, w *World, db *app.Client) string {
			raw := db.Raw(app.Atomic())
			for {
				swap, err := raw.PutIfAbsent(ctx, []byte("lock"), []byte(name), app.TTL(ttl))
				w.NoErr(err)
				if swap.Swapped {
					break
				}
				time.Sleep(poll)
			}
			n, _ := raw.Get(ctx, []byte("n"))
			w.NoErr(raw.Put(ctx, []byte("n"), append(n, 'x')))
			_, err := raw.CompareAndDelete(ctx, []byte("lock"), []byte(name))
			w.NoErr(err)
			return ""
		}
	}
	return func(w *World, db *app.Client) string {
		return tasksOf(worker("ada"), worker("bob"))(w, db) + rawValue(w.Context(), db, "n")
	}
}

// leaders lets tasks with one client lead in turn. Its outcome says whether one has written after its successor began.
func leaders(n int, fenced bool, ttl time.Duration) outcomeTest {
	return func(w *World, db *app.Client) string {
		terms, outcome := 0, "in order"
		for range n {
			w.Go("leader", func(ctx context.Context) error {
				return lease.Lead(ctx, db, []byte("lock"), func(ctx context.Context, l *lease.Lease) error {
					terms++
					term, update := terms, db.Update
					if fenced {
						update = l.Update
					}
					err := update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
					if err == nil && term != terms {
						outcome = "stale"
					}
					return nil
				}, lease.TTL(ttl))
			})
		}
		w.Wait()
		return outcome
	}
}

// jobQueue has one job, which a worker's claim hides for a time. The job's value is the receipt of that claim.
type jobQueue struct {
	workers          int
	checksReceipt    bool
	visibility, poll time.Duration
}

// run returns an x for each time that the job was done.
func (q jobQueue) run(w *World, db *app.Client) string {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
		return tx.Put([]byte("job"), []byte("0"))
	}))
	for i := range q.workers {
		w.Go("worker", func(ctx context.Context) error {
			for {
				switch receipt, err := q.claim(ctx, db, i); {
				case errors.Is(err, app.ErrNotFound):
					return nil
				case err != nil || receipt == "":
					time.Sleep(q.poll)
				default:
					_ = q.acknowledge(ctx, db, receipt) // after a failure the job is claimed again
				}
			}
		})
	}
	w.Wait()
	done, _ := db.Get(w.Context(), []byte("done"))
	return string(done)
}

func (q jobQueue) claim(ctx context.Context, db *app.Client, worker int) (receipt string, err error) {
	err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		receipt = ""
		job, err := tx.Get(ctx, []byte("job"))
		if err != nil {
			return err
		}
		if until, _ := strconv.ParseInt(strings.Fields(string(job))[0], 10, 64); time.Now().Unix() < until {
			return nil
		}
		receipt = fmt.Sprint(time.Now().Add(q.visibility).Unix(), worker)
		return tx.Put([]byte("job"), []byte(receipt))
	})
	return receipt, err
}

func (q jobQueue) acknowledge(ctx context.Context, db *app.Client, receipt string) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		pairs, err := tx.BatchGet(ctx, [][]byte{[]byte("job"), []byte("done")})
		job, _ := pairs.Get([]byte("job"))
		done, _ := pairs.Get([]byte("done"))
		if err != nil || q.checksReceipt && string(job) != receipt {
			return err
		}
		return errors.Join(tx.Delete([]byte("job")), tx.Put([]byte("done"), []byte(string(done)+"x")))
	})
}

func TestThoroughFailsProtocolsWithoutFencing(t *testing.T) {
	ttls, polls := []time.Duration{5 * time.Minute}, []time.Duration{10 * time.Millisecond}
	if *allProtocols {
		ttls = append(ttls, 6*time.Second, 10*time.Second, 15*time.Second, 30*time.Second, time.Minute)
		polls = append(polls, 50*time.Millisecond, 100*time.Millisecond, time.Second)
	}
	for _, ttl := range ttls {
		t.Run(ttl.String(), func(t *testing.T) {
			requireReaches(t, sim.Config{}, oneExpiry, "stale", leaders(2, false, ttl))
			for _, poll := range polls {
				requireReaches(t, rawCluster, oneExpiry, "x", ttlLock(ttl, poll))
				if !testing.Short() {
					requireReaches(t, sim.Config{}, oneExpiry, "xx", jobQueue{workers: 2, visibility: ttl, poll: poll}.run)
				}
			}
		})
	}
}

func TestThoroughPassesProtocolsWithFencing(t *testing.T) {
	n := 1
	if *allProtocols {
		n = 2
	}
	led := requireOutcomes(t, sim.Config{}, oneExpiry, leaders(n, true, 45*time.Second), "in order")
	require.Regexp(t, "bounds that limited the search: .*Expiries is 1", led.report)
	queue := jobQueue{workers: n, checksReceipt: true, visibility: 5 * time.Second, poll: time.Second}
	queued := requireOutcomes(t, sim.Config{}, oneExpiry, queue.run, "x")
	require.NotContains(t, led.report+queued.report, "not reduced")
	t.Logf("the leaders take %d runs, and the queue %d", led.runs, queued.runs)
}

func TestThoroughPausesALeaderWithItsRenewals(t *testing.T) {
	test := tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
		l, err := lease.TryAcquire(ctx, db, []byte("leader"), lease.TTL(6*time.Second))
		w.NoErr(err)
		_, err = lease.TryAcquire(ctx, db, []byte("leader"))
		return fmt.Sprintf("expired %t, noticed %t", err == nil, l.Context().Err() != nil)
	})
	requireOutcomes(t, sim.Config{}, oneExpiry, test, "expired false, noticed false", "expired false, noticed true",
		"expired true, noticed false", "expired true, noticed true")
	requireOutcomes(t, sim.Config{}, onlyOrders, test, "expired false, noticed false", "expired true, noticed false")
	plain := searchFor(t, sim.Config{}, sim.Bounds{AllOrders: true, Reduce: true, NoExpiries: true}, test)
	require.Equal(t, []string{"expired false, noticed false"}, plain.outcomes)
	require.Contains(t, plain.failure, "no task could be reordered")
	require.Regexp(t, "without Bounds.Thorough.*no lease has expired", plain.report)
}

// pollsFor returns a task that polls a key, each time under a deadline. It says so if it has reached its timeout
// without a failed call, and has overshot it by less than half.
func pollsFor(timeout, poll time.Duration) taskFunc {
	return func(ctx context.Context, _ *World, db *app.Client) string {
		began := time.Now()
		for ; time.Since(began) < timeout; time.Sleep(poll) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			_, err := db.Get(ctx, []byte("k"))
			cancel()
			if !errors.Is(err, app.ErrNotFound) {
				return ""
			}
		}
		return fmt.Sprint("timeout ", time.Since(began) < timeout*3/2)
	}
}

func TestThoroughReachesATimeoutAtAnyPollRate(t *testing.T) {
	for _, poll := range []time.Duration{10 * time.Millisecond, time.Second} {
		if !testing.Short() {
			requireReaches(t, sim.Config{}, oneExpiry, "timeout true", tasksOf(pollsFor(5*time.Minute, poll), writer("k")))
		}
		requireReaches(t, sim.Config{}, oneExpiry, "timeout true", tasksOf(pollsFor(5*time.Minute, poll)))
	}
}

func TestThoroughPassesAWaitThatOutlastsTheLongestJump(t *testing.T) {
	waiter := func(ctx context.Context, _ *World, db *app.Client) string {
		for rawValue(ctx, db, "k") == "." {
			time.Sleep(time.Second)
		}
		return ""
	}
	setter := func(ctx context.Context, w *World, db *app.Client) string {
		w.NoErr(db.Raw().Put(ctx, []byte("k"), []byte("v")))
		return ""
	}
	found := requireOutcomes(t, rawCluster, thoroughReduced, tasksOf(waiter, setter), "")
	require.Contains(t, found.report, "has outlasted the longest pause")
	require.Contains(t, searchFor(t, rawCluster, thoroughReduced, tasksOf(waiter)).failure, "has not ended")
}

func TestThoroughCountsExpiries(t *testing.T) {
	test := tasksOf(func(ctx context.Context, _ *World, db *app.Client) string {
		return rawPutWithin(ctx, db, time.Second) + rawPutWithin(ctx, db, time.Second)
	})
	requireOutcomes(t, rawCluster, oneExpiry, test, "++", "+-", "-+")
	requireOutcomes(t, rawCluster, thoroughReduced, test, "++", "+-", "-+", "--")
}

// Each retry comes after the timeout, so it succeeds before the task counts as polling.
func TestThoroughCountsARetryThatOutwaitsAHeldTask(t *testing.T) {
	taker := func(ctx context.Context, w *World, db *app.Client) string {
		for _, key := range []string{"a", "b"} {
			for began := time.Now(); rawValue(ctx, db, key) == "." && time.Since(began) < time.Second; {
				time.Sleep(2 * time.Second)
			}
			w.NoErr(db.Raw().Put(ctx, []byte("n"), []byte(key)))
		}
		return ""
	}
	held := func(ctx context.Context, _ *World, db *app.Client) string { return rawValue(ctx, db, "n") }
	requireOutcomes(t, rawCluster, oneExpiry, tasksOf(taker, held), ".", "a")
	requireReaches(t, rawCluster, sim.Bounds{Thorough: true, Reduce: true, Expiries: 2}, "b", tasksOf(taker, held))
}

func TestThoroughPausesBeforeADeadlineIsSet(t *testing.T) {
	requireReaches(t, rawCluster, oneExpiry, "true", tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
		w.NoErr(db.Raw().Put(ctx, []byte("k"), []byte("v"), app.TTL(time.Minute)))
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := db.Raw().Get(ctx, []byte("k"))
		return fmt.Sprint(errors.Is(err, app.ErrNotFound))
	}))
}

func TestThoroughPausesTransactionsWithoutEndingThem(t *testing.T) {
	timed := func(ctx context.Context, w *World, tx *app.Txn) string {
		began := time.Now()
		_, _ = tx.Get(ctx, []byte("k"))
		w.NoErr(tx.Put([]byte("k"), []byte("v")))
		return time.Since(began).Round(30 * time.Second).String()
	}
	update := func(ctx context.Context, w *World, db *app.Client) (took string) {
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			took = timed(ctx, w, tx)
			return nil
		}))
		return took
	}
	requireOutcomes(t, sim.Config{}, thoroughReduced, tasksOf(update), "0s", "30s")
	locking := func(ctx context.Context, w *World, db *app.Client) string {
		tx, err := db.Begin(ctx, app.Pessimistic())
		w.NoErr(err)
		_, _ = tx.GetForUpdate(ctx, []byte("k"))
		took := timed(ctx, w, tx)
		_, err = tx.Commit(ctx)
		w.NoErr(err)
		return took
	}
	requireOutcomes(t, sim.Config{}, thoroughReduced, tasksOf(locking), "0s", "10m0s")
}

// A task that polls must look again after an expiry, although no step has changed the data.
func TestThoroughCountsAnExpiredKeyAsNewData(t *testing.T) {
	requireOutcomes(t, rawCluster, oneExpiry, func(w *World, db *app.Client) string {
		st, ttl := w.steps.state, time.Second<<w.Choose(2)
		w.NoErr(db.Raw().Put(w.Context(), []byte("k"), []byte("v"), app.TTL(ttl)))
		st.readData()
		live := st.data
		time.Sleep(ttl + time.Second)
		rawValue(w.Context(), db, "k")
		st.readData()
		return fmt.Sprint(st.data != live)
	}, "true")
}
