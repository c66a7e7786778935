package run

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/check"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// archive shows the data of a world to checkers, with what the stores have dropped as garbage.
type archive struct {
	world *sim.World
	// kept are the records of keys up to the last GC safe point, as far as garbage may be among them.
	kept map[string][]mvcc.Write
}

var (
	_ check.Columns = (*archive)(nil)
	_ check.Store   = (*archive)(nil)
)

// keep copies the records up to a safe point. Stores drop nothing of them before some time has passed.
func (a *archive) keep(safePoint ports.Timestamp) {
	a.world.Engine().Walk(func(key []byte, _ *mvcc.Lock, writes []mvcc.Write) bool {
		if len(writes) == 1 && writes[0].Kind == ports.KindPut && a.kept[string(key)] == nil {
			return true // the newest version stays
		}
		all := a.Writes(key)
		n := len(all)
		for n > 0 && all[n-1].CommitTS > safePoint {
			n--
		}
		if n > 0 {
			a.kept[string(key)] = slices.Clone(all[:n])
		}
		return true
	})
}

// Lock implements [check.Columns].
func (a *archive) Lock(key []byte) *mvcc.Lock { return a.world.Lock(key) }

// Writes implements [check.Columns].
func (a *archive) Writes(key []byte) []mvcc.Write {
	live := a.world.Engine().Writes(key)
	if len(a.kept) == 0 {
		return live
	}
	kept := a.kept[string(key)]
	if kept == nil {
		return live
	}
	last := kept[len(kept)-1].CommitTS
	newer := slices.IndexFunc(live, func(w mvcc.Write) bool { return w.CommitTS > last })
	if newer < 0 {
		return kept
	}
	return slices.Concat(kept, live[newer:])
}

// Versions implements [check.Store].
func (a *archive) Versions(key string) []check.Version { return load.VersionsOf(a.Writes([]byte(key))) }

// Ambiguous implements [check.Store].
func (a *archive) Ambiguous(start ports.Timestamp) bool { return a.world.Ambiguous(start) }

// The life of versions in runs in which garbage is collected under the workload: shorter than some calls.
const (
	collectedLife  = 800 * time.Millisecond
	collectedSeeds = 5
)

// collects reports whether garbage is collected while the clients work. No request may arrive a second time then, long
// after its transaction has ended: the record that would refuse it is gone.
func (r *simulation) collects() bool {
	return r.report.Seed%collectedSeeds == 4 && r.weather.patience == 0 && !r.workload.RawKeys()
}
