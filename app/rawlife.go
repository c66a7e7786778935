package app

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
)

// checkTTLEnabled returns an error if the stores run without enable-ttl, which is TiKV's default. A RawGetKeyTTL
// request would crash such a store. The probe is a compare-and-swap with a TTL that expects a random value: a store
// without TTLs rejects it, and on other stores it changes nothing.
func (r *Raw) checkTTLEnabled(ctx context.Context, op string, key []byte) error {
	c := r.client
	if c.ttlEnabled.Load() {
		return nil
	}
	deadline, options := c.deadline(ctx), r.settings.options
	options.CF = "" // enable-ttl is per store, and a read must not send a write to another column family
	for {
		random := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, c.driver.Draw()), c.driver.Draw())
		o := poolsOf(c).rawPoints.Op()
		o.Machine.InitSwap(key, raw.Swap{Previous: random, Value: random, TTL: 1}, options, deadline)
		runErr := o.Run(ctx)
		f := *o.Machine.Failure()
		o.Release()
		if runErr == nil && f.Code == sm.FailLost {
			// The probe is safe to retry, so only the deadline or the context ends the call.
			f.Code = sm.FailDeadline
			if left := deadline.Sub(c.driver.Now()); left > 0 {
				if runErr = c.driver.Sleep(ctx, min(left, ttlProbeBackoff)); runErr == nil && left > ttlProbeBackoff {
					continue
				}
			}
		}
		if runErr != nil || f.Failed() {
			return opError(ctx, op, NotApplied, runErr, &f)
		}
		c.ttlEnabled.Store(true)
		return nil
	}
}

// ttlProbeBackoff is the delay before checkTTLEnabled retries a probe that got no response.
const ttlProbeBackoff = 10 * time.Millisecond
