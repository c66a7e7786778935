// Package payment models an outside system as keys, so that a search can order its requests; see
// docs/modelchecking.md.
package payment

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var planted = flag.Bool("planted", false, "give each worker its own idempotency key, which is a mistake")

// provider is the API of a payment provider, for one order.
type provider interface {
	Paid(ctx context.Context) (bool, error)
	Charge(ctx context.Context, idempotencyKey string) error
}

// pay is the code under test. It charges the order unless it is paid, and records the payment.
func pay(ctx context.Context, db *tikvx.Client, p provider, worker string) error {
	paid, err := p.Paid(ctx)
	if err == nil && !paid {
		idempotencyKey := "order-1"
		if *planted {
			idempotencyKey += "-" + worker
		}
		err = p.Charge(ctx, idempotencyKey)
	}
	if err != nil {
		return err
	}
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("order/1"), []byte("paid"))
	})
}

// keyProvider models the payment provider as keys. Each request is one transaction.
type keyProvider struct{ db *tikvx.Client }

func (p keyProvider) Paid(ctx context.Context) (bool, error) {
	return p.db.ViewValue(ctx, func(ctx context.Context, s *tikvx.Snapshot) (bool, error) {
		return s.Exists(ctx, []byte("provider/paid"))
	})
}

func (p keyProvider) Charge(ctx context.Context, idempotencyKey string) error {
	return p.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(
			tx.Put([]byte("provider/charge/"+idempotencyKey), []byte("5")),
			tx.Put([]byte("provider/paid"), []byte("yes")),
		)
	})
}

// chargedOnce requires that the provider has at most one charge.
func chargedOnce(data map[string][]byte) error {
	charges := 0
	for key := range data {
		if strings.HasPrefix(key, "provider/charge/") {
			charges++
		}
	}
	if charges > 1 {
		return fmt.Errorf("%d charges for one order", charges)
	}
	return nil
}

func TestChargedOnce(t *testing.T) {
	bounds := sim.Bounds{AllOrders: true, Reduce: true}
	simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *tikvx.Client) {
		w.Always("the order is charged at most once", chargedOnce)
		for _, worker := range []string{"ada", "bob"} {
			w.Go(worker, func(ctx context.Context) error { return pay(ctx, db, keyProvider{db}, worker) })
		}
		w.Wait()
	})
}
