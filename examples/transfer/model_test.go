package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestBankMatchesAMap(t *testing.T) {
	account := rapid.SampledFrom([]string{"ada", "bob"})
	order := rapid.Custom(func(rt *rapid.T) transfer {
		return transfer{account.Draw(rt, "from"), account.Draw(rt, "to"), rapid.IntRange(1, 150).Draw(rt, "amount")}
	})
	cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults}
	rapid.Check(t, func(rt *rapid.T) {
		orders, seed := rapid.SliceOfN(order, 1, 10).Draw(rt, "orders"), rapid.Uint64().Draw(rt, "seed")
		result := simtest.Try(t, cfg, seed, func(w *simtest.World, db *tikvx.Client) {
			bank, model := bank{db: db, space: tuple.New("test")}, map[string]int{"ada": 100, "bob": 0}
			w.NoErr(bank.open(w.Context(), "ada", 100))
			w.Go("teller", func(ctx context.Context) error {
				for i, o := range orders {
					err := bank.transfer(ctx, fmt.Sprint(i), o) // it retries until the outcome is known
					if model[o.from] < o.amount {
						require.ErrorIs(w, err, errFunds)
						continue
					}
					w.NoErr(err)
					model[o.from] -= o.amount
					model[o.to] += o.amount
				}
				return nil
			})
			w.Wait()
			ada, bob, err := bank.balances(w.Context(), "ada", "bob")
			w.NoErr(err)
			require.Equal(w, model, map[string]int{"ada": ada, "bob": bob})
		})
		if result.Failed() {
			rt.Fatal(result.Transcript)
		}
	})
}
