package lock

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// job resolves the locks of one transaction within one round. Pessimistic locks get separate jobs, because the status
// found through a pessimistic lock must never be applied to prewrite locks of the same transaction
// (pingcap/tidb#21689).
type job struct {
	startTS     ports.Timestamp
	primary     []byte `fp:"shared"`
	pessimistic bool
	// forUpdateTS is set only for pessimistic locks.
	forUpdateTS ports.Timestamp
	txnFile     bool
	// ttl is the largest TTL among the locks, or 0 if TiKV returned none. txnSize is the largest reported transaction
	// size.
	ttl, txnSize uint64
	// keys are the locked keys, sorted and distinct.
	keys [][]byte `fp:"shared"`

	stage  jobStage
	status txnStatus
	// primaryChecked is true if the status came from the primary in this round. CheckTxnStatus has then already handled
	// the primary's own lock.
	primaryChecked bool
	// secondariesChecked is true if the status came from CheckSecondaryLocks. keys then lists all of the transaction's
	// keys, and the primary is still locked.
	secondariesChecked bool
	// byRegion removes all of the transaction's locks in the regions of keys.
	byRegion bool
}

// jobStage is the next step of a job.
type jobStage uint8

const (
	needsCheck jobStage = iota
	needsRemoval
)

// groupLocks groups locks into jobs. It copies the keys and expands shared locks. ok is false if a lock has no start_ts
// or no primary.
func groupLocks(locks []ports.Lock) (jobs []job, ok bool) {
	flat := expandShared(locks)
	slices.SortFunc(flat, compareLocks)
	for i := range flat {
		l := &flat[i]
		if l.StartTS == 0 || len(l.Primary) == 0 {
			return nil, false
		}
		if n := len(jobs); n == 0 || !jobs[n-1].matches(l) {
			jobs = append(jobs, newJob(l))
		}
		jobs[len(jobs)-1].add(l)
	}
	return jobs, true
}

// expandShared returns a new list in which each set of shared locks is replaced by its members.
func expandShared(locks []ports.Lock) []ports.Lock {
	flat := make([]ports.Lock, 0, len(locks))
	for i := range locks {
		l := &locks[i]
		if len(l.Shared) == 0 {
			flat = append(flat, *l)
			continue
		}
		for _, member := range l.Shared {
			if len(member.Key) == 0 {
				member.Key = l.Key
			}
			flat = append(flat, member)
		}
	}
	return flat
}

// compareLocks orders locks by the fields that identify a job, then by key.
func compareLocks(a, b ports.Lock) int {
	if a.StartTS != b.StartTS {
		return cmp.Compare(a.StartTS, b.StartTS)
	}
	if a.Pessimistic() != b.Pessimistic() {
		if a.Pessimistic() {
			return 1
		}
		return -1
	}
	if c := bytes.Compare(a.Primary, b.Primary); c != 0 {
		return c
	}
	if a.Pessimistic() && a.ForUpdateTS != b.ForUpdateTS {
		return cmp.Compare(a.ForUpdateTS, b.ForUpdateTS)
	}
	return bytes.Compare(a.Key, b.Key)
}

func newJob(l *ports.Lock) job {
	j := job{startTS: l.StartTS, primary: bytes.Clone(l.Primary), pessimistic: l.Pessimistic()}
	if j.pessimistic {
		j.forUpdateTS = l.ForUpdateTS
	}
	return j
}

// matches reports whether a lock belongs to the job.
func (j *job) matches(l *ports.Lock) bool {
	return j.startTS == l.StartTS && j.pessimistic == l.Pessimistic() && bytes.Equal(j.primary, l.Primary) &&
		(!j.pessimistic || j.forUpdateTS == l.ForUpdateTS)
}

func (j *job) add(l *ports.Lock) {
	j.ttl, j.txnSize = max(j.ttl, l.TTL), max(j.txnSize, l.TxnSize)
	j.txnFile = j.txnFile || l.IsTxnFile
	if n := len(j.keys); n == 0 || !bytes.Equal(j.keys[n-1], l.Key) {
		j.keys = append(j.keys, bytes.Clone(l.Key))
	}
}

// onlyPrimary reports whether the job's only lock is the primary lock.
func (j *job) onlyPrimary() bool { return len(j.keys) == 1 && bytes.Equal(j.keys[0], j.primary) }

func (j *job) fingerprint(h *sm.Hash) {
	h.TS(j.startTS)
	h.Bytes(j.primary)
	h.Bool(j.pessimistic)
	h.TS(j.forUpdateTS)
	h.Bool(j.txnFile)
	h.Uint(j.ttl)
	h.Uint(j.txnSize)
	h.Keys(j.keys)
	h.Uint(uint64(j.stage))
	j.status.fingerprint(h)
	h.Bool(j.primaryChecked)
	h.Bool(j.secondariesChecked)
	h.Bool(j.byRegion)
}
