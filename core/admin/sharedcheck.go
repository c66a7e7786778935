package admin

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// sharedCheck is a child machine that scans one region for shared locks, before an attempt to prepare it for a
// flashback. TiKV rolls back all shared locks of a key in one write, and panics if that write has two records of the
// key (txn/actions/flashback_to_version.rs: rollback_locks; components/resolved_ts/src/cmd.rs: group_row_changes).
//
//	due ──start──▶ scanning ──no shared lock──▶ passed ──the attempt is sent──▶ due
//	                  ├──a shared lock──▶ found
//	                  └──an error──▶ failed
type sharedCheck struct {
	state checkState
	call  route.Call
	// rest holds the keys that have not been scanned.
	rest       ports.KeyRange `fp:"shared"`
	deadline   ports.Instant
	attributes ports.Attributes
	request    ports.ScanLockRequest `fp:"-"`
	failure    sm.Failure
}

type checkState uint8

const (
	checkDue checkState = iota
	checkScanning
	checkPassed
	checkFound
	checkFailed
)

// hopCheck is the address component that routes events to a worker's sharedCheck.
const hopCheck = 1

// checkPage is the number of locks in a page: 34,000 a second for each worker at a round trip of 30 ms.
const checkPage = 1024

// start begins to scan keys, which lie in one region.
func (c *sharedCheck) start(
	env *sm.Env, now ports.Instant, keys ports.KeyRange, deadline ports.Instant, a ports.Attributes, out *sm.Effects,
) {
	c.state, c.rest, c.deadline, c.attributes = checkScanning, keys, deadline, a
	env.Enter(hopCheck)
	c.scanPage(env, now, out)
	env.Leave()
}

func (c *sharedCheck) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if c.state != checkScanning {
		return
	}
	env.Enter(hopCheck)
	c.call.Step(env, ev, out)
	c.onCallState(env, ev.Now, out)
	env.Leave()
}

func (c *sharedCheck) scanPage(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.call.Start(env, now, route.Spec{
		Verb: ports.VerbScanLock, By: route.ByKey, Key: c.rest.Start, Deadline: c.deadline, Attributes: c.attributes,
	}, out)
	c.onCallState(env, now, out)
}

func (c *sharedCheck) onCallState(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.call.State() == route.Ready {
		// If the region has split, the rest is not scanned: the store rejects the attempt, whose region epoch is stale.
		keys := fanout.Clip(env, c.rest, c.call.Region().Range)
		c.request = ports.ScanLockRequest{Range: keys, MaxTS: ports.MaxTimestamp, Limit: checkPage}
		c.call.Send(env, now, &c.request, out)
	}
	if c.call.State() != route.Finished {
		return
	}
	r := c.call.Result()
	switch reply, ok := r.Reply.(*ports.ScanLockReply); {
	case r.Kind != route.Replied && r.Failure.Fault == ports.FaultFlashbackInProgress:
		c.state = checkPassed // the region is closed already, so it shows no locks and accepts none
	case r.Kind != route.Replied:
		c.fail(r.Failure)
	case !ok:
		c.fail(sm.Failure{Code: sm.FailProtocol, Text: "the reply does not belong to the request"})
	case reply.Err == nil:
		c.onPage(env, now, reply.Locks, out)
	case reply.Err.Kind == ports.KeyLocked:
		// A prewrite is in flight, and its lock exists only in the store's memory so far (src/storage/mod.rs: scan_lock).
		c.call.Pause(env, now, backoff.TxnLock, 0, out)
		c.onCallState(env, now, out)
	default:
		c.fail(sm.Failure{Code: sm.FailRejected, KeyError: reply.Err.Clone()})
	}
}

func (c *sharedCheck) onPage(env *sm.Env, now ports.Instant, locks []ports.Lock, out *sm.Effects) {
	if slices.ContainsFunc(locks, func(l ports.Lock) bool { return len(l.Shared) > 0 }) {
		c.state = checkFound
		return
	}
	if len(locks) >= checkPage {
		c.rest.Start = key.Next(locks[len(locks)-1].Key)
	}
	if len(locks) < checkPage || c.rest.Empty() {
		c.state = checkPassed
		return
	}
	c.scanPage(env, now, out)
}

func (c *sharedCheck) fail(f sm.Failure) { c.state, c.failure = checkFailed, f }

func (c *sharedCheck) cloneInto(dst *sharedCheck) {
	call := dst.call
	c.call.CloneInto(&call)
	*dst = *c
	dst.call = call
}

func (c *sharedCheck) fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state))
	c.call.Fingerprint(h)
	h.Range(c.rest)
	h.Instant(c.deadline)
	h.Attributes(&c.attributes)
	c.failure.Fingerprint(h)
}
