// Package catalog keeps products and an index of their prices under tuple keys, and tests that on the simulator.
// Written against eccb49a5.
package catalog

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
	"github.com/tikvx/tikvx/app/tuple"
)

type cents int

var (
	shop     = tuple.New("shop")
	products = tuple.Of1[string](shop.Sub("product"))
	byPrice  = tuple.Of2[cents, string](shop.Sub("price"))
)

func setPrice(ctx context.Context, db *tikvx.Client, name string, price cents) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		text, err := tx.Get(ctx, products.Key(name))
		if err == nil {
			old, _ := strconv.Atoi(string(text))
			err = tx.Delete(byPrice.Key(cents(old), name))
		}
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		return errors.Join(tx.Put(products.Key(name), fmt.Append(nil, price)), tx.Put(byPrice.Key(price, name), []byte{1}))
	})
}

// listed returns a part of the index, each entry of which must agree with its product.
func listed(w *simtest.World, db *tikvx.Client, r tikvx.KeyRange, opts ...tikvx.ScanOption) (names []string) {
	s, err := db.Snapshot(w.Context())
	w.NoErr(err)
	for kv, err := range s.Scan(w.Context(), append(opts, tikvx.Within(r))...) {
		w.NoErr(err)
		price, name, err := byPrice.Parse(kv.Key)
		w.NoErr(err)
		if text, err := s.Get(w.Context(), products.Key(name)); string(text) != fmt.Sprint(price) {
			w.Errorf("%s costs %s, and %d in the index: %v", name, text, price, err)
		}
		names = append(names, name)
	}
	return names
}

func TestRanges(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
		for i, name := range []string{"voucher", "bag", "cup", "pen", "lamp"} {
			w.NoErr(setPrice(w.Context(), db, name, []cents{-500, 0, 255, 255, 1000}[i]))
		}
		for want, got := range map[string][]string{
			"[voucher bag cup pen lamp]": listed(w, db, byPrice.Range()),
			"[bag cup pen]":              listed(w, db, byPrice.Range(tuple.From[cents](0), tuple.Through[cents](255))),
			"[bag]":                      listed(w, db, byPrice.Range(tuple.Before[cents](255), tuple.After[cents](-500))),
			"[pen cup]":                  listed(w, db, byPrice.With(255).Range(), tikvx.Reverse()),
			"[pen lamp]":                 listed(w, db, byPrice.Range(), tikvx.After(byPrice.Key(255, "cup"))),
			"[]":                         listed(w, db, byPrice.Range(tuple.From[cents](9), tuple.Before[cents](1))),
		} {
			if fmt.Sprint(got) != want {
				w.Errorf("%v, want %s", got, want)
			}
		}
		var unset tuple.Space // deletes nothing
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.DeleteRange(ctx, unset.Range()), tx.DeleteRange(ctx, byPrice.With(255).Range()))
		}))
		if got := fmt.Sprint(listed(w, db, byPrice.Range())); got != "[voucher bag lamp]" {
			w.Errorf("after the deletion: %s", got)
		}
	})
	for _, f := range result.Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

func TestOtherKeysAreRejected(t *testing.T) {
	narrow := tuple.Of2[uint8, string](shop.Sub("price"))
	if price, name, err := narrow.Parse(byPrice.Key(255, "cup")); price != 255 || name != "cup" {
		t.Error(price, name, err)
	}
	for _, key := range [][]byte{nil, products.Key("cup"), byPrice.Key(256, "cup"), append(byPrice.Key(1, "cup"), 0)} {
		if _, _, err := narrow.Parse(key); !errors.Is(err, tuple.ErrFormat) {
			t.Errorf("%q: %v", key, err)
		}
	}
}

// Whatever becomes of each call, a product has one entry in the index.
func TestIndexUnderFaults(t *testing.T) {
	t.Chdir(t.TempDir())
	cfg := sim.Config{Faults: sim.AllFaults, Splits: [][]byte{products.Key("")}}
	simtest.RunBoth(t, cfg, func(w *simtest.World, db *tikvx.Client) {
		w.RequireSerializable()
		w.NoErr(setPrice(w.Context(), db, "cup", 1))
		for _, clerk := range []string{"ada", "bob"} {
			w.Go(clerk, func(ctx context.Context) error {
				for range 3 {
					call, cancel := context.WithTimeout(ctx, time.Second)
					w.Logf("%v", tikvx.OutcomeOf(setPrice(call, db, "cup", cents(w.Choose(600)-300))))
					cancel()
				}
				return nil
			})
		}
		w.Wait()
		if names := listed(w, db, byPrice.Range()); len(names) != 1 {
			w.Errorf("the index has %v", names)
		}
	})
}
