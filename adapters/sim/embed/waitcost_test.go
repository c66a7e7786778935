package embed_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// waitingCalls are the ways in which an Update can wait for the key k.
func waitingCalls() map[string]func(ctx context.Context, db *app.Client) error {
	write := func(keys ...string) func(context.Context, *app.Txn) error {
		return func(_ context.Context, tx *app.Txn) error {
			var err error
			for _, k := range keys {
				err = errors.Join(err, tx.Put([]byte(k), []byte("w")))
			}
			return err
		}
	}
	locks := func(keys ...string) func(context.Context, *app.Txn) error {
		return func(ctx context.Context, tx *app.Txn) error {
			for _, k := range keys {
				if err := lock(ctx, tx, k); err != nil {
					return err
				}
			}
			return nil
		}
	}
	type call = func(context.Context, *app.Client) error
	update := func(fn func(context.Context, *app.Txn) error, opts ...app.TxnOption) call {
		return func(ctx context.Context, db *app.Client) error { return db.Update(ctx, fn, opts...) }
	}
	return map[string]func(context.Context, *app.Client) error{
		"write":           update(write("k")),
		"write several":   update(write("b", "k", "z")),
		"write unlocked":  update(write("b", "k", "z"), app.Pessimistic()),
		"write pipelined": update(write("k"), app.Pipelined()),
		"lock":            update(locks("k"), app.Pessimistic()),
		"lock as second":  update(locks("b", "k"), app.Pessimistic()),
		"statement": update(func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "k") })
		}, app.Pessimistic()),
	}
}

// keepers are the ways in which the key k can be held for long.
func keepers() map[string]func(ctx context.Context, h *holdingTest) error {
	alive := func(ctx context.Context, h *holdingTest) error {
		_, err := lockFor(ctx, h.holder, "k")
		return err
	}
	return map[string]func(ctx context.Context, h *holdingTest) error{
		"alive": alive,
		"shared": func(ctx context.Context, h *holdingTest) error {
			for _, own := range []string{"a1", "a2"} {
				tx, err := lockFor(ctx, h.holder, own)
				if err == nil {
					_, err = tx.Lock(ctx, [][]byte{[]byte("k")}, app.Shared())
				}
				if err != nil {
					return err
				}
			}
			return nil
		},
		"dead, its status unknown": func(ctx context.Context, h *holdingTest) error {
			err := alive(ctx, h)
			h.process.Crash()
			return errors.Join(err, h.w.Script("busy verb=CheckTxnStatus times=1000000"))
		},
		"dead, its lock stays": func(ctx context.Context, h *holdingTest) error {
			err := alive(ctx, h)
			h.process.Crash()
			return errors.Join(err, h.w.Script(
				"busy verb=PessimisticRollback times=1000000\nbusy verb=ResolveLock times=1000000"))
		},
		"alive, while leaders and detector move": func(ctx context.Context, h *holdingTest) error {
			h.w.Go("transfers", func(task *sim.Task) {
				for i := range 300 {
					task.Sleep(time.Second)
					for _, r := range h.w.Regions() {
						h.w.Transfer(r.ID, ports.StoreID(i%3+1))
					}
				}
			})
			return alive(ctx, h)
		},
	}
}

// TestWaitsSendFewRequests: a call that waits for a key for minutes sends at most fifteen requests a second on average,
// whatever transaction holds the key and whatever the stores answer.
func TestWaitsSendFewRequests(t *testing.T) {
	const wait, most = 2 * time.Minute, 15
	for held, keep := range keepers() {
		for name, call := range waitingCalls() {
			holding(t, nil, func(ctx context.Context, h *holdingTest) error {
				requests := countRequests(h.w, "waiter")
				db, _, err := embed.Tasks(h.w, "waiter", 3)
				if err := errors.Join(err, keep(ctx, h)); err != nil {
					return err
				}
				h.task.Sleep(100 * time.Millisecond)
				limited, cancel := embed.Context(h.w, wait)
				defer cancel()
				if err := call(limited, db); err == nil {
					return fmt.Errorf("%s: %s has got the key", held, name)
				}
				if limit := most * int(wait/time.Second); requests.total() > limit {
					return fmt.Errorf("%s: %s has sent %d requests", held, name, requests.total())
				}
				return nil
			})
		}
	}
}

// dieWithSharedPrimary leaves a committed transaction's lock on k, and a live shared lock on its primary.
func dieWithSharedPrimary(ctx context.Context, h *holdingTest) error {
	err := h.w.Script("lose-request client=holder verb=Commit nth=2 times=1000000")
	tx, locked := lockFor(ctx, h.holder, "p")
	if err := errors.Join(err, locked); err != nil {
		return err
	}
	err = errors.Join(tx.Put([]byte("p"), []byte("1")), tx.Put([]byte("k"), []byte("1")))
	_, committed := tx.Commit(ctx)
	h.process.Crash()
	sharer, locked := lockFor(ctx, h.other, "o")
	if err := errors.Join(err, committed, locked); err != nil {
		return err
	}
	_, err = sharer.Lock(ctx, [][]byte{[]byte("p")}, app.Shared())
	return err
}

// TestSharedPrimaryEndsWaitAtTTL: every kind of call gets the key of a dead transaction with few requests, although
// another transaction keeps a shared lock on its primary.
func TestSharedPrimaryEndsWaitAtTTL(t *testing.T) {
	const wait, most = 30 * time.Second, 15
	for name, call := range waitingCalls() {
		holding(t, nil, func(ctx context.Context, h *holdingTest) error {
			requests := countRequests(h.w, "waiter")
			db, _, err := embed.Tasks(h.w, "waiter", 3)
			if err := errors.Join(err, dieWithSharedPrimary(ctx, h)); err != nil {
				return err
			}
			limited, cancel := embed.Context(h.w, wait)
			defer cancel()
			if err := call(limited, db); err != nil || requests.total() > most*int(wait/time.Second) {
				return errors.Join(err, fmt.Errorf("%s has sent %d requests", name, requests.total()))
			}
			return nil
		})
	}
}

// TestBusyStatusDelaysNoFreeLock: a caller gets a lock as soon as it is released, also if a store has too much to do to
// tell the status of the transaction that has held it.
func TestBusyStatusDelaysNoFreeLock(t *testing.T) {
	holding(t, nil, func(ctx context.Context, h *holdingTest) error {
		held, err := lockFor(ctx, h.other, "k")
		if err := errors.Join(err, h.w.Script("busy verb=CheckTxnStatus client=holder")); err != nil {
			return err
		}
		var released ports.Instant
		h.run(func(ctx context.Context, _ *sim.Task) {
			_, err := lockFor(ctx, h.holder, "k")
			if took := h.w.Now().Sub(released); released == 0 || took > 100*time.Millisecond {
				err = errors.Join(err, fmt.Errorf("the lock was free for %v", took))
			}
			h.failure = errors.Join(h.failure, err)
		})
		h.task.Sleep(1200 * time.Millisecond)
		released = h.w.Now()
		require.Equal(t, 1, h.w.ScriptLines()[0].Struck)
		return held.Rollback(ctx)
	})
}
