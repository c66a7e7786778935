package app

import (
	"context"

	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

// A flashback leaves a [watch.Flashback] record in PD for each of its parts. It stores the records without an end
// before it restores a region, and with an end after the last. A job that has died keeps records without an end until
// it is resumed or cancelled. GC rounds and later flashbacks delete the obsolete ones.

// openRecords stores the job's records without an end, unless no region is left to restore.
func (f *flashback) openRecords(ctx context.Context) error {
	if len(f.job.Rest) == 0 {
		return nil
	}
	codec := f.admin.client.codecs[txnKeys]
	for _, start := range append([][]byte{f.job.Range.Start}, f.job.Splits...) {
		record := watch.Flashback{Range: codec.Stored(f.job.partAt(start)), StartTS: f.job.StartTS, CommitTS: f.job.CommitTS}
		if err := f.admin.changeRecord(ctx, f.op, ports.AdminSetBarrier, record); err != nil {
			return err
		}
	}
	return nil
}

// closeRecords gives the job's records their end. The job must have made its last write.
func (f *flashback) closeRecords(ctx context.Context) error {
	c := f.admin.client
	until, err := c.timestamp(ctx, f.op, c.deadline(ctx))
	if err != nil {
		return err
	}
	reply, err := f.admin.queryGCState(ctx, f.op)
	if err != nil {
		return err
	}
	for _, b := range reply.GC.Barriers {
		open, isRecord := watch.ParseFlashback(b)
		if !isRecord || open.StartTS != f.job.StartTS || open.Until != 0 {
			continue
		}
		closed := open
		closed.Until = until
		if err := f.admin.changeRecord(ctx, f.op, ports.AdminSetBarrier, closed); err != nil {
			return err
		}
		if err := f.admin.changeRecord(ctx, f.op, ports.AdminDeleteBarrier, open); err != nil {
			return err
		}
	}
	return f.admin.deleteObsoleteRecords(ctx, f.op, &reply.GC)
}

// deleteObsoleteRecords deletes the records of flashbacks that no watch needs in a GC state.
func (a *Admin) deleteObsoleteRecords(ctx context.Context, op string, state *ports.GCState) error {
	for _, b := range state.Barriers {
		if record, isRecord := watch.ParseFlashback(b); isRecord && record.IsObsolete(state) {
			if err := a.changeRecord(ctx, op, ports.AdminDeleteBarrier, record); err != nil {
				return err
			}
		}
	}
	return nil
}

// changeRecord sets or deletes a record's barrier. Only the cluster has it, even if the keyspace has its own GC.
func (a *Admin) changeRecord(ctx context.Context, op string, kind ports.AdminKind, record watch.Flashback) error {
	r := ports.AdminRequest{
		Kind: kind, Keyspace: ports.NullKeyspace, Name: record.Name(), TS: ports.MaxTimestamp, TTL: ports.Forever,
	}
	reply, _, err := a.sendToPD(ctx, op, r)
	if err == nil && reply.Refusal != ports.AdminAccepted {
		return rejectionError(op, &r, reply.Refusal)
	}
	return err
}

// isFlashbackRecord reports whether a barrier only holds a flashback's record, and holds nothing back.
func isFlashbackRecord(b Barrier) bool {
	_, isRecord := watch.ParseFlashback(b)
	return isRecord
}
