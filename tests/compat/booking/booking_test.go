// Package booking sells seats with pessimistic transactions: locks, statements, shared locks and savepoints.
// Written against 16f36704.
package booking

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// once runs a test on a cluster without faults, in virtual time.
func once(t *testing.T, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, sim.Config{Splits: [][]byte{[]byte("m")}}, 1, test).Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

func is(w *simtest.World, err, want error) {
	if !errors.Is(err, want) {
		w.Errorf("%v, want %v", err, want)
	}
}

func put(w *simtest.World, db *tikvx.Client, pairs ...string) {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < len(pairs); i += 2 {
			err = errors.Join(err, tx.Put([]byte(pairs[i]), []byte(pairs[i+1])))
		}
		return err
	}))
}

// has expects a value; "" is none.
func has(w *simtest.World, db *tikvx.Client, key, want string) {
	snap, err := db.Snapshot(w.Context())
	w.NoErr(err)
	v, err := snap.Get(w.Context(), []byte(key))
	if string(v) != want || err != nil && !errors.Is(err, tikvx.ErrNotFound) {
		w.Errorf("%s is %q (%v), want %q", key, v, err, want)
	}
}

func begin(w *simtest.World, db *tikvx.Client) *tikvx.Txn {
	tx, err := db.Begin(w.Context(), tikvx.Pessimistic())
	w.NoErr(err)
	return tx
}

func TestNoSeatIsSoldTwice(t *testing.T) {
	simtest.RunBoth(t, sim.Config{Faults: sim.AllFaults}, func(w *simtest.World, db *tikvx.Client) {
		put(w, db, "free", "100")
		sold, unknown := 0, 0
		for i := range 3 {
			w.Go(fmt.Sprint("office-", i), func(ctx context.Context) error {
				for range 3 {
					call, cancel := context.WithTimeout(ctx, 2*time.Second)
					err := db.Update(call, func(ctx context.Context, tx *tikvx.Txn) error {
						v, err := tx.GetForUpdate(ctx, []byte("free"))
						if err != nil {
							return err
						}
						n, _ := strconv.Atoi(string(v))
						return errors.Join(
							tx.Put([]byte("free"), []byte(strconv.Itoa(n-1))), tx.Put(fmt.Append(nil, "seat/", n), []byte("sold")))
					}, tikvx.Pessimistic())
					cancel()
					switch tikvx.OutcomeOf(err) {
					case tikvx.Committed:
						sold++
					case tikvx.Unknown:
						unknown++
					}
				}
				return nil
			})
		}
		w.Wait()
		w.NoErr(db.View(w.Context(), func(ctx context.Context, snap *tikvx.Snapshot) error {
			seats := 0
			for _, err := range snap.Scan(ctx, tikvx.Prefix([]byte("seat/"))) {
				w.NoErr(err)
				seats++
			}
			free, err := snap.Get(ctx, []byte("free"))
			if string(free) != strconv.Itoa(100-seats) || seats < sold || seats > sold+unknown {
				w.Errorf("%s free, %d seats, %d sold, %d unknown", free, seats, sold, unknown)
			}
			return err
		}))
	})
}

func TestWaitsAreBounded(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, seat := w.Context(), []byte("seat")
		put(w, db, "seat", "free")
		holder := begin(w, db)
		_, err := holder.GetForUpdate(ctx, seat)
		w.NoErr(err)

		other := w.Client("other")
		hurried := begin(w, other)
		_, err = hurried.GetForUpdate(ctx, seat, tikvx.NoWait())
		var e *tikvx.Error
		if !errors.As(err, &e) || e.Code != tikvx.ErrLocked || e.Awaited.Holder != holder.StartTS() {
			w.Errorf("without waiting: %v", err)
		}
		w.NoErr(hurried.Rollback(ctx))

		time.Sleep(2 * time.Minute) // the lock is kept alive
		patient, began := begin(w, other), time.Now()
		_, err = patient.Lock(ctx, [][]byte{seat}, tikvx.WaitUpTo(2*time.Second))
		is(w, err, tikvx.ErrLockTimeout)
		if waited := time.Since(began); waited < time.Second || waited > 10*time.Second {
			w.Errorf("waited for %v", waited)
		}
		w.NoErr(patient.Rollback(ctx))
		has(w, other, "seat", "free") // reads do not wait for it

		// A transaction that waits gets the newest value, although it is older than that.
		late := begin(w, other)
		w.Go("late", func(ctx context.Context) error {
			v, err := late.GetForUpdate(ctx, seat)
			if string(v) != "ada" {
				w.Errorf("after the wait: %q", v)
			}
			return errors.Join(err, late.Rollback(ctx))
		})
		time.Sleep(time.Second)
		w.NoErr(holder.Put(seat, []byte("ada")))
		_, err = holder.Commit(ctx)
		w.NoErr(err)
		w.Wait()
	})
}

func TestDeadlock(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		keys, told := [][]byte{[]byte("a"), []byte("z")}, 0
		for i := range 2 {
			tx := begin(w, w.Client(fmt.Sprint("office-", i)))
			_, err := tx.Lock(w.Context(), keys[i:i+1])
			w.NoErr(err)
			w.Go(fmt.Sprint("office-", i), func(ctx context.Context) error {
				time.Sleep(time.Duration(i+1) * 200 * time.Millisecond)
				_, err := tx.Lock(ctx, keys[1-i:2-i])
				if e := new(tikvx.Error); errors.As(err, &e) && e.Code == tikvx.ErrDeadlock && len(e.WaitChain) > 0 {
					told, err = told+1, nil
				}
				return errors.Join(err, tx.Rollback(ctx))
			})
		}
		w.Wait()
		if told != 1 {
			w.Errorf("%d transactions were told of the deadlock", told)
		}
	})
}

// The passenger is moved while the statement runs, so that it runs again, and its first writes are undone.
func TestStatementRunsAgain(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		put(w, db, "ada", "seat/1", "seat/1", "ada", "seat/2", "free")
		transactions, statements := 0, 0
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			transactions++
			return tx.Statement(ctx, func(ctx context.Context) error {
				seat, err := tx.Get(ctx, []byte("ada"))
				w.NoErr(err)
				w.NoErr(tx.Put(append([]byte("refund/"), seat...), []byte("ada")))
				if statements++; statements == 1 {
					put(w, db, "ada", "seat/2", "seat/1", "bob", "seat/2", "ada")
				}
				if _, err := tx.GetForUpdate(ctx, seat); err != nil {
					return err
				}
				return tx.Put(seat, []byte("free"))
			})
		}, tikvx.Pessimistic()))
		if transactions != 1 || statements < 2 {
			w.Errorf("%d transactions, %d statements", transactions, statements)
		}
		has(w, db, "seat/1", "bob")
		has(w, db, "seat/2", "free")
		has(w, db, "refund/seat/1", "")
		has(w, db, "refund/seat/2", "ada")
	})
}

func TestFlightStaysWhileTicketsAreWritten(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, flight := w.Context(), []byte("flight")
		put(w, db, "flight", "LH 400")
		var sharers []*tikvx.Txn
		for _, name := range []string{"ada", "bob"} {
			tx := begin(w, w.Client(name))
			w.NoErr(tx.Insert([]byte("ticket/"+name), []byte("economy")))
			v, err := tx.GetForUpdate(ctx, flight, tikvx.Shared(), tikvx.NoWait())
			if err != nil || string(v) != "LH 400" {
				w.Errorf("%s: %q, %v", name, v, err)
			}
			sharers = append(sharers, tx)
		}
		cancel := func() error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				if _, err := tx.GetForUpdate(ctx, flight, tikvx.NoWait()); err != nil {
					return err
				}
				return tx.Delete(flight)
			}, tikvx.Pessimistic())
		}
		for _, tx := range sharers {
			is(w, cancel(), tikvx.ErrLocked)
			_, err := tx.Commit(ctx)
			w.NoErr(err)
		}
		time.Sleep(time.Second)
		w.NoErr(cancel())
		has(w, db, "flight", "")
		has(w, db, "ticket/bob", "economy")

		is(w, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(tx.Put([]byte("ticket/eve"), []byte("first")))
			_, err := tx.Lock(ctx, [][]byte{flight}, tikvx.Shared())
			return err
		}), tikvx.ErrMisuse) // without Pessimistic
	})
}

func TestSavepoints(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		put(w, db, "meal", "pasta")
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.GetForUpdate(ctx, []byte("seat")); !errors.Is(err, tikvx.ErrNotFound) {
				return fmt.Errorf("an absent key: %v", err)
			}
			w.NoErr(tx.Put([]byte("seat"), []byte("12A")))
			booked := tx.Savepoint()
			for range 2 { // a savepoint stays
				w.NoErr(errors.Join(tx.Put([]byte("seat"), []byte("1A")), tx.Put([]byte("lounge"), []byte("yes"))))
				w.NoErr(tx.Delete([]byte("meal")))
				w.NoErr(booked.Rollback())
			}
			if tx.Len() != 1 || tx.Size() != len("seat12A") {
				w.Errorf("%d keys, %d bytes", tx.Len(), tx.Size())
			}
			return nil
		}, tikvx.Pessimistic()))
		has(w, db, "seat", "12A")
		has(w, db, "lounge", "")
		has(w, db, "meal", "pasta")
	})
}
