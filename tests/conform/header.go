package conform

import "github.com/tikvx/tikvx/ports"

var isolations = map[string]ports.Isolation{"rc": ports.IsolationRC, "rc-check-ts": ports.IsolationRCCheckTS}

// sendOptions controls how a request is sent. The header's region is filled in later from the request's first key.
type sendOptions struct {
	header ports.Header
	// once makes a region error the command's response instead of a reason to retry.
	once bool
	// mistake, if not empty, names an entry of mistakes that is applied to the header.
	mistake string
}

// sendOptions parses the arguments that all commands share. A command with wrong=… or "once" is not retried after a
// region error.
func (a *args) sendOptions() sendOptions {
	s := sendOptions{
		header: ports.Header{
			ResolvedLocks: a.timestamps("resolved"), CommittedLocks: a.timestamps("committed"), IsRetry: a.has("retry"),
			Isolation: isolations[a.text("level")], StaleRead: a.has("stale"),
		},
		once: a.has("once") || a.has("wrong"), mistake: a.text("wrong"),
	}
	if _, ok := mistakes[s.mistake]; !ok {
		a.fail("no mistake is called %q", s.mistake)
	}
	return s
}

// mistakes holds the ways in which wrong=… corrupts the region, peer or store in a request header.
var mistakes = map[string]func(h *ports.Header){
	"":       func(*ports.Header) {},
	"region": func(h *ports.Header) { h.Region.ID += 1_000_000 },
	"old":    func(h *ports.Header) { h.Region.Epoch.Version-- },
	"new":    func(h *ports.Header) { h.Region.Epoch.Version++ },
	// TiKV does not check conf_ver for reads and writes.
	"peers": func(h *ports.Header) { h.Region.Epoch.ConfVer++ },
	"peer":  func(h *ports.Header) { h.Peer.ID += 1_000_000 },
	"store": func(h *ports.Header) { h.Peer.Store += 1_000_000 },
}

// regionError returns the name that scripts use for a region error.
func regionError(f *ports.RegionFault) string {
	name, ok := map[ports.FaultKind]string{
		ports.FaultNotLeader: "not leader", ports.FaultRegionNotFound: "region not found",
		ports.FaultKeyNotInRegion: "key not in region", ports.FaultEpochNotMatch: "epoch not match",
		ports.FaultStoreNotMatch: "store not match", ports.FaultMismatchPeerID: "mismatch peer id",
		ports.FaultDataIsNotReady: "data is not ready", ports.FaultFlashbackInProgress: "flashback in progress",
		ports.FaultFlashbackNotPrepared: "flashback not prepared", ports.FaultOther: "other",
	}[f.Kind]
	if !ok {
		return "of another kind"
	}
	return name
}
