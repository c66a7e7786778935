package app

import (
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

// resolvedTime is the age from which on a timestamp is resolved for all leaders, whatever stores have said. Each leader
// raises max_ts to a new timestamp every resolved-ts.advance-ts-interval, by default 20 s (tikv:
// components/resolved_ts/src/advance.rs).
const resolvedTime = 30 * time.Second

// resolved is the newest timestamp of which stores have said that nothing is committed at or below it any more.
type resolved struct {
	// everywhere is that of all stores, near that of those in the client's zone.
	everywhere, near atomic.Uint64
	// stores are those that PD has listed last for [Client.StaleTimestamp].
	stores atomic.Pointer[[]ports.Store]
	// nextWarning is the instant from which on a store that lags is logged again.
	nextWarning atomic.Int64
}

// raise notes what stores have said.
func raise(newest *atomic.Uint64, ts ports.Timestamp) {
	for {
		old := newest.Load()
		if uint64(ts) <= old || newest.CompareAndSwap(old, uint64(ts)) {
			return
		}
	}
}

// read returns the options of a request, whose answer has commit timestamps if it is to be dated.
//
// A stale read must not reach a leader before its timestamp is resolved: the leader would serve it, but would not raise
// max_ts, so that an async commit could still get a timestamp below it (tikv: store/worker/read.rs; src/storage/mod.rs:
// prepare_snap_ctx). Which peer leads is never certain. Replicas are asked for younger timestamps with a question to
// their leader, which does raise max_ts.
func (s *Snapshot) read(dated bool) read.Options {
	o := s.options.read(dated)
	r := o.Attributes.Replicas
	if r == nil || !r.Stale || s.client.resolvedEverywhere(s.ts) {
		return o
	}
	young := *r
	if uint64(s.ts) <= s.client.resolved.near.Load() {
		young.StaleOn = []ports.Label{zoneLabel(s.client.settings.zone)}
	} else {
		young.Stale = false
	}
	o.Attributes.Replicas = &young
	return o
}

// resolvedEverywhere reports whether nothing is committed at or below a timestamp any more.
func (c *Client) resolvedEverywhere(ts ports.Timestamp) bool {
	if uint64(ts) <= c.resolved.everywhere.Load() {
		return true
	}
	known := c.driver.Views().Clock
	present := known.TS.Physical() + c.driver.Now().Sub(known.At).Milliseconds()
	return known.TS != 0 && present-ts.Physical() > resolvedTime.Milliseconds()
}
