package ports_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A region error proves that the write was not applied, unless TiKV can return that error after the proposal.
func TestRegionFaultMayBeApplied(t *testing.T) {
	after := map[ports.FaultKind]bool{
		ports.FaultOther: true, ports.FaultRegionNotFound: true, ports.FaultStaleCommand: true,
		ports.FaultUndeterminedResult: true,
	}
	for kind := range ports.FaultKinds {
		f := ports.RegionFault{Kind: ports.FaultKind(kind)}
		require.Equal(t, after[f.Kind], f.MayBeApplied(), "kind %d", kind)
	}
	require.True(t, (&ports.RegionFault{Kind: ports.FaultKind(ports.FaultKinds)}).MayBeApplied(), "an unknown kind")

	for _, c := range []struct {
		kind     ports.FaultKind
		text     string
		deadline bool
		want     bool
	}{
		{ports.FaultRegionNotFound, "region 17 is missing", false, false},
		{ports.FaultRegionNotFound, "region is not found", false, false},
		{ports.FaultRegionNotFound, "region 17 not found", false, true},
		{ports.FaultRegionNotFound, "the store of region 17 is missing", false, true},
		{ports.FaultServerIsBusy, "deadline is exceeded", true, false},
		{ports.FaultOther, "Deadline is exceeded", true, false},
		{ports.FaultOther, "TiKV is Closing", false, true},
		{ports.FaultOther, `"[components/raftstore/src/store/fsm/peer.rs:1]: peer is applying snapshot"`, false, false},
		{ports.FaultOther, "Raft raft: proposal dropped", false, false},
		{ports.FaultOther, "invalid max_ts update: 7, limit: 5", false, false},
		{ports.FaultOther, "async snapshot callback is dropped", false, false},
		{ports.FaultOther, "something else", false, true},
	} {
		f := ports.RegionFault{Kind: c.kind, Text: c.text, Deadline: c.deadline}
		require.Equal(t, c.want, f.MayBeApplied(), "%+v", f)
	}
}

// TiKV returns every known kind of key error before it writes anything.
func TestKeyErrorMayBeApplied(t *testing.T) {
	for kind := ports.KeyErrorNone; kind <= ports.KeySharedLockLost+1; kind++ {
		known := kind > ports.KeyErrorOther && kind <= ports.KeySharedLockLost
		require.Equal(t, !known, (&ports.KeyError{Kind: kind}).MayBeApplied(), "kind %d", kind)
	}
	for text, want := range map[string]bool{
		"Error(Txn(Error(KeyTooLarge)))": false, "Error(Engine(undetermined write result))": true,
	} {
		require.Equal(t, want, (&ports.KeyError{Kind: ports.KeyAbort, Text: text}).MayBeApplied(), text)
	}
}

func TestRawTextMayBeApplied(t *testing.T) {
	for text, want := range map[string]bool{
		"ttl is not enabled, but get put request with ttl": false,
		"max key size exceeded, size: 9000, limit: 8192":   false,
		"Key mode mismatched with the request mode":        false,
		"Deadline is exceeded":                             false,
		"stale command":                                    true,
		"undetermined write result":                        true,
		"storage is closed":                                true,
		"something else":                                   true,
	} {
		require.Equal(t, want, ports.RawTextMayBeApplied(text), text)
	}
}

func TestCauseMayBeApplied(t *testing.T) {
	for kind := ports.CauseNone; kind <= ports.CauseOtherCluster; kind++ {
		want := kind != ports.CauseUnimplemented && kind != ports.CauseOtherCluster
		require.Equal(t, want, (&ports.Cause{Kind: kind}).MayBeApplied(), fmt.Sprint("cause ", kind))
	}
}
