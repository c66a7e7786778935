package lock

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// removedLocks lists the locks that a read has had removed, with the first key of each job. A faulty store may report
// such a lock again, and the read then backs off. The key is needed because a transaction's other locks are no sign of
// a fault.
type removedLocks []removedLock

type removedLock struct {
	startTS ports.Timestamp
	key     []byte `fp:"shared"`
}

const (
	// maxRemovedLocks is the number of entries that a round inherits from earlier rounds.
	maxRemovedLocks = 128
	// stuckLockWait is the [Result].Wait for a lock that the store has kept after its removal.
	stuckLockWait = time.Second
)

// add records the removal of a job's locks.
func (list *removedLocks) add(j *job) { *list = append(*list, removedLock{j.startTS, j.keys[0]}) }

// has reports whether a job's locks were removed before.
func (list removedLocks) has(j *job) bool {
	return slices.ContainsFunc(list, func(l removedLock) bool {
		return l.startTS == j.startTS && bytes.Equal(l.key, j.keys[0])
	})
}

// latest returns the last maxRemovedLocks entries.
func (list removedLocks) latest() removedLocks { return list[max(len(list)-maxRemovedLocks, 0):] }

func (list removedLocks) fingerprint(h *sm.Hash) {
	h.Int(len(list))
	for _, l := range list {
		h.TS(l.startTS)
		h.Bytes(l.key)
	}
}
