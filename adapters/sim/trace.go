package sim

import (
	"cmp"
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/ports"
)

// describeNote returns the trace line of an event other than a store request.
func (w *World) describeNote(n kernel.Note, a, b, c uint64) string {
	switch n {
	case kernel.NoteFault:
		return fmt.Sprintf("!! %s", Fault(a))
	case kernel.NoteSplit:
		return fmt.Sprintf("-- region %d: region %d takes half of it", a, b)
	case kernel.NoteLeader:
		return fmt.Sprintf("-- region %d: peer %d leads in term %d", a, b, c)
	case kernel.NoteCrash:
		return fmt.Sprintf("-- store %d crashes", a)
	case kernel.NoteRestart:
		return fmt.Sprintf("-- store %d restarts on %s", a, w.store(ports.StoreID(a)).Address)
	case kernel.NoteHang:
		return fmt.Sprintf("-- store %d hangs", a)
	case kernel.NoteResume:
		return fmt.Sprintf("-- store %d goes on", a)
	case kernel.NoteHeal:
		return "-- healed"
	case kernel.NoteTimestamp:
		return fmt.Sprintf("%s ← timestamp %s", w.network.ClientName(a), message.FormatTS(ports.Timestamp(c)))
	case kernel.NotePlaced:
		return fmt.Sprintf("%s ← PD: %d regions, %d stores", w.network.ClientName(a), b, c)
	case kernel.NoteRefused:
		return fmt.Sprintf("%s ← PD: %s", w.network.ClientName(a), network.CauseText(ports.CauseKind(b)))
	case kernel.NoteFlashback:
		return fmt.Sprintf("-- region %d is in flashback: %t", a, b == 1)
	case kernel.NoteCompact:
		return fmt.Sprintf("-- region %d: %d records are garbage", a, b)
	case kernel.NoteAdmin:
		return fmt.Sprintf("      PD is administered: request %d, refusal %d, %s", a, b, message.FormatTS(ports.Timestamp(c)))
	case kernel.NoteProbed:
		return fmt.Sprintf("%s ← probe: %s", w.network.ClientName(a), cmp.Or(network.CauseText(ports.CauseKind(b)), "alive"))
	default:
		return w.describeChange(n, a, b)
	}
}

// describeChange returns the trace line of a change to a region, a peer or a store.
func (w *World) describeChange(n kernel.Note, a, b uint64) string {
	switch n {
	case kernel.NoteMerging:
		return fmt.Sprintf("-- region %d merges into region %d", a, b)
	case kernel.NoteMerged:
		return fmt.Sprintf("-- region %d is part of region %d", a, b)
	case kernel.NoteMergedBack:
		return fmt.Sprintf("-- region %d stays alone", a)
	case kernel.NotePeers:
		return fmt.Sprintf("-- region %d has other peers: %s", a, formatPeers(w.regions.ByID[ports.RegionID(a)].Peers))
	case kernel.NoteBuckets:
		return fmt.Sprintf("-- region %d has buckets of version %d.%d", a, b>>32, uint32(b))
	case kernel.NoteBucketsKnown:
		return fmt.Sprintf("-- PD knows the buckets of region %d, version %d.%d", a, b>>32, uint32(b))
	case kernel.NoteDisk:
		return fmt.Sprintf("-- the disk of store %d is %s", a, [...]string{"normal", "almost full", "full"}[b])
	case kernel.NoteSevered:
		return fmt.Sprintf("-- stores %d and %d do not hear each other", a, b)
	case kernel.NoteMended:
		return fmt.Sprintf("-- stores %d and %d hear each other again", a, b)
	case kernel.NoteBehind:
		return fmt.Sprintf("-- region %d: peer %d falls behind", a, b)
	case kernel.NoteOverload:
		return fmt.Sprintf("-- store %d is busy, whatever it is asked", a)
	case kernel.NoteRelief:
		return fmt.Sprintf("-- store %d has time again", a)
	case kernel.NoteReady:
		return fmt.Sprintf("-- region %d: peer %d is up to date", a, b)
	default:
		return ""
	}
}

// Logf writes a line of the trace, for workloads and checkers. It does not change the hash.
func (w *World) Logf(format string, args ...any) { w.kernel.Printf(format, args...) }

// Note adds a value that a workload observed to the hash, so that runs with different observations have different
// hashes.
func (w *World) Note(v uint64) { w.note(kernel.NoteWorkload, v, 0, 0) }

// formatPeers prints the peers of a region: "11@s1 14@s4(learner)".
func formatPeers(peers []ports.Peer) string {
	roles := [...]string{"", "(learner)", "(incoming)", "(demoting)"}
	text := ""
	for i, p := range peers {
		if i > 0 {
			text += " "
		}
		text += fmt.Sprintf("%d@s%d%s", p.ID, p.Store, roles[p.Role])
		if p.Witness {
			text += "(witness)"
		}
	}
	return text
}
