package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/tuple"
)

// This test shows how to test a program with all faults enabled. Three tellers run the same orders concurrently. Each
// teller is interrupted or killed, and restarts from the first order. Every amount must be moved exactly once.
func TestTransfersUnderFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		for i := range 3 {
			w.Process(fmt.Sprint("teller-", i), func(ctx context.Context, db *tikvx.Client) error {
				bank := bank{db: db, space: tuple.New("test")}
				shortCtx, cancel := context.WithTimeout(ctx, time.Duration(w.Choose(1000))*time.Millisecond)
				defer cancel()
				_ = runOrders(shortCtx, bank) // any outcome is acceptable here
				return runOrders(ctx, bank)
			})
		}
		w.Wait()
		ada, bob, err := bank{db: db, space: tuple.New("test")}.balances(w.Context(), "ada", "bob")
		w.NoErr(err)
		require.Equal(w, []int{20, 80}, []int{ada, bob})
	})
}

// runOrders opens an account with 100 and transfers 30 and 50. A third transfer of 40 must fail for lack of funds.
func runOrders(ctx context.Context, b bank) error {
	if err := b.open(ctx, "ada", 100); err != nil {
		return err
	}
	for i, amount := range []int{30, 50} {
		if err := b.transfer(ctx, fmt.Sprint(i), transfer{from: "ada", to: "bob", amount: amount}); err != nil {
			return err
		}
	}
	err := b.transfer(ctx, "refused", transfer{from: "ada", to: "bob", amount: 40})
	if !errors.Is(err, errFunds) {
		return fmt.Errorf("a transfer without funds was not rejected: %w", err)
	}
	return nil
}

func TestReceiptCannotBeReusedForAnotherTransfer(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		bank := bank{db: db, space: tuple.New("test")}
		w.NoErr(bank.open(w.Context(), "ada", 100))
		w.Go("teller", func(ctx context.Context) error {
			w.NoErr(bank.transfer(ctx, "1", transfer{from: "ada", to: "bob", amount: 1}))
			err := bank.transfer(ctx, "1", transfer{from: "ada", to: "bob", amount: 2})
			require.ErrorIs(w, err, errReceipt)
			return nil
		})
	})
}
