package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A coprocessor plan can keep a healthy store busy for its whole timeout, and the coprocessor has its own queue and
// memory quota. A slow or rejected plan therefore says nothing about the region's leader, and must not make other calls
// avoid it (tikv: src/coprocessor/endpoint.rs, make_error_response_common). A plan counts against the store only if no
// response arrives even after its execution limit has passed.

// runsPlan reports whether the call sends a coprocessor plan.
func (c *Call) runsPlan() bool { return c.spec.Verb == ports.VerbCoprocessor }

// planReplicaFactor extends the short timeout of a read that another replica can serve, if the read is a plan.
const planReplicaFactor = 5

// onPlanError handles the region errors that are specific to plans. It returns false for all others.
func (c *Call) onPlanError(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) bool {
	switch {
	case f.Kind == ports.FaultServerIsBusy && f.Deadline && c.mode == asLeader && c.hasAlternatives:
		// The leader has exceeded a shortened limit. Try the other replicas before it gets the full timeout.
		c.record(f.Kind, ports.Cause{Text: f.Text})
		c.editState(c.target).triedAsReplica = true
		c.backOff(env, now, backoff.StaleCommand, 0, out)
	case f.Kind == ports.FaultServerIsBusy && f.Deadline && c.mode == asLeader:
		c.record(f.Kind, ports.Cause{Text: f.Text})
		c.backOff(env, now, backoff.StaleCommand, 0, out)
	case f.Kind == ports.FaultBucketVersionNotMatch && f.BucketVersion > BucketVersion(c.region):
		c.record(f.Kind, ports.Cause{Text: f.Text})
		keys := make([][]byte, len(f.BucketKeys))
		for i, k := range f.BucketKeys {
			keys[i] = slices.Clone(k)
		}
		entry := *c.region
		entry.Buckets = &ports.Buckets{Version: f.BucketVersion, Keys: keys}
		c.localEntry = &entry
		c.reportBuckets(&bucketsChanged{version: f.BucketVersion, keys: keys}, out)
		c.route(env, now, out)
	default:
		return false
	}
	return true
}

// Reroute chooses the region and the peer of a Ready call again. A parent that has held the call back for a while calls
// it before it sends, because the caches may have changed, or the deadline may have passed.
func (c *Call) Reroute(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.state == callReady {
		c.route(env, now, out)
	}
}

// BucketVersion returns the version of an entry's buckets, or 0 if it has none.
func BucketVersion(r *sm.Region) uint64 {
	if r.Buckets == nil {
		return 0
	}
	return r.Buckets.Version
}

// SawBuckets tells the region cache the bucket version in a reply, if the cached buckets are older.
func (c *Call) SawBuckets(version uint64, out *sm.Effects) {
	if b := c.region.Buckets; b != nil && b.Version < version {
		c.reportBuckets(&bucketsChanged{version: version}, out)
	}
}

func (c *Call) reportBuckets(changed *bucketsChanged, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactValue, Region: c.region.RegionVersion, Key: c.region.Range.Start, Value: changed,
	}, out)
}
