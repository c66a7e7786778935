package app

import (
	"context"

	"github.com/tikvx/tikvx/core/sm"
)

// Ping checks that the cluster is reachable: PD returns a timestamp and the list of stores, and at least one store
// passes a health check. It does not retry, so it returns within seconds. On failure it returns an [ErrUnavailable]
// that says which server did not respond, and why; [Error.Last] lists the stores that were tried. It reads and writes
// no data. Other calls retry for longer, so they can succeed although Ping has just failed.
func (c *Client) Ping(ctx context.Context) (err error) {
	const op = "ping"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
		return err
	}
	o := poolsOf(c).pings.Op()
	defer o.Release()
	o.Machine.Init(c.deadline(ctx))
	run := o.Run(ctx)
	f := o.Machine.Failure()
	if run == nil && !f.Failed() {
		return nil
	}
	e := opError(ctx, op, NotApplied, run, f)
	if run == nil && f.Code != sm.FailCancelled && f.Code != sm.FailDeadline {
		e.Text = f.Text
	}
	return e
}
