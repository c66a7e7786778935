package read

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// keyHistory is a key of a model store.
type keyHistory struct {
	key []byte
	// versions are in the order of their commits. A nil value is a deletion.
	versions []ports.Pair
	// lockedFrom is the lowest timestamp that the key's lock blocks, or 0.
	lockedFrom ports.Timestamp
	// isPrimary marks a lock that reads at MaxTimestamp ignore, and inMemory one that fails a whole batch.
	isPrimary, inMemory bool
	// corrupt makes reads fail with an error that does not name the key.
	corrupt bool
}

const lastModelTS = 6

func drawKeyHistory(t *rapid.T, key []byte) *keyHistory {
	h := &keyHistory{key: key}
	for ts := ports.Timestamp(1); ts <= lastModelTS; ts++ {
		switch rapid.IntRange(0, 3).Draw(t, "write") {
		case 1:
			h.versions = append(h.versions, ports.Pair{Key: key, Value: []byte{byte(ts)}, CommitTS: ts})
		case 2:
			h.versions = append(h.versions, ports.Pair{Key: key, CommitTS: ts})
		}
	}
	if rapid.Bool().Draw(t, "locked") {
		h.lockedFrom = ports.Timestamp(rapid.IntRange(1, lastModelTS).Draw(t, "locked from"))
		h.isPrimary, h.inMemory = rapid.Bool().Draw(t, "primary"), rapid.IntRange(0, 4).Draw(t, "memory") == 4
	}
	h.corrupt = rapid.IntRange(0, 15).Draw(t, "corrupt") == 15
	return h
}

// get returns the result of a single read, or nil if the key is absent.
func (h *keyHistory) get(ts ports.Timestamp) (result *ports.Pair) {
	switch {
	case h.corrupt:
		return &ports.Pair{Err: &ports.KeyError{Kind: ports.KeyAbort}}
	case h.lockedFrom != 0 && h.lockedFrom <= ts && (ts != ports.MaxTimestamp || !h.isPrimary):
		return &ports.Pair{Err: &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{Key: h.key}}}
	}
	for _, v := range h.versions {
		if v.CommitTS <= ts {
			result = &v
		}
	}
	if result == nil || result.Value == nil {
		return nil
	}
	return result
}

// batchGetOf returns the reply of a store that has the keys.
func batchGetOf(store []*keyHistory, ts ports.Timestamp, withCommitTS bool) *ports.BatchGetReply {
	reply := &ports.BatchGetReply{}
	for _, h := range store {
		switch p := h.get(ts); {
		case p == nil:
		case p.Err != nil && h.inMemory:
			return &ports.BatchGetReply{Err: p.Err, Pairs: []ports.Pair{*p}}
		default:
			if !withCommitTS {
				p.CommitTS = 0
			}
			reply.Pairs = append(reply.Pairs, *p)
		}
	}
	return reply
}

// Each answer of a batch is that of the single get, and the batch answers each get whose value it proves.
func TestMergedAnswersEqualSingleGets(t *testing.T) {
	keys := [][]byte{[]byte("a"), []byte("b"), []byte("c")}
	timestamps := []ports.Timestamp{1, 2, 3, 4, 5, lastModelTS, ports.MaxTimestamp}
	rapid.Check(t, func(t *rapid.T) {
		var store []*keyHistory
		for _, key := range keys {
			store = append(store, drawKeyHistory(t, key))
		}
		withCommitTS := rapid.Bool().Draw(t, "commit_ts")
		for _, batchTS := range timestamps {
			reply := batchGetOf(store, batchTS, withCommitTS)
			merged := NewMerged(keys, batchTS, reply)
			healthy := reply.Err == nil && !store[0].corrupt && !store[1].corrupt && !store[2].corrupt
			for _, h := range store {
				for _, ts := range timestamps {
					got, ok := merged.Answer(h.key, ts)
					want, newest := h.get(ts), h.get(batchTS)
					proven := withCommitTS && ts < batchTS && batchTS != ports.MaxTimestamp &&
						newest != nil && newest.Err == nil && newest.CommitTS <= ts
					if !ok {
						require.False(t, healthy && (ts == batchTS || proven), "%s at %d of %d", h.key, ts, batchTS)
						continue
					}
					if want != nil && !withCommitTS {
						want.CommitTS = 0
					}
					require.Equal(t, want, got, "%s at %d of %d", h.key, ts, batchTS)
				}
			}
		}
	})
}

func TestMergedAnswersNothingFromOtherReplies(t *testing.T) {
	key := []byte("a")
	busy := ports.ReplyHeader{Fault: &ports.RegionFault{Kind: ports.FaultServerIsBusy}}
	for _, reply := range []ports.Reply{
		nil, &ports.GetReply{}, &ports.BatchGetReply{ReplyHeader: busy}, &ports.RawBatchGetReply{ReplyHeader: busy},
		&ports.RawBatchGetReply{Pairs: []ports.Pair{{Err: &ports.KeyError{Kind: ports.KeyAbort}}}},
		&ports.RawBatchGetReply{Pairs: []ports.Pair{{Key: []byte("other")}}},
	} {
		merged := NewMerged([][]byte{key}, 0, reply)
		_, ok := merged.Answer(key, 0)
		require.False(t, ok, "%+v", reply)
	}
}
