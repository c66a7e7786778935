package lock

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// dependsOn reports whether resolving a lock needs the records of a key in r. The primary key decides a transaction's
// outcome. While the primary key of an async commit is locked, the secondaries that its lock lists decide instead. In
// both cases a missing record means a rollback, so such a lock must be resolved before r is destroyed.
//
// The other locks of an async commit list no secondaries. They may stay, because resolving the primary lock records the
// outcome on the primary key.
func dependsOn(l *ports.Lock, r ports.KeyRange) bool {
	return r.Contains(l.Primary) || slices.ContainsFunc(l.Secondaries, r.Contains)
}

// dependentLocks returns the locks that depend on r. Each holder of a shared lock is selected separately.
func dependentLocks(locks []ports.Lock, r ports.KeyRange) []ports.Lock {
	return slices.DeleteFunc(expandShared(locks), func(l ports.Lock) bool { return !dependsOn(&l, r) })
}
