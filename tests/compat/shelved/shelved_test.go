// Package shelved lends books: through one function for both kinds of reader, under a lease that can expire, and beside
// background work. It relies on no seed's run and on no number of runs. Written against e0a78944.
package shelved

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/lease"
)

var book = []byte("book")

// reads is the program's own form of the interface. Each converts to the other, so a mock needs no further method.
type reads interface {
	Get(context.Context, []byte) ([]byte, error)
	BatchGet(context.Context, [][]byte) (tikvx.Pairs, error)
	Exists(context.Context, []byte) (bool, error)
	Scan(context.Context, ...tikvx.ScanOption) iter.Seq2[tikvx.KV, error]
	Iterator(context.Context, ...tikvx.ScanOption) *tikvx.Iterator
}

var _ tikvx.Reader = reads(tikvx.Reader(nil))

func lentTo(ctx context.Context, r tikvx.Reader, want string) error {
	value, err := r.Get(ctx, book)
	if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
		return err
	}
	listed := ""
	for kv, err := range r.Scan(ctx) {
		if err != nil {
			return err
		}
		listed += string(kv.Value)
	}
	exists, err := r.Exists(ctx, book)
	if err != nil || exists != (want != "") || string(value) != want || listed != want {
		return fmt.Errorf("%T has %q and lists %q, want %q: %t, %v", r, value, listed, want, exists, err)
	}
	return nil
}

func TestReader(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		view := func(want string) error {
			return db.View(w.Context(), func(ctx context.Context, s *tikvx.Snapshot) error { return lentTo(ctx, s, want) })
		}
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Put(book, []byte("ada")), lentTo(ctx, tx, "ada"), view(""))
		}))
		w.NoErr(view("ada"))
	})
	if r.Failed() {
		t.Error(r.Failures)
	}
}

// lentTwice reports whether a search has a run in which two readers get the book. Ada holds the lease from the start.
func lentTwice(t *testing.T, bounds sim.Bounds, fenced bool) (twice bool) {
	t.Chdir(t.TempDir())
	simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *tikvx.Client) {
		var got [2]bool
		borrow := func(ctx context.Context, l *lease.Lease, reader int) error {
			update := db.Update
			if fenced {
				update = l.Update
			}
			if _, err := db.Get(ctx, book); errors.Is(err, tikvx.ErrNotFound) {
				lend := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(book, []byte("out")) }
				got[reader] = update(ctx, lend) == nil
			}
			return nil
		}
		first, err := lease.TryAcquire(w.Context(), db, []byte("desk"))
		w.NoErr(err)
		w.Go("ada", func(ctx context.Context) error { return borrow(ctx, first, 0) })
		w.Go("bob", func(ctx context.Context) error {
			if l, err := lease.TryAcquire(ctx, db, []byte("desk")); err == nil {
				return borrow(ctx, l, 1)
			}
			return nil
		})
		w.Wait()
		twice = twice || got[0] && got[1]
	})
	return twice
}

func TestLeaseExpires(t *testing.T) {
	thorough := sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	if lentTwice(t, thorough, true) {
		t.Error("the fence has not held")
	}
	if !lentTwice(t, thorough, false) {
		t.Error("a thorough search misses the paused holder")
	}
	if lentTwice(t, sim.Bounds{AllOrders: true}, false) {
		t.Error("a lease has expired without Thorough")
	}
}

func dust(context.Context) { select {} }

func remind(ctx context.Context) {
	for ctx.Err() == nil {
		time.Sleep(time.Minute)
	}
}

func TestBackgroundWork(t *testing.T) {
	for name, c := range map[string]struct {
		work    func(context.Context)
		allowed []string
		fails   bool
	}{
		"a loop that sleeps": {remind, nil, false},
		"a leak":             {dust, nil, true},
		"an allowed leak":    {dust, []string{"shelved.dust"}, false},
		"another leak":       {dust, []string{"shelved.remind"}, true},
		"any leak":           {dust, []string{}, false},
	} {
		r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
			if c.allowed != nil {
				w.AllowLeaks(c.allowed...)
			}
			go c.work(w.Context())
			time.Sleep(time.Second)
		})
		if r.Failed() != c.fails {
			t.Errorf("%s: %v", name, r.Failures)
		}
	}
}
