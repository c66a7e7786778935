package main

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/tuple"
)

// Two tellers try to move all the money to different accounts, each within a short deadline.
func TestTransferStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		bank, payees, errs := bank{db: db, space: tuple.New("test")}, []string{"\x00", "\xff"}, make([]error, 2)
		w.NoErr(bank.open(w.Context(), "", math.MaxInt))
		for i, payee := range payees {
			w.Go(fmt.Sprint("teller-", i), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Duration(1+w.Choose(100))*time.Millisecond)
				defer cancel()
				errs[i] = bank.transfer(ctx, payee, transfer{from: "", to: payee, amount: math.MaxInt})
				return nil
			})
		}
		w.Wait()
		var left int
		got := make([]int, 2)
		for i, payee := range payees {
			var err error
			left, got[i], err = bank.balances(w.Context(), "", payee)
			w.NoErr(err)
			if tikvx.OutcomeOf(errs[i]) != tikvx.Unknown {
				require.Equal(w, errs[i] == nil, got[i] != 0, "%v", errs[i])
			}
		}
		require.ElementsMatch(w, []int{0, 0, math.MaxInt}, append(got, left))
	})
}

func TestRejectedTransferChangesNoBalance(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		ctx, bank := w.Context(), bank{db: db, space: tuple.New("test")}
		w.NoErr(bank.open(ctx, "ada", 10))
		w.NoErr(bank.open(ctx, "bob", math.MaxInt))
		for _, amount := range []int{-100, math.MinInt, 1} {
			require.ErrorIs(w, bank.transfer(ctx, "1", transfer{from: "ada", to: "bob", amount: amount}), errAmount)
		}
		ada, bob, err := bank.balances(ctx, "ada", "bob")
		w.NoErr(err)
		require.Equal(w, []int{10, math.MaxInt}, []int{ada, bob})

		w.NoErr(bank.transfer(ctx, "2", transfer{from: "ada", to: "bob to eve", amount: 1}))
		require.ErrorIs(w, bank.transfer(ctx, "2", transfer{from: "ada to bob", to: "eve", amount: 1}), errReceipt)

		w.NoErr(bank.clear(ctx))
		ada, bob, err = bank.balances(ctx, "ada", "bob")
		w.NoErr(err)
		require.Equal(w, []int{0, 0}, []int{ada, bob})
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}
