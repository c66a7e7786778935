// Package repriced filters the pages of a price list, changes the list in loops over it, and prints its spaces. Written
// against 186a8c80.
package repriced

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type product struct{ ID, Price, Stock int }

var (
	shop   = tuple.New("shop")
	ids    = tuple.Of1[int](shop.Sub("id"))
	prices = tuple.Of1[int](shop.Sub("price"))

	byPrice  = table.Sorted(tuple.Space(prices), func(p product) []byte { return prices.Key(p.Price) })
	products = table.New(tuple.Space(ids), func(p product) []byte { return ids.Key(p.ID) }, byPrice)
)

type world struct {
	*simtest.World
	db *tikvx.Client
}

// try runs a test on n products. Product i costs i, and every hundredth is in stock.
func try(t *testing.T, n int, test func(world)) {
	for _, f := range simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		all := make([]product, n)
		for i := range all {
			all[i] = product{ID: i, Price: i}
			if i%100 == 0 {
				all[i].Stock = 1
			}
		}
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return products.Put(ctx, tx, all...)
		}))
		test(world{w, db})
	}).Failures {
		t.Error(f)
	}
}

func (w world) equal(what string, got any, want string) {
	if fmt.Sprint(got) != want {
		w.Errorf("%s: %v, want %s", what, got, want)
	}
}

func (w world) now() *tikvx.Snapshot {
	s, err := w.db.Snapshot(w.Context())
	w.NoErr(err)
	return s
}

// each runs body for every product, cheapest first, in one transaction, and returns their number.
func (w world) each(body func(context.Context, *tikvx.Txn, product) error, opts ...tikvx.TxnOption) (n int) {
	w.NoErr(w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		n = 0
		for p, err := range products.Scan(ctx, tx, table.Query{Range: prices.Range()}) {
			if err == nil {
				err = body(ctx, tx, p)
			}
			if n++; err != nil || n > 10_000 {
				return err
			}
		}
		return nil
	}, opts...))
	w.NoErr(products.Check(w.Context(), w.now()))
	return n
}

func (w world) total() (sum int) {
	for p, err := range products.Scan(w.Context(), w.now(), table.Query{Range: ids.Range()}) {
		w.NoErr(err)
		sum += p.Price
	}
	return sum
}

func TestFilteredPages(t *testing.T) {
	try(t, 1300, func(w world) {
		ctx, s := w.Context(), w.now()
		list := func(q table.Query, keep func(product) bool) (found []int) {
			for { // a page can be short, or empty, before the last
				page, next, err := products.PageWhere(ctx, s, q, keep)
				w.NoErr(err)
				w.equal("a page is within its limit", len(page) <= q.Limit, "true")
				for _, p := range page {
					found = append(found, p.ID)
				}
				if q.Cursor = next; next == "" {
					return found
				}
			}
		}
		inStock := func(p product) bool { return p.Stock > 0 }
		w.equal("in stock", list(table.Query{Range: prices.Range(tuple.From(750)), Limit: 2}, inStock),
			"[800 900 1000 1100 1200]")
		w.equal("backwards", list(table.Query{Range: ids.Range(tuple.Before(300)), Limit: 5, Reverse: true}, inStock),
			"[200 100 0]")
		isLast := func(p product) bool { return p.ID == 1299 }
		w.equal("a rare one", list(table.Query{Range: prices.Range(), Limit: 1}, isLast), "[1299]")

		q := table.Query{Range: prices.Range(), Limit: 2} // either method takes the other's cursor
		first, cursor, err := products.PageWhere(ctx, s, q, inStock)
		w.NoErr(err)
		q.Cursor = cursor
		second, cursor, err := products.Page(ctx, s, q)
		w.NoErr(err)
		q.Cursor = cursor
		third, _, err := products.PageWhere(ctx, s, q, inStock)
		w.equal("in turn", fmt.Sprint(first, second[0].ID > 100, third, err),
			"[{0 0 1} {100 100 1}] true [{200 200 1} {300 300 1}] <nil>")

		_, _, err = products.PageWhere(ctx, s, q, nil)
		w.equal("no filter", errors.Is(err, tikvx.ErrMisuse), "true")
	})
}

// A loop meets each record once, and none of its own writes.
func TestLoopsThatWrite(t *testing.T) {
	for _, opts := range [][]tikvx.TxnOption{nil, {tikvx.Pessimistic()}, {tikvx.Serializable()}} {
		try(t, 300, func(w world) {
			raised := w.each(func(ctx context.Context, tx *tikvx.Txn, p product) error {
				p.Price += 1000
				return products.Put(ctx, tx, p)
			}, opts...)
			w.equal("raised", fmt.Sprint(raised, w.total()), "300 344850")
			copied := w.each(func(ctx context.Context, tx *tikvx.Txn, p product) error {
				return products.Insert(ctx, tx, product{ID: p.ID + 1000, Price: p.Price + 1000})
			}, opts...)
			w.equal("copied", fmt.Sprint(copied, w.total()), "300 989700")
			gone := 0 // a record that was deleted before its turn still appears, and Update knows better
			met := w.each(func(ctx context.Context, tx *tikvx.Txn, p product) error {
				err := products.Update(ctx, tx, ids.Key(p.ID), func(p *product) error { p.Price = 1; return nil })
				if errors.Is(err, tikvx.ErrNotFound) {
					gone++
					return nil
				}
				return errors.Join(err, products.Delete(ctx, tx, ids.Key(p.ID+1000)))
			}, opts...)
			w.equal("merged", fmt.Sprint(met, gone, w.total()), "600 300 300")
		})
	}
}

// A transaction that has outlived its limit gets no further lock, and Update runs it again.
func TestLateLock(t *testing.T) {
	try(t, 2, func(w world) {
		var late []bool
		w.NoErr(w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			if _, err := tx.GetForUpdate(ctx, ids.Key(0)); err != nil {
				return err
			}
			if len(late) == 0 {
				time.Sleep(10 * time.Second)
			}
			_, err := tx.GetForUpdate(ctx, ids.Key(1))
			late = append(late, errors.Is(err, tikvx.ErrTxnTooOld))
			return err
		}, tikvx.Pessimistic(), tikvx.CommitWithin(2*time.Second)))
		w.equal("too old", late, "[true false]")
	})
}

func TestNames(t *testing.T) {
	orders := tuple.Of2[string, int](shop.Sub("order"))
	for want, value := range map[string]fmt.Stringer{
		`("shop")`: shop, `("shop", "id")`: products, `("shop", "price")`: byPrice, `("shop", "order")`: orders,
		`("shop", "order", "ada")`: orders.With("ada"), `("shop", "price", 7)`: prices.With(7),
		`From(10)`: tuple.From(10), `After(10)`: tuple.After(10), `Before("b")`: tuple.Before("b"),
		`Through(3)`: tuple.Through(3), `Prefix("ad")`: tuple.Prefix("ad"), `unbounded`: tuple.Bound[int]{},
	} {
		if got := fmt.Sprint(value); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	if shop.String() != tuple.Format(shop.Key()) {
		t.Error(shop, "is not printed like its key")
	}
}
