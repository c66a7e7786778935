package app

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikvx/tikvx/internal/tableguard"
	"github.com/tikvx/tikvx/ports"
)

// TablesOption is the result of [IgnoreTables].
type TablesOption interface {
	RangeOption
	DestroyOption
}

// IgnoreTables lets [Client.DeleteRange], [Admin.DeleteRange], [Admin.DestroyRange] and [Admin.Flashback] change a part
// of a table (package app/table). Use it if further calls take the rest of the table, or if you then repair it.
//
// Without the option, these calls fail with [ErrMisuse] and change nothing if the range has only a part of a table with
// indexes, because the indexes would then differ from the records. [Error.Key] is a space of the table. A deletion may
// leave indexes behind if it takes the whole space of the records. The check costs a few reads, and none unless a bound
// of the range lies among the keys that begin with the byte 2, as tuples with a leading string do.
//
// The check looks for tables at both ends of the range. It can therefore miss a table whose spaces have no common
// parent, if the range has other data on both sides of the part. [Txn.DeleteRange] makes no check.
func IgnoreTables() TablesOption { return ignoreTables{} }

type ignoreTables struct{}

func (ignoreTables) applyRange(s *rangeSettings)     { s.ignoresTables = true }
func (ignoreTables) applyDestroy(s *destroySettings) { s.ignoresTables = true }

// checkRemovedTables fails if the deletion of r would damage a table.
func (c *Client) checkRemovedTables(ctx context.Context, op string, r KeyRange, s *rangeSettings) error {
	return c.checkTables(ctx, op, &tableguard.Write{Kind: tableguard.Remove, Range: r}, 0, s)
}

// checkTables fails if the flashback would damage a table that exists, or one whose catalog it brings back.
func (f *flashback) checkTables(ctx context.Context) error {
	c, w := f.admin.client, &tableguard.Write{Kind: tableguard.Restore, Range: f.job.Range}
	if err := c.checkTables(ctx, f.op, w, 0, &f.settings); err != nil {
		return err
	}
	return c.checkTables(ctx, f.op, w, f.job.To, &f.settings)
}

// checkTables fails if a write would damage a current table. If past is not 0, it finds the tables of that timestamp
// instead. The write brings back a catalog that lies in its range. For any other table, the current catalog decides.
func (c *Client) checkTables(
	ctx context.Context, op string, w *tableguard.Write, past ports.Timestamp, s *rangeSettings,
) error {
	if s.ignoresTables {
		return nil
	}
	refusals, err := tableguard.Check(ctx, func() (_ tableguard.Reader, err error) {
		at := past
		if at == 0 {
			at, err = c.timestamp(ctx, op, c.deadline(ctx))
		}
		snapshot := c.SnapshotAt(at)
		snapshot.options.attributes = s.attributes
		return tableguard.ReaderOf(snapshot.BatchGet, snapshot.Scan, Within, Limit, Reverse), err
	}, w)
	if e, isOurs := errors.AsType[*Error](err); isOurs {
		e.Op = op
		e.Text = cmp.Or(e.Text, e.Detail, "failed") + " (while checking for tables; IgnoreTables omits that)"
	}
	for _, r := range refusals {
		if past == 0 || w.Range.Contains(r.Table.Records) {
			e := misuse(op, "", r.Error())
			e.Key, e.Err = r.Table.Key(), r
			return e
		}
		current := &tableguard.Write{Kind: w.Kind, Range: w.Range, Value: r.Table.Records}
		if err := c.checkTables(ctx, op, current, 0, s); err != nil {
			return err
		}
	}
	return err
}
