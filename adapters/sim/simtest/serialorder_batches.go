package simtest

import (
	"slices"

	"github.com/tikvx/tikvx/internal/check"
	"github.com/tikvx/tikvx/ports"
)

// The calls of a batch share a start_ts and a commit_ts, but each is a transaction of its own in a serial order.
// Another transaction may even have to come between two of them. So the history is renumbered: each timestamp becomes a
// multiple of 2*maxPlaces. The calls of a batch begin just after its start_ts, and commit in their order just before
// its commit_ts.

// maxPlaces exceeds the number of calls in a batch.
const maxPlaces = 1 << 16

// splitHistory is the input of [check.SerialOrder], in which each call of a batch is a transaction.
type splitHistory struct {
	txns     []check.ObservedTxn
	versions map[string][]check.Version
	// timestamps lists the original timestamps in order. calls maps the new start of each call of a batch to that call.
	timestamps []ports.Timestamp
	calls      map[ports.Timestamp]*endedTxn
}

// endedTxn is a committed transaction, or call of a batch, with the value for [check.ObservedTxn].End.
type endedTxn struct {
	followedTxn
	end ports.Timestamp
}

// splitBatches renumbers the transactions and versions of a keyspace, and replaces the versions that batches have
// committed by those that their calls have written.
func splitBatches(txns []endedTxn, versions map[string][]check.Version) *splitHistory {
	h := &splitHistory{versions: versions, calls: map[ports.Timestamp]*endedTxn{}}
	batches := map[ports.Timestamp]ports.Timestamp{} // the number of calls so far, by start_ts
	for _, t := range txns {
		h.timestamps = append(h.timestamps, t.start, t.end)
		if run := t.reads.Shared(); run != nil && run.Accepted {
			batches[t.start] = 0
		}
	}
	for _, list := range versions {
		for _, v := range list {
			h.timestamps = append(h.timestamps, v.Start, v.Commit)
		}
	}
	slices.Sort(h.timestamps)
	for key, list := range versions {
		list = slices.DeleteFunc(list, func(v check.Version) bool { _, isBatch := batches[v.Start]; return isBatch })
		for i := range list {
			list[i].Start, list[i].Commit = h.renumber(list[i].Start), h.renumber(list[i].Commit)
		}
		versions[key] = list
	}
	for i := range txns {
		t := &txns[i]
		start, end := h.renumber(t.start), h.renumber(t.end)
		if run := t.reads.Shared(); run != nil {
			batches[t.start]++
			start += batches[t.start]
			h.calls[start], end = t, max(start, end)
			if run.Accepted {
				end += ports.Timestamp(run.Place) - maxPlaces
				h.addWrites(t, start, end)
			}
		}
		h.txns = append(h.txns, t.observed(start, end))
	}
	return h
}

func (h *splitHistory) renumber(ts ports.Timestamp) ports.Timestamp {
	i, _ := slices.BinarySearch(h.timestamps, ts)
	return ports.Timestamp(i+1) * 2 * maxPlaces
}

// original returns the start_ts of the transaction, or of the call's batch, that has the given new start.
func (h *splitHistory) original(start ports.Timestamp) ports.Timestamp {
	return h.timestamps[start/(2*maxPlaces)-1]
}

// addWrites adds a call's versions of the keys that are checked.
func (h *splitHistory) addWrites(t *endedTxn, start, commit ports.Timestamp) {
	for at := t.reads.Shared().Writes.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		if list, isChecked := h.versions[string(at.Key())]; isChecked {
			v := check.Version{Start: start, Commit: commit, Deleted: at.Deleted(), Value: at.Value()}
			h.versions[string(at.Key())] = append(list, v)
		}
	}
}
