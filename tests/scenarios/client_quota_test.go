package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Clients of one resource group demand more than its quota. They must use the quota without exceeding it, also while
// requests are lost and leaders change. A throttled call has no effect.
func TestClientsShareAQuota(t *testing.T) {
	t.Parallel()
	const fill, lasts, clients, tasks = 100.0, 30 * time.Second, 3, 4
	for seed := range uint64(5) {
		faults := sim.FaultsOf(sim.FaultReplyLost, sim.FaultRequestLost, sim.FaultTransfer)
		w, err := sim.New(sim.Config{Chooser: sim.NewSeeded(seed, faults), Faults: faults})
		require.NoError(t, err)
		w.SetResourceGroup(ports.ResourceGroup{Name: "shared", FillRate: fill})
		end, running, commits := w.Now().Add(lasts), 0, 0
		for c := range clients {
			db, _, err := embed.Tasks(w, fmt.Sprint("client ", c), seed<<8+uint64(c), app.WithResourceGroup("shared"))
			require.NoError(t, err)
			for i := range tasks {
				key := fmt.Append(nil, "key ", c, i)
				running++
				w.Go(string(key), func(*sim.Task) {
					for w.Now() < end {
						ctx, cancel := embed.Context(w, 5*time.Second)
						err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(key, key) })
						cancel()
						if err == nil {
							commits++
						}
						if errors.Is(err, app.ErrThrottled) && app.OutcomeOf(err) != app.Aborted {
							t.Errorf("seed %d: %v", seed, err)
						}
					}
					running--
				})
			}
		}
		w.Run(end.Add(time.Minute), func() bool { return running == 0 })
		require.Zero(t, running, "seed %d", seed)
		w.Run(w.Now().Add(15*time.Second), func() bool { return false }) // wait until all consumption is reported
		used, granted := w.Consumed("shared")
		require.Positive(t, commits)
		// At the end each task may be in debt for one commit, and PD has lent the tokens of one period.
		require.Less(t, used.Units(), granted+clients*tasks*50, "seed %d", seed)
		require.Less(t, used.Units(), fill*(lasts.Seconds()+15)+clients*tasks*50, "seed %d", seed)
		require.Greater(t, used.Units(), fill*lasts.Seconds()/2, "seed %d", seed)
		w.Close()
	}
}

// If the resource group has too few tokens for all keys of a commit, the commit fails before its first prewrite.
func TestThrottledCommitSendsNoPrewrite(t *testing.T) {
	t.Parallel()
	var keys [][]byte
	for i := range 30 {
		keys = append(keys, fmt.Appendf(nil, "k%02d", i))
	}
	w, err := sim.New(sim.Config{Splits: keys[1:]})
	require.NoError(t, err)
	defer w.Close()
	w.SetResourceGroup(ports.ResourceGroup{Name: "small", FillRate: 100})
	requests := countRequests(w, "client")
	db, _, err := embed.Tasks(w, "client", 1, app.WithResourceGroup("small"))
	require.NoError(t, err)
	commit := func(timeout time.Duration) error {
		ctx, cancel := embed.Context(w, timeout)
		defer cancel()
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			for _, k := range keys {
				if err := tx.Put(k, make([]byte, 60<<10)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	throttled, done := 0, false
	w.Go("test", func(*sim.Task) {
		for range 10 {
			before := requests.count(ports.VerbPrewrite)
			if err := commit(5 * time.Second); err != nil {
				require.ErrorIs(t, err, app.ErrThrottled)
				require.Equal(t, before, requests.count(ports.VerbPrewrite))
				throttled++
			}
		}
		done = true
	})
	w.Run(w.Now().Add(time.Hour), func() bool { return done })
	require.True(t, done)
	require.Positive(t, throttled)
}

// runWithQuota runs a scenario under each of PD's quota rules, with a client of the resource group "shop".
func runWithQuota(t *testing.T, rate float64, test func(*simtest.World, *tikvx.Client)) {
	for _, rule := range []sim.QuotaRule{sim.QuotaEven, sim.QuotaByRequests, sim.QuotaByDemand} {
		cfg := sim.Config{Quotas: rule, StoreTimes: rule != sim.QuotaEven}
		run(t, cfg, func(w *simtest.World, _ *tikvx.Client) {
			setShopQuota(w, rate)
			test(w, w.Client("shop", tikvx.WithResourceGroup("shop"), app.FastCommits()))
		})
	}
}

func setShopQuota(w *simtest.World, rate float64) {
	w.Do(func(s *sim.World) {
		s.SetResourceGroup(ports.ResourceGroup{Name: "shop", FillRate: rate, BurstLimit: rate})
	})
}

// putBytes commits a value of the given size. This costs three request units per KiB.
func putBytes(ctx context.Context, db *tikvx.Client, key string, size int, opts ...tikvx.TxnOption) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put(b(key), make([]byte, size))
	}, opts...)
}

func TestCancelledCallsTakeNoTokens(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 100, func(w *simtest.World, db *tikvx.Client) {
		for range 12 { // use up the group's initial tokens
			w.NoErr(putBytes(w.Context(), db, "large", 300_000))
		}
		ctx, cancel := context.WithCancel(w.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		var calls sync.WaitGroup
		for i := range 100 {
			calls.Go(func() { _ = putBytes(ctx, db, fmt.Sprint("key", i), 10_000) })
		}
		calls.Wait()

		ctx, cancel = context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		w.NoErr(putBytes(ctx, db, "small", 50))
	})
}

// A call that fits the new quota is not rejected because of the old quota.
func TestRaisedQuotaIsNoticed(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 10, func(w *simtest.World, db *tikvx.Client) {
		large := func() error {
			ctx, cancel := context.WithTimeout(w.Context(), 10*time.Second)
			defer cancel()
			return putBytes(ctx, db, "large", 2<<20)
		}
		w.NoErr(putBytes(w.Context(), db, "small", 1))
		require.ErrorIs(w, large(), tikvx.ErrThrottled)
		setShopQuota(w, 1000)
		time.Sleep(15 * time.Second)
		w.NoErr(large())
	})
}

// smallBuffer is flushed in halves that cost 750 request units each.
var smallBuffer = tikvx.BufferSize(512 << 10)

// loadRows writes 1 MB, which costs 3,000 request units.
func loadRows(tx *tikvx.Txn) error {
	value := make([]byte, 10_000)
	for i := range 100 {
		if err := tx.Put(fmt.Appendf(nil, "row%05d", i), value); err != nil {
			return err
		}
	}
	return nil
}

func TestPipelinedWithoutDeadlineRunsAtTheQuotaRate(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 10, func(w *simtest.World, db *tikvx.Client) {
		began := time.Now()
		split := make(chan error)
		time.AfterFunc(100*time.Second, func() { // while the pipelined transaction waits for tokens
			_, err := db.Admin().SplitRegions(w.Context(), [][]byte{b("row00040")})
			ctx, cancel := context.WithTimeout(w.Context(), 15*time.Second)
			defer cancel()
			split <- errors.Join(err, putBytes(ctx, db, "other", 1))
		})
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(loadRows(tx), tx.Flush(ctx), tx.Put(b("last"), make([]byte, 200<<10)))
		}, tikvx.Pipelined(), smallBuffer))
		w.NoErr(<-split)
		require.InEpsilon(w, 380, time.Since(began).Seconds(), 0.1)
	})
}

func TestPipelinedWithShortDeadlineIsThrottled(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 10, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		load := func(_ context.Context, tx *tikvx.Txn) error { return loadRows(tx) }
		err := db.Update(ctx, load, tikvx.Pipelined(), smallBuffer)
		require.ErrorIs(w, err, tikvx.ErrThrottled)
		require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
	})
}

func TestFailedPipelinedTransactionReportsItsCost(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 1e6, func(w *simtest.World, db *tikvx.Client) {
		var cost tikvx.Cost
		badInput := errors.New("the last row is malformed")
		err := db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(loadRows(tx), badInput)
		}, tikvx.Pipelined(), smallBuffer, tikvx.ReportCost(&cost))
		require.ErrorIs(w, err, badInput)
		require.Greater(w, cost.RequestUnits, 1000.0, "most of the load was sent")

		cost = tikvx.Cost{}
		tx, err := db.Begin(w.Context(), tikvx.Pipelined(), smallBuffer, tikvx.ReportCost(&cost))
		w.NoErr(err)
		w.NoErr(loadRows(tx))
		w.NoErr(tx.Rollback(w.Context()))
		require.Greater(w, cost.RequestUnits, 1000.0)
	})
}

func TestConfiguredCostsAreCharged(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 1000, func(w *simtest.World, db *tikvx.Client) {
		for _, costs := range []ports.UnitCosts{{Write: 10, WriteByte: 0.5}, {}} {
			w.Do(func(s *sim.World) { s.SetUnitCosts(costs) })
			time.Sleep(15 * time.Second)
			w.NoErr(putBytes(w.Context(), db, "k", 1)) // makes the client fetch the new costs
			time.Sleep(time.Second)
			var cost tikvx.Cost
			w.NoErr(putBytes(w.Context(), db, "k", 98, tikvx.ReportCost(&cost)))
			require.InDelta(w, 3*(costs.Write+100*costs.WriteByte), cost.RequestUnits, 3)
		}
	})
}

func TestCloseReportsRemainingConsumption(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 1000, func(w *simtest.World, db *tikvx.Client) {
		var cost tikvx.Cost
		w.NoErr(putBytes(w.Context(), db, "k", 1000, tikvx.ReportCost(&cost)))
		w.NoErr(db.Close(w.Context()))
		var used ports.Consumption
		w.Do(func(s *sim.World) { used, _ = s.Consumed("shop") })
		require.InDelta(w, cost.RequestUnits, used.Units(), 1e-9)
	})
}

func TestCloseDoesNotWaitLongForPD(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 1000, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(putBytes(w.Context(), db, "k", 1000))
		w.Do(func(s *sim.World) { s.SilencePD(time.Minute) })
		began := time.Now()
		w.NoErr(db.Close(w.Context()))
		require.LessOrEqual(w, time.Since(began), 3*time.Second)
	})
}

// Close returns the client's quota shares to PD. An unresponsive PD must not use up the deadline, because later steps
// of Close, such as finishing the record, still need a live context.
func TestUnresponsivePDDoesNotExhaustCloseDeadline(t *testing.T) {
	t.Parallel()
	runWithQuota(t, 1000, func(w *simtest.World, db *tikvx.Client) {
		w.NoErr(putBytes(w.Context(), db, "k", 1000))
		w.Do(func(s *sim.World) { s.SilencePD(time.Minute) })
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		began := time.Now()
		w.NoErr(db.Close(ctx))
		require.Less(w, time.Since(began), 600*time.Millisecond)
	})
}
