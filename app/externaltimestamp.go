package app

import (
	"context"

	"github.com/tikvx/tikvx/ports"
)

// ExternalTimestamp returns the cluster's external timestamp, or 0 if it was never set. Programs share this timestamp
// through PD: a replication tool sets it to the latest timestamp at which the cluster's data is complete, and readers
// pass it to [Client.SnapshotAt]. The client itself does not use it.
func (a *Admin) ExternalTimestamp(ctx context.Context) (_ ports.Timestamp, err error) {
	const op = "external timestamp"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminExternalTimestamp})
	if err != nil {
		return 0, err
	}
	return reply.New, nil
}

// SetExternalTimestamp advances the external timestamp to ts. Setting the current value again succeeds. The call fails
// with [ErrRejected] if the current value is greater, and with [ErrMisuse] if ts is ahead of PD. The external timestamp
// does not hold back GC; use [Admin.SetBarrier] for that.
func (a *Admin) SetExternalTimestamp(ctx context.Context, ts ports.Timestamp) (err error) {
	const op = "set external timestamp"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if !ts.Readable() || ts == ports.MaxTimestamp {
		return misuse(op, "timestamp", "no snapshot has it")
	}
	_, err = a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminSetExternalTimestamp, TS: ts})
	return err
}
