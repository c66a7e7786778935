package region

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/internal/choose"
	"github.com/tikvx/tikvx/adapters/sim/internal/kernel"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// PeerChange is one change of a region's peers (raft_cmdpb.ChangePeerRequest).
type PeerChange struct {
	Store ports.StoreID
	Kind  PeerChangeKind
	// Witness makes the added peer a witness, which votes but stores no data.
	Witness bool
}

// PeerChangeKind is the role that a change gives to the peer on a store.
type PeerChangeKind uint8

// The kinds of change. ChangeToVoter promotes a learner, ChangeToLearner demotes a voter, and both add the peer if it
// is missing. ChangeToNothing removes the peer.
const (
	ChangeToVoter PeerChangeKind = iota
	ChangeToLearner
	ChangeToNothing
)

// String implements [fmt.Stringer].
func (k PeerChangeKind) String() string {
	return enum.Name(k, "PeerChangeKind", []string{
		ChangeToVoter: "to voter", ChangeToLearner: "to learner", ChangeToNothing: "to nothing",
	})
}

// ChangePeers applies a configuration change to a region. A single change applies directly, several changes enter joint
// consensus, and an empty list leaves joint consensus. ChangePeers returns false if the changes are invalid or the
// region cannot accept them now.
func (g *Groups) ChangePeers(id ports.RegionID, changes ...PeerChange) bool {
	r := g.ByID[id]
	if r == nil || !g.canChangePeers(r, changes) {
		return false
	}
	peers, conf := g.peersAfter(r, changes), len(changes)
	if conf == 0 {
		peers, conf = leaveJoint(r.Peers)
	}
	if peers == nil || len(g.candidates(r, peers)) == 0 {
		return false
	}
	g.Count(choose.FaultMovePeer)
	before := r.Peers
	r.Peers = peers
	// store/fsm/apply.rs: apply_conf_change, apply_leave_joint
	r.Epoch.ConfVer += uint64(conf)
	g.dropRemovedPeers(r)
	for _, p := range peers {
		if !slices.ContainsFunc(before, func(o ports.Peer) bool { return o.ID == p.ID }) {
			g.initPeer(r, p.ID, lateAbsent)
		}
	}
	g.Note(kernel.NotePeers, uint64(r.ID), r.Epoch.ConfVer, 0)
	g.Report(r)
	return true
}

// canChangePeers reports whether the region's leader can propose the configuration change now (store/peer.rs:
// propose_conf_change).
func (g *Groups) canChangePeers(r *Region, changes []PeerChange) bool {
	leader, hasLeader := g.Serving(r)
	if !hasLeader || r.Merging != nil || r.InFlashback || r.Joint() != (len(changes) == 0) {
		return false
	}
	return len(changes) > 0 || leader.Role != ports.RoleDemotingVoter
}

// peersAfter returns the peers that result from the changes, or nil if the changes are invalid (store/util.rs:
// check_conf_change; store/fsm/apply.rs: apply_conf_change).
func (g *Groups) peersAfter(r *Region, changes []PeerChange) []ports.Peer {
	peers, joint, votes := slices.Clone(r.Peers), len(changes) > 1, false
	for n, c := range changes {
		if !g.Stores.Has(c.Store) || c.Kind == ChangeToVoter && g.Stores.Get(c.Store).TiFlash ||
			slices.ContainsFunc(changes[:n], func(o PeerChange) bool { return o.Store == c.Store }) {
			return nil
		}
		i := slices.IndexFunc(peers, func(p ports.Peer) bool { return p.Store == c.Store })
		if i < 0 {
			if c.Kind == ChangeToNothing {
				return nil
			}
			i = len(peers)
			peers = append(peers, ports.Peer{
				ID: ports.PeerID(g.newID()), Store: c.Store, Role: ports.RoleLearner, Witness: c.Witness,
			})
			if c.Kind == ChangeToLearner {
				continue
			}
		}
		p := &peers[i]
		votes = votes || p.Role == ports.RoleVoter || c.Kind == ChangeToVoter
		role, remove, ok := p.Role, false, false
		if p.ID != r.Leader || joint && c.Kind != ChangeToNothing {
			role, remove, ok = nextRole(p.Role, c.Kind, joint)
		}
		switch {
		case !ok || !remove && p.Witness != c.Witness:
			return nil
		case remove:
			peers = slices.Delete(peers, i, i+1)
		default:
			p.Role = role
		}
	}
	if joint && !votes {
		return nil // joint consensus needs a voter change to be visible in the roles
	}
	return peers
}

// nextRole returns a peer's role after a change, and whether the peer is removed. ok is false if the change is invalid.
func nextRole(role ports.PeerRole, kind PeerChangeKind, joint bool) (next ports.PeerRole, remove, ok bool) {
	switch {
	case kind == ChangeToVoter && role == ports.RoleLearner && joint:
		return ports.RoleIncomingVoter, false, true
	case kind == ChangeToVoter && role == ports.RoleLearner:
		return ports.RoleVoter, false, true
	case kind == ChangeToLearner && role == ports.RoleVoter && joint:
		return ports.RoleDemotingVoter, false, true
	case kind == ChangeToLearner && role == ports.RoleVoter:
		return ports.RoleLearner, false, true
	case kind == ChangeToNothing:
		return role, true, !joint || role != ports.RoleVoter
	}
	return role, false, false
}

// leaveJoint returns the peers after leaving joint consensus, and the number of changed roles.
func leaveJoint(before []ports.Peer) (peers []ports.Peer, changed int) {
	peers = slices.Clone(before)
	for i := range peers {
		switch p := &peers[i]; p.Role {
		case ports.RoleIncomingVoter:
			p.Role = ports.RoleVoter
			changed++
		case ports.RoleDemotingVoter:
			p.Role = ports.RoleLearner
			changed++
		default:
		}
	}
	return peers, changed
}

// Joint reports whether a region is in joint consensus.
func (r *Region) Joint() bool {
	return slices.ContainsFunc(r.Peers, func(p ports.Peer) bool {
		return p.Role == ports.RoleIncomingVoter || p.Role == ports.RoleDemotingVoter
	})
}

// candidates returns the peers that can win an election. A partitioned peer cannot, because its log is behind.
func (g *Groups) candidates(r *Region, peers []ports.Peer) []ports.Peer {
	var electable []ports.Peer
	for _, p := range peers {
		l := r.Lateness(p.ID)
		if p.Role != ports.RoleLearner && !p.Witness && (l == nil || !l.Cut) &&
			g.isActive(r, p) && g.reachesQuorum(r, peers, p) {
			electable = append(electable, p)
		}
	}
	return electable
}
