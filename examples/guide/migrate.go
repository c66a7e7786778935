package guide

import (
	"context"
	"log/slog"
	"math"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// upgrader changes a record, and reports whether it must be stored. It can write other keys in tx, such as a counter.
type upgrader[R any] func(ctx context.Context, tx *tikvx.Txn, record *R) (changed bool, err error)

// migrate upgrades each record of a range. After an error, call migrate again.
func migrate[R any](
	ctx context.Context, db *tikvx.Client, t *table.Table[R], records tikvx.KeyRange,
	upgrade upgrader[R], progress func(tikvx.RangeReport),
) error {
	_, err := db.Admin().ForEachRegion(ctx, records, func(ctx context.Context, part tikvx.KeyRange) error {
		skipped, err := migratePages(ctx, db, t, part, upgrade, 3)
		if err == nil && skipped {
			_, err = migratePages(ctx, db, t, part, upgrade, math.MaxInt)
		}
		return err
	}, tikvx.Parallel(64), tikvx.OnProgress(progress))
	return err
}

// migratePages upgrades a range page by page. It skips a page that has failed maxAttempts times.
func migratePages[R any](
	ctx context.Context, db *tikvx.Client, t *table.Table[R], part tikvx.KeyRange, upgrade upgrader[R], maxAttempts int,
) (skipped bool, _ error) {
	for q := (table.Query{Range: part, Limit: 255}); ; {
		var next string // Update can run its function again, so q advances only after the commit
		attempts := 0
		err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
			if attempts == maxAttempts {
				skipped = true
				return nil
			}
			attempts++
			var page, changed []R
			if page, next, err = t.Page(ctx, tx, q); err != nil {
				return err
			}
			for _, record := range page {
				if isChanged, err := upgrade(ctx, tx, &record); err != nil {
					return err
				} else if isChanged {
					changed = append(changed, record)
				}
			}
			return t.Put(ctx, tx, changed...)
		})
		if err != nil || next == "" {
			return skipped, err
		}
		q.Cursor = next
	}
}

type product struct{ ID, Version, Price, Sold int }

var (
	productIDs = tuple.Of1[int](tuple.New("products").Sub("id"))
	byPrice    = tuple.Of1[int](tuple.New("products").Sub("price"))
	products   = table.New(tuple.Space(productIDs), func(p product) []byte { return productIDs.Key(p.ID) },
		table.Sorted(tuple.Space(byPrice), func(p product) []byte { return byPrice.Key(p.Price) }))
)

// toCents converts a price from dollars to cents. Version keeps it from converting a price twice.
func toCents(_ context.Context, _ *tikvx.Txn, p *product) (changed bool, _ error) {
	if p.Version >= 1 {
		return false, nil
	}
	p.Version, p.Price = 1, 100*p.Price
	return true, nil
}

func migratePrices(ctx context.Context, db *tikvx.Client, log *slog.Logger) error {
	return migrate(ctx, db, products, productIDs.Range(), toCents, func(r tikvx.RangeReport) {
		log.Info("migrating prices", "finished_regions", r.Regions)
	})
}
