package app

import (
	"context"
	"log/slog"

	"github.com/tikvx/tikvx/ports"
)

// ColumnFamily can end the process of a TiKV: raw writes to the column families "write" and "lock" make a store panic
// at some keys, unless it runs with resolved-ts.enable = false. The store takes them for records of transactions. The
// client sends such writes all the same, and logs a warning at the first. Reads are safe.
//
// The option selects the column family of a raw view: "default", which is the default, "lock" or "write". With
// [WithKeyspace] there are none, and the option is [ErrMisuse].
func ColumnFamily(name string) RawOption { return columnFamily(name) }

type columnFamily string

func (o columnFamily) applyRaw(s *rawSettings) { s.options.CF = string(o) }

// admitWrite is the last check of a raw write that needs some features of the stores. It warns of the client's first
// write to a column family of transactions (tikv: components/resolved_ts/src/cmd.rs: group_row_changes).
func (r *Raw) admitWrite(ctx context.Context, op string, needs ports.Features) error {
	c, family := r.client, r.settings.options.CF
	if (family == "write" || family == "lock") && c.settings.logger != nil && !c.warnedCF.Swap(true) {
		c.settings.logger.WarnContext(ctx,
			"raw writes to this column family can end the process of a TiKV, unless its resolved-ts.enable is false",
			slog.String("family", family))
	}
	return c.checkFeatures(ctx, op, needs)
}
