package run

import (
	"math/bits"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/sm"
)

// shortLockTTL is the lock TTL below which a lock can expire during an ordinary commit.
const shortLockTTL = 100 * time.Millisecond

// knobs draws the clients' limits. The guarantees must hold for all batch, page and cache sizes, and for all timeouts.
// The first value of each list is the production default. If mustSucceed is set, no limit may make a call fail.
func knobs(w *sim.World, mustSucceed bool) sm.Knobs {
	k := sm.DefaultKnobs()
	k.RequestTimeout = draw(w, k.RequestTimeout, 5*time.Second, time.Second, 200*time.Millisecond)
	k.ScanTimeout = draw(w, k.ScanTimeout, k.RequestTimeout)
	k.PDTimeout = draw(w, k.PDTimeout, 500*time.Millisecond)
	k.RegionTTL = draw(w, k.RegionTTL, time.Second)
	k.RegionTTLJitter = k.RegionTTL / 10
	k.RegionsPerLoad = draw(w, k.RegionsPerLoad, 2)
	k.Workers = draw(w, k.Workers, 4, 1)
	k.CommitBatchBytes = draw(w, k.CommitBatchBytes, 256, 1)
	k.SplitBytes = 30 // applies only to transactions that enable splitting
	k.BatchGetKeys = draw(w, k.BatchGetKeys, 3, 1)
	k.RawBatchKeys = draw(w, k.RawBatchKeys, 3, 1)
	k.ScanPage = draw(w, k.ScanPage, 5, 1)
	k.ResolveLiteKeys = draw(w, k.ResolveLiteKeys, 2)
	k.TxnStatusEntries = draw(w, k.TxnStatusEntries, 4)
	k.LockTTL = draw(w, k.LockTTL, 500*time.Millisecond, 2*time.Millisecond, 700*time.Millisecond+time.Microsecond)
	if k.LockTTL < shortLockTTL {
		k.MaxLockTTL = k.LockTTL // otherwise the size of any transaction would raise its TTL
	}
	if !mustSucceed {
		// A transaction may reach its maximum lifetime, or the age at which it can no longer commit.
		k.MaxTxnLife = draw(w, k.MaxTxnLife, time.Second)
		k.MaxCommitAge = draw(w, k.MaxCommitAge, time.Second)
	}
	return k
}

// onTiKV85 reports whether the stores of a seed behave like TiKV 8.5. The parity of the seed's bits selects half of the
// seeds, independently of the remainders that select workloads, faults and scenarios.
func onTiKV85(seed uint64) bool { return bits.OnesCount64(seed)%2 == 1 }

func draw[T any](w *sim.World, values ...T) T {
	return values[w.Choose(sim.SiteWorkload, len(values))]
}
