// Package saga moves money in two transactions, as between two services that cannot share one. A recovery refunds a
// transfer that has not arrived. The test checks this in every order, with a kill and a lost reply.
package saga

import (
	"context"
	"errors"
	"strconv"

	"github.com/tikvx/tikvx"
)

// A transfer has a record on each side. The payer's goes from absent to debited, and perhaps to refunded. The payee's
// is written once, and decides the outcome.
const (
	absent = iota
	debited
	refunded
	credited
	refused
)

// Transfer is one transfer. Its steps are idempotent, so it can be run or recovered any number of times.
type Transfer struct {
	ID, From, To string
	Amount       int
	// ForgetRefusal enables a deliberate bug: the recovery leaves no record that stops a late credit.
	ForgetRefusal bool
}

// Run debits the payer, and credits the payee unless the recovery was quicker.
func (t Transfer) Run(ctx context.Context, db *tikvx.Client) error {
	if _, err := step(ctx, db, "out/"+t.ID, absent, debited, t.From, -t.Amount); err != nil {
		return err
	}
	_, err := step(ctx, db, "in/"+t.ID, absent, credited, t.To, t.Amount)
	return err
}

// Recover refuses and refunds the transfer, unless it has arrived. Run may have died, or may only be slow.
func (t Transfer) Recover(ctx context.Context, db *tikvx.Client) error {
	refusal := refused
	if t.ForgetRefusal {
		refusal = absent
	}
	outcome, err := step(ctx, db, "in/"+t.ID, absent, refusal, t.To, 0)
	if err == nil && outcome != credited {
		_, err = step(ctx, db, "out/"+t.ID, debited, refunded, t.From, t.Amount)
	}
	return err
}

// step moves a record from one state to another, and adds an amount to an account in the same transaction. It leaves a
// record in any other state alone. It returns the record's state.
func step(ctx context.Context, db *tikvx.Client, record string, from, to int, account string, amount int) (int, error) {
	var state int
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		pairs, err := tx.BatchGet(ctx, [][]byte{[]byte(record), []byte(account)})
		if state = number(pairs, record); err != nil || state != from || from == to {
			return err
		}
		state = to
		return errors.Join(put(tx, record, to), put(tx, account, number(pairs, account)+amount))
	})
	return state, err
}

// number returns the number that put has stored at a key, or 0.
func number(pairs tikvx.Pairs, key string) int {
	value, _ := pairs.Get([]byte(key))
	n, _ := strconv.Atoi(string(value))
	return n
}

func put(tx *tikvx.Txn, key string, n int) error { return tx.Put([]byte(key), []byte(strconv.Itoa(n))) }
