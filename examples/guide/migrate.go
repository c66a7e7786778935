package guide

import (
	"context"
	"log/slog"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// migrate calls upgrade for each record of a range, and stores those for which it returns true. After an error, call
// migrate again.
func migrate[R any](
	ctx context.Context, db *tikvx.Client, t *table.Table[R], records tikvx.KeyRange,
	upgrade func(*R) bool, progress func(tikvx.RangeReport),
) error {
	_, err := db.Admin().ForEachRegion(ctx, records, func(ctx context.Context, part tikvx.KeyRange) error {
		for q := (table.Query{Range: part, Limit: 255}); ; {
			var next string // Update can run its function again, so q advances only after the commit
			err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
				var page, changed []R
				if page, next, err = t.Page(ctx, tx, q); err != nil {
					return err
				}
				for _, record := range page {
					if upgrade(&record) {
						changed = append(changed, record)
					}
				}
				return t.Put(ctx, tx, changed...)
			})
			if err != nil || next == "" {
				return err
			}
			q.Cursor = next
		}
	}, tikvx.Parallel(64), tikvx.OnProgress(progress))
	return err
}

type product struct{ ID, Version, Price, Sold int }

var (
	productIDs = tuple.Of1[int](tuple.New("products").Sub("id"))
	byPrice    = tuple.Of1[int](tuple.New("products").Sub("price"))
	products   = table.New(tuple.Space(productIDs), func(p product) []byte { return productIDs.Key(p.ID) },
		table.Sorted(tuple.Space(byPrice), func(p product) []byte { return byPrice.Key(p.Price) }))
)

// toCents converts a price from dollars to cents. Version keeps it from converting a price twice.
func toCents(p *product) (changed bool) {
	if p.Version >= 1 {
		return false
	}
	p.Version, p.Price = 1, 100*p.Price
	return true
}

func migratePrices(ctx context.Context, db *tikvx.Client, log *slog.Logger) error {
	return migrate(ctx, db, products, productIDs.Range(), toCents, func(r tikvx.RangeReport) {
		log.Info("migrating prices", "finished_regions", r.Regions)
	})
}
