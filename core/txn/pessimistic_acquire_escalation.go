package txn

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// escalation keeps an Acquire from starving. If a key is written more often than a timestamp can travel from PD to the
// store, every new for_update_ts is stale when it arrives. A forced request cannot conflict, but it locks only one key,
// and costs the transaction another timestamp. Requests are therefore forced only after a retry with a new
// for_update_ts has conflicted too, or once a shared lock has blocked the call.
type escalation struct {
	// moves counts the timestamps that were fetched because of write conflicts, up to movesBeforeForce.
	moves uint8
	// woken is set, with MayForce only, once a request was woken without a newer version.
	woken bool
	// singles is the number of keys that are still to be requested one at a time, because their batches have conflicted.
	singles int
	// last is the write conflict that caused the last retry, or nil if a lock caused it. It is used only to describe a
	// timeout; see [Acquire.Retried].
	last *ports.KeyError `fp:"-"`
}

// Requests are forced once write conflicts have made the call fetch movesBeforeForce new timestamps.
const movesBeforeForce = 2

func (e *escalation) init(p *AcquireParams) {
	if p.MayForce && p.Exact {
		e.moves = movesBeforeForce
	}
}

func (e *escalation) active() bool { return e.moves == movesBeforeForce }

// onMove records that a new for_update_ts is fetched. No request is in flight.
func (e *escalation) onMove(p *AcquireParams) {
	if p.MayForce && !e.active() {
		e.moves++
	}
}

// onWake records that a request was woken from a lock wait. Holders of a shared lock that roll back leave no version,
// and can overtake each retry. A wake-up does not name the lock, so the first retry does not wait for it.
func (e *escalation) onWake(p *AcquireParams) {
	if p.MayForce && !e.woken {
		e.woken = true
		p.Probe = true
	}
}

// requestSingly frees worker i, and requests the keys of its batch one at a time.
func (a *Acquire) requestSingly(i int) {
	b := &a.fan.Worker(i).Batch
	a.escalation.singles += len(b.Keys)
	b.Region = ports.RegionVersion{} // regroup without invalidating the region
	a.fan.Regroup(i)
}

// onConflict records that a batch has met a newer version, and will be retried.
func (e *escalation) onConflict(b *fanout.Batch, conflict *ports.KeyError) {
	e.last = conflict.Clone()
	if e.moves >= movesBeforeForce-1 {
		e.singles += len(b.Keys)
	}
}

func (e *escalation) fingerprint(h *sm.Hash) {
	h.Uint(uint64(e.moves))
	h.Bool(e.woken)
	h.Int(e.singles)
}

// Retried returns the write conflict that caused the last retry, for the error of a call that has run out of time. It
// is nil if there was none, or the call has met a lock since.
func (a *Acquire) Retried() *ports.KeyError { return a.escalation.last }

// isForced reports whether a batch's request has WakeUpModeForceLock.
func (a *Acquire) isForced(b *fanout.Batch) bool {
	return a.params.Force || a.escalation.active() && len(b.Keys) == 1
}

// nextBatch assigns a batch to a worker, and returns the worker or -1. Batches that have conflicted come first, and
// their keys are requested one at a time, in order. If those requests ran concurrently, two calls could lock the same
// keys in different orders and deadlock, which one request for the whole batch would not have caused.
func (a *Acquire) nextBatch(env *sm.Env, now ports.Instant, rules fanout.Rules, out *sm.Effects) int {
	single := a.escalation.singles > 0
	if single {
		rules.Keys, rules.Workers = 1, 1
	}
	i := a.fan.Next(env, now, &rules, out)
	if single && i >= 0 {
		a.escalation.singles--
	}
	return i
}
