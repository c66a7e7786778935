package guide

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

var outbox = tuple.Of2[string, uint64](tuple.New("outbox")) // customer, order number → message

// PlaceOrder stores an order and the message that announces it. It fails with ErrKeyExists if the order exists.
//
// Suppose that each new order must be announced to a message broker. If you publish the message after the commit, a
// crash in between loses it. If you publish it first, you may announce an order that is never stored. Instead,
// PlaceOrder stores the message in the order's own transaction, in a key range called the outbox, and [Relay] publishes
// it from there.
//
// If you repeat PlaceOrder after an unknown outcome, ErrKeyExists can come from your own first attempt. Read the stored
// order, and report success if it is yours.
func PlaceOrder(ctx context.Context, db *tikvx.Client, customer string, number uint64, order []byte) error {
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Insert(orders.Key(customer, number), order), tx.Put(outbox.Key(customer, number), order))
	})
}

// Relay publishes the messages that are in the outbox, and deletes each one afterwards.
//
// Call Relay regularly, for example once a second, also after errors. No message is lost: after a crash between
// publishing and deleting one, Relay publishes it again. Receivers must therefore ignore an id that they have already
// seen.
//
// Relay publishes messages in the order of their keys, which need not be the order of their commits. That is why it
// always scans from the start of the outbox: a saved cursor would skip a message that commits later with a smaller key.
// Each call thus steps over the deleted messages; see docs/keys.md#scans-over-deleted-keys. If that becomes slow, read
// the outbox with db.Follow, which scans only once.
//
// Several processes can run Relay at once, but they then publish more duplicates. To run it in one process at a time,
// elect a leader with package app/lease.
func Relay(ctx context.Context, db *tikvx.Client, publish func(id string, message []byte) error) error {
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
