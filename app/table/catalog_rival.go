package table

import (
	"context"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
)

// The first writes of a new table all store its catalog, so they conflict with each other. A simulated test that begins
// with an empty table would therefore miss the write skew that its program has in production. There, a rival
// transaction creates the table, as another process could have done just before. The writer takes the rival's catalog
// as an entry that its commit omits, so it neither conflicts on that key nor has to run again.

// readBesideRival is readForWrite, but lets the rival of a simulated test create the table.
func (t *engine) readBesideRival(ctx context.Context, tx *app.Txn, keys [][]byte) (*catalog, app.Pairs, error) {
	c, pairs, err := t.readForWrite(ctx, tx, keys)
	if err != nil || !c.absent || len(c.firstRecord) > 0 {
		return c, pairs, err
	}
	db := app.Access{}.Rival(tx)
	if db == nil {
		return c, pairs, nil
	}
	for _, kv := range t.createAsRival(ctx, db) {
		if err := tx.Put(kv.Key, kv.Value); err != nil {
			return nil, nil, err
		}
		if err := tx.Mark(kv.Key, app.Unchanged, 0); err != nil {
			return nil, nil, err
		}
	}
	return t.readForWrite(ctx, tx, keys)
}

// createAsRival creates the table unless it exists, and returns its catalog and description. It returns nothing if it
// fails, or if a write of t would change them. The writer then goes on as in production.
func (t *engine) createAsRival(ctx context.Context, db *app.Client) app.Pairs {
	defer clientaccess.Of(db).Search().BeginOperation(ctx, "create table")()
	var created app.Pairs
	err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		created = nil
		c, _, err := t.readCatalog(ctx, tx)
		if err == nil && c.absent {
			if err = t.create(ctx, tx, c); err == nil {
				err = t.saveCatalog(ctx, tx, c)
			}
		}
		if err != nil {
			return err
		}
		c, pairs, err := t.readCatalog(ctx, tx)
		if err == nil && t.permitsWrite(c) {
			created = pairs
		}
		return err
	})
	if err != nil {
		return nil
	}
	return created
}
