package app

import (
	"context"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// Checksum summarizes the raw pairs of a range.
type Checksum struct {
	// XOR is the exclusive or of the pairs' CRC-64 (ECMA) sums, each computed over the key followed by the value.
	XOR uint64
	// Pairs is the number of pairs, and Bytes is the total size of their keys and values.
	Pairs, Bytes uint64
}

// Checksum computes the checksum of a range in the stores, without transferring the pairs. Ranges with the same pairs
// have the same checksum, regardless of region boundaries. With [WithKeyspace], XOR covers the keys including their
// keyspace prefix, so it can only be compared within the keyspace.
//
// Regions are read independently, so concurrent writes may or may not be counted. TiKV supports only the default column
// family; any other causes [ErrMisuse]. Only ctx limits the call's duration.
func (r *Raw) Checksum(ctx context.Context, rng KeyRange) (_ Checksum, err error) {
	const op = "raw checksum"
	c := r.client
	defer c.observe(&ctx, &err, op, 0, r.settings.cost).end(&err)
	if err := r.checkCall(ctx, op); err != nil {
		return Checksum{}, err
	}
	if cf := r.settings.options.CF; cf != "" && cf != "default" {
		return Checksum{}, misuse(op, "ColumnFamily", "TiKV has checksums of the default one only")
	}
	settings := rangeSettings{}
	if err := settings.check(op, rng); err != nil || rng.Empty() {
		return Checksum{}, err
	}
	o := poolsOf(c).checksums.Op()
	o.Machine.Init(admin.RangeSpec{
		Verb: ports.VerbRawChecksum, Range: rng, Workers: settings.parallel, Patience: jobStepTimeout,
		Deadline: c.jobDeadline(ctx), Attributes: r.settings.options.Attributes,
	})
	o.Endable()
	runErr := o.Run(ctx)
	sum, failure := o.Machine.Checksum(), *o.Machine.Failure()
	o.Release()
	if runErr = closedIfCancelled(ctx, runErr, &failure); runErr != nil || failure.Failed() {
		return Checksum{}, opError(ctx, op, NotApplied, runErr, &failure)
	}
	return Checksum(sum), nil
}
