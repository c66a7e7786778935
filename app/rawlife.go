package app

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
)

// keepsLives returns an error if the stores keep no times to live of raw keys, which is how TiKV is set up by default:
// the question for the life of a key would end the process of such a store. The client finds out by a swap that would
// set a life, and that expects a value which no key has. Such a store refuses it, and on others it changes nothing.
func (r *Raw) keepsLives(ctx context.Context, op string, key []byte) error {
	c := r.client
	if c.ttlEnabled.Load() {
		return nil
	}
	deadline, options := c.deadline(ctx), r.settings.options
	options.CF = "" // the setting is that of the store, and a read sends no write to another column family
	for {
		none := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, c.driver.Draw()), c.driver.Draw())
		o := poolsOf(c).rawPoints.Op()
		o.Machine.InitSwap(key, raw.Swap{Previous: none, Value: none, TTL: 1}, options, deadline)
		run := o.Run(ctx)
		f := *o.Machine.Failure()
		o.Release()
		if run == nil && f.Code == sm.FailLost {
			// This swap may be repeated, so that only the deadline or the context ends the call.
			f.Code = sm.FailDeadline
			if left := deadline.Sub(c.driver.Now()); left > 0 {
				if run = c.driver.Sleep(ctx, min(left, probePause)); run == nil && left > probePause {
					continue
				}
			}
		}
		if run != nil || f.Failed() {
			return failed(ctx, op, NotApplied, run, &f)
		}
		c.ttlEnabled.Store(true)
		return nil
	}
}

// probePause is the backoff after a swap of keepsLives that got no answer.
const probePause = 10 * time.Millisecond
