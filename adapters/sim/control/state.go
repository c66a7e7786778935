package control

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"net/http"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// maxLocks is the number of locks that the state lists.
const maxLocks = 200

// clusterState is the true state of the cluster, which PD and clients may not know yet. Keys are in the form of
// [view.Printable]. Timestamps are strings, because JavaScript's numbers cannot hold them.
type clusterState struct {
	PD      pdState       `json:"pd"`
	Stores  []storeState  `json:"stores"`
	Regions []regionState `json:"regions"`
	// Locks has the first maxLocks of LockCount locks.
	Locks     []lockState `json:"locks"`
	LockCount int         `json:"lock_count"`
	// Keys counts the stored transactional keys, including deleted ones, and RawKeys the raw keys.
	Keys        int          `json:"keys"`
	RawKeys     int          `json:"raw_keys"`
	Script      []scriptLine `json:"script"`
	Faults      []faultClass `json:"faults"`
	Rarer       uint32       `json:"rarer"`
	Unsupported []string     `json:"unsupported"`
}

type pdState struct {
	Address string `json:"address"`
	State   string `json:"state"`
}

type storeState struct {
	ID       ports.StoreID `json:"id"`
	Address  string        `json:"address"`
	State    string        `json:"state"`
	Isolated bool          `json:"isolated"`
	DiskFull bool          `json:"disk_full"`
}

type regionState struct {
	ID       ports.RegionID  `json:"id"`
	Start    string          `json:"start"`
	End      string          `json:"end"`
	StartHex string          `json:"start_hex"`
	EndHex   string          `json:"end_hex"`
	Stores   []ports.StoreID `json:"stores"`
	// Leader is the store of the leader, or 0 during an election.
	Leader ports.StoreID `json:"leader"`
}

type lockState struct {
	Key     string          `json:"key"`
	Primary string          `json:"primary"`
	Kind    string          `json:"kind"`
	StartTS ports.Timestamp `json:"start_ts,string"`
	TTL     uint64          `json:"ttl_ms"`
}

type scriptLine struct {
	Line    string `json:"line"`
	Matched int    `json:"matched"`
	Struck  int    `json:"struck"`
}

// faultClass says whether a class is injected at random, and how often it has happened for any reason.
type faultClass struct {
	Name  string `json:"name"`
	On    bool   `json:"on"`
	Count uint64 `json:"count"`
}

func (s *Server) state(*http.Request) (any, error) {
	state := &clusterState{Script: []scriptLine{}, Unsupported: append([]string{}, s.cluster.Unsupported()...)}
	s.cluster.Do(func(w *sim.World) {
		state.PD = pdState{Address: s.cluster.PD(), State: pdStateName(w.PDStatus())}
		for _, store := range w.Stores() {
			status := w.StoreStatus(store.ID)
			state.Stores = append(state.Stores, storeState{
				ID: store.ID, Address: s.cluster.Store(store.ID), State: storeStateName(status),
				Isolated: status.Isolated, DiskFull: status.Disk != sim.DiskNormal,
			})
		}
		state.Regions = regionStates(w)
		state.Locks, state.LockCount = lockStates(w.Locks())
		state.Keys, state.RawKeys, state.Rarer = w.Engine().Len(), w.Engine().RawLen(), s.rarer
		for _, l := range w.ScriptLines() {
			state.Script = append(state.Script, scriptLine{Line: l.Text, Matched: l.Matched, Struck: l.Struck})
		}
		for f, count := range w.Counts() {
			class := sim.Fault(f)
			state.Faults = append(state.Faults, faultClass{Name: class.String(), On: w.Faults().Has(class), Count: count})
		}
	})
	return state, nil
}

func pdStateName(cause ports.CauseKind) string {
	switch cause {
	case ports.CauseNone:
		return "running"
	case ports.CauseTimeout:
		return "frozen"
	default:
		return "restarting"
	}
}

func storeStateName(s sim.StoreStatus) string {
	switch {
	case s.Crashed:
		return "crashed"
	case s.Hung:
		return "hung"
	case s.Overloaded:
		return "overloaded"
	}
	return "running"
}

func regionStates(w *sim.World) (list []regionState) {
	// userKey reverses World.Boundary. A boundary in another encoding stays as it is.
	userKey := func(bound []byte) []byte {
		if decoded, err := key.AppendDecoded(nil, bound); err == nil && bytes.Equal(w.Boundary(decoded), bound) {
			return decoded
		}
		return bound
	}
	for _, r := range w.Regions() {
		start, end := userKey(r.Range.Start), userKey(r.Range.End)
		leader, _ := r.Peer(r.Leader)
		state := regionState{
			ID: r.ID, Start: view.Printable(start), End: view.Printable(end),
			StartHex: hex.EncodeToString(start), EndHex: hex.EncodeToString(end), Leader: leader.Store,
		}
		for _, p := range r.Peers {
			state.Stores = append(state.Stores, p.Store)
		}
		list = append(list, state)
	}
	return list
}

// lockStates lists the first locks, and counts all. Each holder of a shared lock counts.
func lockStates(locks []ports.Lock) (list []lockState, count int) {
	list = []lockState{}
	add := func(key []byte, l *ports.Lock, kind string) {
		if count++; count <= maxLocks {
			list = append(list, lockState{
				Key: view.Printable(key), Primary: view.Printable(l.Primary), Kind: kind, StartTS: l.StartTS, TTL: l.TTL,
			})
		}
	}
	for i := range locks {
		switch l := &locks[i]; {
		case len(l.Shared) > 0:
			for j := range l.Shared {
				add(l.Key, &l.Shared[j], "shared")
			}
		case l.Kind == ports.KindPessimisticLock:
			add(l.Key, l, "pessimistic")
		default:
			add(l.Key, l, "prewrite")
		}
	}
	return list, count
}

// ready responds with PD's address if the cluster can serve every key.
func (s *Server) ready(*http.Request) (any, error) {
	return map[string]any{"ready": true, "address": s.cluster.PD()}, s.do(readiness)
}

// readiness returns nil if PD is serving and every region has a leader on a running store that is not isolated.
func readiness(w *sim.World) error {
	if cause := w.PDStatus(); cause != ports.CauseNone {
		return &failure{http.StatusServiceUnavailable, "PD is " + pdStateName(cause)}
	}
	for _, r := range w.Regions() {
		leader, ok := r.Peer(r.Leader)
		if !ok || storeStateName(w.StoreStatus(leader.Store)) != "running" || w.StoreStatus(leader.Store).Isolated {
			return &failure{http.StatusServiceUnavailable, fmt.Sprintf("region %d has no working leader", r.ID)}
		}
	}
	return nil
}
