package guide

import (
	"context"
	"log/slog"
	"math"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// An Upgrader changes a record, and reports whether it must be stored. For an example, see toCents in this file.
//
// It must recognise a record that it has already changed. After a crash or an unknown outcome, you cannot know which
// pages were committed. A change such as a multiplication therefore needs a version in the record.
//
// It must not change the record's key. It must have no side effects outside tx, since it runs concurrently, and again
// after a conflict. What it writes in tx, such as a counter, commits together with the page.
type Upgrader[R any] func(ctx context.Context, tx *tikvx.Txn, record *R) (changed bool, err error)

// Migrate upgrades each record of a range. After an error, call Migrate again. Pass it the range of the records, not
// that of an index. It reports its progress after each region.
//
// One transaction cannot rewrite a large table, and a loop over one snapshot fails once GC passes it. Migrate rewrites
// each page in its own transaction, in up to 64 regions at once, while the service runs. The duration for a billion
// records is in app/table/doc.go.
//
// # Steps
//
//  1. Deploy a release that reads both versions, and preserves the record's Version field. Wait until the last old
//     process has ended: it would drop that field when it writes, and the record would be converted twice.
//  2. Let all writers store only the new version: they call upgrade before they change a record. The migration does not
//     return to pages that it has committed, and may never commit a page whose busy records keep the old version.
//  3. Run the migration from a job, and again after any error, until it returns nil. Each run reads all records, but
//     writes only those that still need the change.
//
// # Concurrent writes and expiry
//
// A concurrent write is never lost: it conflicts with the page's transaction, which then reads the page again. Regions
// may split or merge meanwhile. To leave more of the cluster to the service, lower Parallel.
//
// A page also runs again if one of its records expires before the commit. If records expire in the order of their keys,
// each attempt would begin with the next record to expire. Migrate therefore skips a page after three attempts, and
// returns to it in a second pass over the region.
//
// # Errors
//
// These errors recur until you remove their cause:
//
//   - table.ErrCorrupt: The record at the Key of the *tikvx.Error cannot be decoded. Declare a type or a codec that
//     reads it.
//   - ErrKeyExists: The change gives a record another record's key in a unique index, even if that record would give it
//     up in a later page. Change one of them.
//   - ErrTooLarge: A page is too large for one transaction, so lower the query's Limit. If one record or index key is
//     too large, correct upgrade.
//   - ErrTxnTooOld, or ErrUnavailable on a healthy cluster: A page takes longer than a minute, or than the default
//     timeout. Lower Limit. If the table's records expire and the client's transactions are Serializable by default,
//     use another client for the job.
//   - ErrConflict: Writers keep changing a page. Let them store the new version (step 2), and lower Limit. If the
//     client's transactions are Serializable by default, use another client for the job.
func Migrate[R any](
	ctx context.Context, db *tikvx.Client, t *table.Table[R], records tikvx.KeyRange,
	upgrade Upgrader[R], progress func(tikvx.RangeReport),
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
	ctx context.Context, db *tikvx.Client, t *table.Table[R], part tikvx.KeyRange, upgrade Upgrader[R], maxAttempts int,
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
	return Migrate(ctx, db, products, productIDs.Range(), toCents, func(r tikvx.RangeReport) {
		log.Info("migrating prices", "finished_regions", r.Regions)
	})
}
