package guide

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

var outbox = tuple.Of2[string, uint64](tuple.New("outbox")) // customer, order number → message

// placeOrder stores an order and the message that announces it. It fails with ErrKeyExists if the order exists.
func placeOrder(ctx context.Context, db *tikvx.Client, customer string, number uint64, order []byte) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Insert(orders.Key(customer, number), order), tx.Put(outbox.Key(customer, number), order))
	})
}

// relay publishes the messages that are in the outbox, and deletes each one afterwards.
func relay(ctx context.Context, db *tikvx.Client, publish func(id string, message []byte) error) error {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	for kv, err := range s.Scan(ctx, tikvx.Within(outbox.Range())) {
		if err != nil {
			return err
		}
		if err := publish(tuple.Format(kv.Key), kv.Value); err != nil {
			return err
		}
		err = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(kv.Key) })
		if err != nil {
			return err
		}
	}
	return nil
}
