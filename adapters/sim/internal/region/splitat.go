package region

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// SplitAt splits a region at several keys in one step. All resulting regions have the same version, and the last keeps
// the old ID (raftstore: store/util.rs: validate_split_region; store/fsm/apply.rs: exec_batch_split). The split fails
// if PD is unavailable, because PD allocates the new region IDs.
func (g *Groups) SplitAt(q *ports.SplitRegionRequest, r *Region, plain bool, reply *ports.SplitRegionReply) {
	fail := func(text string) { reply.Fault = &ports.RegionFault{Kind: ports.FaultOther, Text: text} }
	keys := splitKeys(q, r, plain)
	switch {
	case len(q.Keys) == 0:
		fail("no split key is specified")
	case !g.PD.Serves():
		fail("failed to split")
	case len(keys) == 0:
		fail("no valid key found for split.")
	default:
		version := r.Epoch.Version + uint64(len(keys))
		first := g.At(r.Range.Start)
		for _, key := range keys {
			if !g.OnRequest(func() bool { return g.Split(key) }) {
				fail("failed to split")
				return
			}
		}
		for _, part := range g.Ordered[first : first+len(keys)+1] {
			part.Epoch.Version = version
			reply.Regions = append(reply.Regions, Described(part.Region))
		}
	}
}

// splitKeys returns a request's split keys, sorted and encoded as region bounds. It drops duplicates and keys that are
// not strictly inside the region (raftstore: coprocessor/split_observer.rs: on_split).
func splitKeys(q *ports.SplitRegionRequest, r *Region, plain bool) [][]byte {
	keys := make([][]byte, 0, len(q.Keys))
	for _, key := range q.Keys {
		if !plain {
			key = mvcc.AppendEncoded(nil, key)
		}
		keys = append(keys, withoutTimestamp(key))
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.DeleteFunc(slices.CompactFunc(keys, bytes.Equal), func(key []byte) bool {
		return bytes.Equal(key, r.Range.Start) || !r.Range.Contains(key)
	})
}

// withoutTimestamp strips the bytes that follow an encoded key, because they may be a timestamp. This also affects raw
// keys that look encoded (strip_timestamp_if_exists).
func withoutTimestamp(key []byte) []byte {
	const group = 8
	for at := 0; len(key) >= at+group+1; at += group + 1 {
		padding := 0xFF - int(key[at+group])
		if padding == 0 {
			continue
		}
		if padding > group || !bytes.Equal(key[at+group-padding:at+group], make([]byte, padding)) {
			break
		}
		return key[:at+group+1]
	}
	return key
}
