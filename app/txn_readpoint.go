package app

import (
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// ReadPoint returns the access to the client of r, and the timestamp at which r now reads the committed versions of the
// keys. It sends no request. Both results are zero unless r is a transaction or a snapshot, also behind
// [access.FreezeWrites]: an application's reader may change keys and values, or move on to another transaction.
//
// The timestamp is 0 if r may see other versions: if its transaction has written or locked one of the keys or is
// [Pipelined], and if its snapshot has no time or [ReadCommitted]. It is also 0 in a search, which must see every read.
func (access) ReadPoint(r Reader, keys ...[]byte) (Access, ports.Timestamp) {
	switch r := r.(type) {
	case *frozenReader:
		if a, ts := (Access{}).ReadPoint(r.Reader, keys...); !slices.ContainsFunc(keys, r.writes.Has) {
			return a, ts
		}
	case *Snapshot:
		if r != nil && r.isRepeatable() {
			return Access{r}, r.ts
		}
		return Access{r}, 0
	case *Txn:
		if r == nil {
			break
		}
		if r.snapshot.isRepeatable() && r.flusher == nil && !slices.ContainsFunc(keys, r.hasOwnVersion) {
			return Access{&r.snapshot}, withSession(&r.locks, (*pessimistic.Session).ReadTS)
		}
		return Access{&r.snapshot}, 0
	}
	return Access{}, 0
}

// isRepeatable reports whether one read of the snapshot can stand for another.
func (s *Snapshot) isRepeatable() bool {
	return s.client != nil && s.client.settings.pacer == nil && s.options.isolation == ports.IsolationSI &&
		s.ts != ports.MaxTimestamp
}

// hasOwnVersion reports whether a read of the key may return a locked version, or a write of the transaction or of its
// batch.
func (t *Txn) hasOwnVersion(key []byte) bool {
	if run := t.snapshot.sharedRun(); run != nil {
		if _, state := run.earlier.Get(key); state != buffer.Absent {
			return true
		}
	}
	locked := t.lockedVersions()
	_, err := t.Written(key)
	return err != ErrNotFound || locked.Has(key)
}
