package simtest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// crowdOfGets returns a test whose gets overload a store. It counts their batches.
func crowdOfGets(batches *int) (sim.Config, Test) {
	return sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 1000}}, func(w *World, db *app.Client) {
		*batches = 0
		w.Intercept(ports.VerbBatchGet, func(*sim.Exchange) { *batches++ })
		for i := range 20 {
			w.Go(fmt.Sprint("reader", i), func(ctx context.Context) error {
				for range 4 {
					if _, err := db.Get(ctx, []byte{byte('a' + i)}); !errors.Is(err, app.ErrNotFound) {
						return err
					}
				}
				return nil
			})
		}
		w.Wait()
	}
}

func TestTranscriptSaysWhetherGetsWereMerged(t *testing.T) {
	var batches int
	cfg, test := crowdOfGets(&batches)
	run := Try(t, cfg, 1, test)
	require.Empty(t, run.Failures)
	require.NotZero(t, batches)
	require.Contains(t, run.Transcript.String(), "\ngets share requests\n")
	require.Equal(t, run.Hash, Replay(t, cfg, run.Transcript, test).Hash)

	run.Transcript.mergesGets = false
	require.Empty(t, Replay(t, cfg, run.Transcript, test).Failures)
	require.Zero(t, batches)
}

func TestMergedGetsRepeatUnderFaultsOfTheApplication(t *testing.T) {
	var batches, sum int
	cfg, test := crowdOfGets(&batches)
	cfg.Faults = sim.AllFaults | sim.AppFaults
	for seed := range uint64(8) {
		run := Try(t, cfg, seed, test)
		sum += batches
		require.Equal(t, run.Hash, Replay(t, cfg, run.Transcript, test).Hash, "seed %d", seed)
	}
	require.NotZero(t, sum)
}

func TestOnlyTranscriptsThatSaySoMergeWrites(t *testing.T) {
	batches := 0
	cfg := sim.Config{Stores: 1, RawKeys: true, Writes: sim.Capacity{PerSecond: 500}}
	test := func(w *World, db *app.Client) {
		batches = 0
		w.Intercept(ports.VerbRawBatchPut, func(*sim.Exchange) { batches++ })
		for i := range 20 {
			w.Go(fmt.Sprint("writer", i), func(ctx context.Context) (err error) {
				for range 4 {
					err = errors.Join(err, db.Raw().Put(ctx, []byte{byte('a' + i)}, []byte("v")))
				}
				return err
			})
		}
		w.Wait()
	}
	run := Try(t, cfg, 1, test)
	require.Empty(t, run.Failures)
	require.NotZero(t, batches)
	require.Contains(t, run.Transcript.String(), "\nwrites share requests\n")
	require.NotContains(t, run.Transcript.String(), "gets share requests")
	require.Equal(t, run.Hash, Replay(t, cfg, run.Transcript, test).Hash)

	run.Transcript.mergesWrites, run.Transcript.mergesGets = false, true
	require.Empty(t, Replay(t, cfg, run.Transcript, test).Failures)
	require.Zero(t, batches)

	require.Empty(t, attempt(t, cfg, plan{exhaustive: sim.NewExhaustive(sim.Bounds{})}, test).Failures)
	require.Zero(t, batches, "a search")
}

func TestSearchMergesNoGets(t *testing.T) {
	batches := -1
	cfg, test := crowdOfGets(&batches)
	require.Empty(t, attempt(t, cfg, plan{exhaustive: sim.NewExhaustive(sim.Bounds{})}, test).Failures)
	require.Zero(t, batches)
}
