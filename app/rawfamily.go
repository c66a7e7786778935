package app

import (
	"context"
	"log/slog"

	"github.com/tikvx/tikvx/ports"
)

// ColumnFamily selects the column family of a raw view, and can crash TiKV: raw writes of some keys to "write" or
// "lock" make a store panic, unless it runs with resolved-ts.enable = false. The store mistakes them for transaction
// records. The client sends such writes anyway, and logs a warning for the first. Reads are safe.
//
// The column families are "default", which is the default, "lock" and "write". With [WithKeyspace] the option causes
// [ErrMisuse].
func ColumnFamily(name string) RawOption { return columnFamily(name) }

type columnFamily string

func (o columnFamily) applyRaw(s *rawSettings) { s.options.CF = string(o) }

// admitWrite checks that the stores have the features that a raw write needs. It also logs a warning for the client's
// first write to the write or lock column family (tikv: components/resolved_ts/src/cmd.rs: group_row_changes).
func (r *Raw) admitWrite(ctx context.Context, op string, needs ports.Features) error {
	c, family := r.client, r.settings.options.CF
	if (family == "write" || family == "lock") && c.settings.logger != nil && !c.warnedCF.Swap(true) {
		c.settings.logger.WarnContext(ctx,
			"raw writes to this column family can end the process of a TiKV, unless its resolved-ts.enable is false",
			slog.String("family", family))
	}
	return c.checkFeatures(ctx, op, needs)
}
