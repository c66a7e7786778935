package read

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A committer is a transaction that validates its reads while it holds prewrite locks. It stops waiting for a younger
// transaction's lock once maxCommitterWait has passed and it has made maxCommitterChecks status checks. The count of
// checks lengthens the wait on a slow cluster: a younger committer needs about as long as two status checks to abort
// and release its locks.
const (
	maxCommitterWait   = 100 * time.Millisecond
	maxCommitterChecks = 4
)

// committerWait bounds the lock waits of a read with [Options].Committer. The owner of the lock may be waiting for the
// committer's own locks, in a prewrite or in such a read, and no store detects that deadlock.
type committerWait struct {
	// since is when a blocking transaction was first found alive. checks counts the rounds of lock resolution that have
	// found one alive.
	since  ports.Instant
	checks int
	// blockers lists the start_ts and the key of each lock of the current round.
	blockers []blocker `fp:"shared"`
}

type blocker struct {
	startTS ports.Timestamp
	key     []byte
}

// beginRound records the locks that are about to be resolved. It does nothing for an ordinary read.
func (w *committerWait) beginRound(o *Options, locks []ports.Lock) {
	if o.Committer == 0 {
		return
	}
	w.blockers = make([]blocker, len(locks))
	for i := range locks {
		w.blockers[i] = blocker{locks[i].StartTS, bytes.Clone(locks[i].Key)}
	}
}

// endRound returns the failure that ends the read after a round of lock resolution, or the zero failure if the read
// goes on. A committer fails at once if an older transaction blocks it. So if several committers block each other, only
// the oldest keeps waiting.
//
// An older transaction whose primary has no lock is not validating, so the committer waits for it as for a younger one.
// If the committer itself has locked that primary, the older transaction is about to roll back, or has done so. The
// status check may not show that rollback, because TiKV deletes a rollback record when it writes the key's next
// rollback record (tikv: src/storage/txn/actions/check_txn_status.rs, collapse_prev_rollback).
func (w *committerWait) endRound(o *Options, now ports.Instant, r *lock.Result) sm.Failure {
	blockers := w.blockers
	w.blockers = nil
	if o.Committer == 0 || o.Unlocked || r.Wait == 0 {
		return r.Failure
	}
	w.checks++
	if w.checks == 1 {
		w.since = now
	}
	proceeds := r.By.Holder < o.Committer && !r.NoPrimary
	if !proceeds && (w.checks < maxCommitterChecks || now.Sub(w.since) < maxCommitterWait) {
		return sm.Failure{}
	}
	e := &ports.KeyError{Kind: ports.KeyWriteConflict, StartTS: o.Committer, ConflictTS: r.By.Holder}
	for _, b := range blockers {
		if b.startTS == r.By.Holder {
			e.Key = b.key
			break
		}
	}
	return sm.Failure{
		Code: sm.FailConflict, KeyError: e, Wait: r.By,
		Text: "a key that was read is being changed by another transaction; retry this one",
	}
}

func (w *committerWait) fingerprint(h *sm.Hash) {
	h.Instant(w.since)
	h.Int(w.checks)
	h.Int(len(w.blockers))
	for _, b := range w.blockers {
		h.TS(b.startTS)
		h.Bytes(b.key)
	}
}

// answer unblocks the caller of a finished read. A committer's read is a child machine, and has no caller.
func (o *Options) answer(out *sm.Effects) {
	if o.Committer == 0 {
		out.Answer()
	}
}
