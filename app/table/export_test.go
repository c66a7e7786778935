package table

import (
	"context"

	"github.com/tikvx/tikvx/app"
)

// CheckEachKey is [Table.Check] without the sums.
func (t *Table[R]) CheckEachKey(ctx context.Context, r app.Reader) error {
	for _, ix := range t.indexes {
		if _, err := t.readReady(ctx, r, nil, ix); err != nil {
			return err
		}
		if err := t.checkEachKey(ctx, r, ix); err != nil {
			return err
		}
	}
	return nil
}
