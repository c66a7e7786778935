package txn

import (
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// This file holds the rules of an [Acquire] that upgrades shared locks (tikv:
// src/storage/txn/actions/acquire_pessimistic_lock.rs). Each batch has these states:
//
//	upgrading ──the only holder──▶ finding the newest record ──▶ locked
//	    └──the only holder, without FindNewest──────────────────────▲
//
// Both requests can be repeated, also by a later call, provided that the upgrade keeps its for_update_ts: a store
// recognizes an upgrade that it has applied only at exactly that timestamp.
//
// An upgrade checks no records, and so misses the commits of the other holders. A shared request on the transaction's
// own exclusive lock finds them. If its for_update_ts is below the lock's, it leaves the lock as it is, and reports the
// newest record above its for_update_ts as a write conflict (handle_existing_exclusive_lock).

// Features returns the features that the stores need for the call, beyond pessimistic locks.
func (p *AcquireParams) Features() ports.Features {
	switch {
	case p.Upgrade, p.Shared && p.First:
		return ports.FeatureSharedLockUpgrades
	case p.Shared:
		return ports.FeatureSharedLocks
	}
	return 0
}

// newestRecordRequest returns the request that finds the newest records of a batch whose locks are upgraded.
func (a *Acquire) newestRecordRequest(b *fanout.Batch, ttl uint64) ports.PessimisticLockRequest {
	p := &a.params
	mutations := make([]ports.Mutation, len(b.Keys))
	for i, key := range b.Keys {
		mutations[i] = ports.Mutation{Kind: ports.KindSharedPessimisticLock, Key: key}
	}
	return ports.PessimisticLockRequest{
		Mutations: mutations, Primary: p.Primary, StartTS: p.StartTS, TTL: ttl, ForUpdateTS: p.StartTS, WaitTimeout: -1,
	}
}

// onUpgraded handles a batch whose locks are exclusive now.
func (a *Acquire) onUpgraded(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	if !a.params.FindNewest {
		a.markLocked(i, a.forUpdateTS)
		return
	}
	a.fan.Worker(i).Data.batch.upgraded = true
	a.resend(env, now, i, out)
}

// onNewestRecord handles the key errors of the response to a [Acquire.newestRecordRequest].
func (a *Acquire) onNewestRecord(i int, errs []ports.KeyError) {
	switch {
	case len(errs) == 0:
		a.markLocked(i, a.params.StartTS)
	case errs[0].Kind == ports.KeyLocked:
		a.failure = lostLock()
	case errs[0].Kind != ports.KeyWriteConflict || errs[0].ConflictCommitTS <= a.params.StartTS:
		a.failure = failureOf(&errs[0])
	case len(a.fan.Worker(i).Batch.Keys) > 1: // the store stops at the first key that has such a record
		a.requestSingly(i)
	default:
		a.markLocked(i, errs[0].ConflictCommitTS)
	}
}

// onUpgradeBlocked handles the locks that have blocked worker i's upgrade. It returns those to resolve, or nil if it
// has handled the batch. The transaction's own lock is left out, since the resolver would remove it as a leftover.
func (a *Acquire) onUpgradeBlocked(
	env *sm.Env, now ports.Instant, i int, met ports.Lock, out *sm.Effects,
) []ports.Lock {
	w := a.fan.Worker(i)
	holders := len(met.Shared)
	met.Shared = slices.DeleteFunc(slices.Clone(met.Shared), func(l ports.Lock) bool {
		return l.StartTS == a.params.StartTS
	})
	switch {
	case len(met.Shared) == holders:
		a.failure = lostLock()
	case len(met.Shared) > 0:
		return []ports.Lock{met}
	case w.Data.batch.noWait:
		// The store has ignored the flag. After a wait, the other holders may instead have left just before its end.
		a.failure = sm.Failure{Code: sm.FailUnsupported, Text: "the store cannot upgrade a shared lock"}
	default:
		w.Data.batch.noWait = true
		a.resend(env, now, i, out)
	}
	return nil
}
