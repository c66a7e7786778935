package table_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type item struct{ ID, Code, Version int }

var (
	itemSpace = tuple.New("item")
	itemIDs   = tuple.Of1[int](itemSpace.Sub("id"))
	itemCodes = tuple.Of1[int](itemSpace.Sub("code"))
	items     = table.Define[item](itemSpace, table.ID(itemIDs, "ID"), table.UniqueOn(itemCodes, "Code"))
)

// itemCall is a call for the i-th item, through a table, or by hand if that is nil. The item's code is 2*i.
type itemCall func(ctx context.Context, tx *app.Txn, t *table.Table[item], i int) error

var itemCalls = []struct {
	name string
	call itemCall
}{
	{"hit", func(ctx context.Context, tx *app.Txn, t *table.Table[item], i int) error {
		return lookUpItem(ctx, tx, t, 2*i)
	}},
	{"miss", func(ctx context.Context, tx *app.Txn, t *table.Table[item], i int) error {
		return except(lookUpItem(ctx, tx, t, 2*i+1), app.ErrNotFound)
	}},
	{"page", pageOfItems},
	{"write", updateItem},
}

func lookUpItem(ctx context.Context, tx *app.Txn, t *table.Table[item], code int) error {
	if t != nil {
		return errorOf(t.Get(ctx, tx, itemCodes.Key(code)))
	}
	key, err := tx.Get(ctx, itemCodes.Key(code))
	if err != nil {
		return err
	}
	return errorOf(tx.Get(ctx, key))
}

func pageOfItems(ctx context.Context, tx *app.Txn, t *table.Table[item], i int) error {
	codes := itemCodes.Range(tuple.From(2*i), tuple.Before(2*i+4))
	if t != nil {
		_, _, err := t.Page(ctx, tx, table.Query{Range: codes, Limit: 5})
		return err
	}
	var keys [][]byte
	for kv, err := range tx.Scan(ctx, app.Within(codes), app.Limit(6)) {
		if err != nil {
			return err
		}
		keys = append(keys, kv.Value)
	}
	return errorOf(tx.BatchGet(ctx, keys))
}

func updateItem(ctx context.Context, tx *app.Txn, t *table.Table[item], i int) error {
	if t != nil {
		return t.Update(ctx, tx, itemIDs.Key(i), func(r *item) error { r.Version++; return nil })
	}
	var r item
	value, err := tx.Get(ctx, itemIDs.Key(i))
	if err != nil {
		return err
	}
	err = json.Unmarshal(value, &r)
	r.Version++
	value, _ = json.Marshal(r) // it cannot fail
	return errors.Join(err, tx.Put(itemIDs.Key(i), value))
}

// crowd describes callers on a cluster whose stores serve 1,000 reads and 1,000 writes a second each.
type crowd struct {
	stores, clients, callersEach int
	// measured is the time for which calls are counted, after a warm-up that is as long.
	measured time.Duration
	// goal is the share of the rate by hand that a table must reach.
	goal float64
}

// rate returns the calls in a virtual second. Each store leads four regions of records and four of entries. A caller
// chooses among items of its own in all regions, so no calls conflict.
func (c crowd) rate(t *testing.T, through *table.Table[item], call itemCall) float64 {
	callers, regions, done := c.clients*c.callersEach, 4*c.stores, 0
	cfg := sim.Config{Stores: c.stores, Reads: sim.Capacity{PerSecond: 1000}, Writes: sim.Capacity{PerSecond: 1000}}
	for i := range regions {
		cfg.Splits = append(cfg.Splits, itemCodes.Key(2*i*callers))
	}
	for i := range regions {
		cfg.Splits = append(cfg.Splits, itemIDs.Key(i*callers))
	}
	result := simtest.Try(t, cfg, 1, inWorld(func(w world) {
		all := make([]item, regions*callers)
		for i := range all {
			all[i] = item{ID: i, Code: 2 * i}
		}
		w.do(save(items, all...))
		time.Sleep(5 * time.Second)
		from := time.Now().Add(c.measured)
		until := from.Add(c.measured)
		var waits []func() error
		var db *app.Client
		for caller := range callers {
			if caller%c.callersEach == 0 {
				db = w.Client(fmt.Sprint("client", caller), app.FastCommits(), app.WithPreload(itemSpace.Range(), time.Hour))
			}
			db := db
			waits = append(waits, background(func() (err error) {
				for err == nil && time.Now().Before(until) {
					i := w.Choose(regions)*callers + caller
					err = db.Update(w.ctx, func(ctx context.Context, tx *app.Txn) error { return call(ctx, tx, through, i) })
					if now := time.Now(); now.After(from) && now.Before(until) {
						done++
					}
				}
				return err
			}))
		}
		for _, wait := range waits {
			w.NoErr(wait())
		}
	}))
	require.Empty(t, result.Failures)
	return float64(done) / c.measured.Seconds()
}

// Hits scale with the stores by default, and all other calls with a cached catalog. At full size, this is the benchmark
// of docs/internals/measurements.md.
func TestLargeClusterServesATable(t *testing.T) {
	crowds := []crowd{{6, 4, 8, 60 * time.Millisecond, 0.75}} // a short run is noisy
	if isFullSize() {
		crowds = []crowd{{24, 16, 8, time.Second, 0.9}, {24, 128, 1, time.Second, 0.75}}
	}
	for _, c := range crowds {
		for _, kind := range itemCalls {
			t.Run(fmt.Sprintf("%dx%d/%s", c.clients, c.callersEach, kind.name), func(t *testing.T) {
				byHand := c.rate(t, nil, kind.call)
				for name, through := range map[string]*table.Table[item]{"default": items, "cached": items.WithCachedCatalog()} {
					mustScale := (name == "default") == (kind.name == "hit")
					if !mustScale && !isFullSize() {
						continue
					}
					rate := c.rate(t, through, kind.call)
					t.Logf("%s: %.0f calls a second, %.2f of %.0f by hand", name, rate, rate/byHand, byHand)
					if mustScale {
						require.Greater(t, rate, max(c.goal*byHand, 1200))
					}
				}
			})
		}
	}
}
