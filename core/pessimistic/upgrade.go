package pessimistic

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// upgrade is the progress of a shared lock towards an exclusive one (rule 16).
//
//	shared ──a request──▶ shared or exclusive ──the response──▶ applied ──the call succeeds──▶ exclusive
//	                                                               ▲────its statement is undone────┘
//
// The session treats the lock as shared until the last step. The prewrite of a shared lock also fits an exclusive one,
// so a call that fails on the way has no effect.
type upgrade struct {
	// ts is the for_update_ts of all requests for the upgrade, or 0 before the first.
	ts ports.Timestamp
	// applied is set once the lock is known to be exclusive. The lock's ts is then that of the key's newest record.
	applied bool
	// checkedTS is a timestamp up to which the call for the shared lock has accepted the key's records.
	checkedTS ports.Timestamp
}

// Upgraded returns the keys whose shared locks the transaction has tried to upgrade, and the keys of
// [Session.NeverShare] that it has got. They are sorted and distinct. The other keys of NeverShare are left out, since
// the commits of other holders may conflict with each exclusive lock, which the next run may not even need.
func (s *Session) Upgraded() [][]byte {
	keys := slices.DeleteFunc(slices.Clone(s.neverShared), func(key []byte) bool { return !s.Granted(key) })
	for _, k := range s.locks.all {
		if k.upgrade.ts != 0 {
			keys = append(keys, k.key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

// NeverShare makes calls for shared locks take exclusive locks on keys, which must be sorted and distinct (rule 17). It
// must precede the first call.
func (s *Session) NeverShare(keys [][]byte) { s.neverShared = keys }

// isSharable reports whether a key may get a shared lock. A former primary may only if its lock was shared, which
// rules out TiKV 8.5. There a rollback of that key leaves shared locks in place, so the commit would not notice it.
func (s *Session) isSharable(key []byte) bool {
	if s.neverShares(key) {
		return false
	}
	k := s.locks.find(key)
	return k == nil || k.shared || k.state == unlocked && (k.history == neverPrimary || k.sharedPrimary)
}

// neverShares reports whether key is one of those of [Session.NeverShare].
func (s *Session) neverShares(key []byte) bool {
	_, found := slices.BinarySearchFunc(s.neverShared, key, bytes.Compare)
	return found
}

// upgradeLocks requests the upgrade of the next group of keys. Upgrades precede the call's other requests, so that a
// store without the feature gets none.
func (s *Session) upgradeLocks() (Action, bool) {
	c, l := &s.call, &s.locks
	p := txn.AcquireParams{
		StartTS: s.config.StartTS, Primary: l.primary, Upgrade: true, NoPush: s.config.Serializable,
		Values: c.options.OnlyIfExists, OnlyIfExists: c.options.OnlyIfExists,
		// The newest record is needed for the check, or to advance the read timestamp past it.
		FindNewest: !c.commit,
	}
	for i := range c.targets {
		w := &c.targets[i]
		k := l.find(w.key)
		if !w.upgrades || k.upgrade.applied || p.Keys != nil && k.upgrade.ts != p.ForUpdateTS {
			continue
		}
		p.Keys, p.ForUpdateTS = append(p.Keys, w.key), k.upgrade.ts
		p.FindNewest = p.FindNewest || w.checksConflict
	}
	if p.Keys == nil {
		s.checkUpgrades()
		return Action{}, false
	}
	c.request = p.Keys
	return Action{Kind: Acquire, Acquire: new(p)}, true
}

func (s *Session) onUpgrade(r *Result) {
	c, l := &s.call, &s.locks
	l.forUpdateTS = max(l.forUpdateTS, r.TS)
	l.finishedTxn = r.Ended
	l.lateRequest = l.lateRequest || r.Cleanup.Orphans
	for _, key := range c.request {
		k := l.find(key)
		k.upgrade.ts = max(k.upgrade.ts, r.TS)
	}
	switch {
	case s.phase == closed: // Close has released the keys only up to an earlier for_update_ts
		l.releasing = c.request
	case r.Failed:
		s.fail(End{Verdict: Failed})
	default:
		s.recordUpgrades(r.Found)
	}
}

// recordUpgrades records the result of a successful upgrade. A key that OnlyIfExists has found absent stays shared.
func (s *Session) recordUpgrades(found []txn.Held) {
	c, l := &s.call, &s.locks
	w := 0
	for i, key := range c.request {
		for !bytes.Equal(c.targets[w].key, key) {
			w++
		}
		if c.options.OnlyIfExists && !found[i].Exists {
			c.targets[w].upgrades = false
			continue
		}
		k := l.find(key)
		k.upgrade.applied = true
		k.ts = found[i].TS
		l.forUpdateTS = max(l.forUpdateTS, k.ts)
	}
}

// checkUpgrades fails the call if an upgraded key has a record that the transaction should have seen, and otherwise
// moves to the next stage.
func (s *Session) checkUpgrades() {
	c := &s.call
	for i := range c.targets {
		w := &c.targets[i]
		if k := s.locks.find(w.key); w.upgrades && k.ts > k.upgrade.checkedTS && s.conflicts(w, k.ts) {
			s.fail(End{Verdict: Conflict, Key: w.key})
			return
		}
	}
	c.stage = acquiring
}

// grantUpgrade hands an upgraded lock to the application.
func (s *Session) grantUpgrade(k *lockedKey) {
	k.shared = false
	if st := &s.statement; st.running {
		st.upgraded = append(st.upgraded, k.key)
	}
}
