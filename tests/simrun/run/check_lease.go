package run

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// leaseHistory holds what the candidates for a lease have done, and checks it against the versions in the stores.
type leaseHistory struct {
	ttl time.Duration
	// tenures lists the leases that the candidates have acquired.
	tenures []*lease.Lease
	writes  []*fencedWrite
	// clock lists samples of PD's time, oldest first.
	clock []clockSample
	// records lists the versions of the lease's key, oldest first. checkRecords sets it.
	records  []leaseRecord
	findings *verdict.Findings
}

// fencedWrite is one call of [lease.Lease.Update].
type fencedWrite struct {
	token ports.Timestamp
	keys  []string
	// bound is the caller's own bound on the commit timestamp, or 0.
	bound ports.Timestamp
	err   error
}

type clockSample struct {
	local time.Time
	pd    ports.Timestamp
}

// leaseRecord is a version of a lease's key. A deletion has only its commit timestamp.
type leaseRecord struct{ commit, token, expires ports.Timestamp }

func (h *leaseHistory) failf(p verdict.Promise, format string, args ...any) {
	h.findings.Fail(p, format, args...)
}

// decode parses the stored format, independently of package lease.
func (h *leaseHistory) decode(v sim.Version) leaseRecord {
	r := leaseRecord{commit: v.CommitTS}
	switch fields, ok := bytes.CutPrefix(v.Value, []byte("lease\x01")); {
	case v.Deleted:
	case !ok || len(fields) < 16:
		h.failf(verdict.Documented, "the version at %d is no record: %q", v.CommitTS, v.Value)
	default:
		r.token = ports.Timestamp(binary.BigEndian.Uint64(fields))
		r.expires = ports.Timestamp(binary.BigEndian.Uint64(fields[8:]))
	}
	return r
}

// checkContexts checks that a lease's context has ended once the lease has a successor. An overlap is allowed only if
// PD's clock has gained more than a third of the TTL on the local clock. A lease with a running context was renewed in
// the last two thirds of the TTL. So an overlap is a violation unless the successor's token is at least a whole TTL
// beyond PD's time at the start of that period.
func (h *leaseHistory) checkContexts(w *sim.World) {
	var newest ports.Timestamp
	if versions := w.Versions([]byte(leaseKey)); len(versions) > 0 {
		newest = h.decode(versions[0]).token
	}
	for _, l := range h.tenures {
		newest = max(newest, l.Token()) // the record of an async commit may still be a lock
	}
	for _, l := range h.tenures {
		if l.Token() == newest || l.Context().Err() != nil {
			continue
		}
		if newest.Time().Sub(h.pdTimeBefore(time.Now().Add(-h.ttl/3*2), l.Token()).Time()) < h.ttl {
			h.failf(verdict.HolderCancelled, "the context of token %d has not ended, although token %d has the lease",
				l.Token(), newest)
		}
	}
}

// pdTimeBefore returns the last sample of PD's time that is not later than a local time, but at least floor.
func (h *leaseHistory) pdTimeBefore(local time.Time, floor ports.Timestamp) ports.Timestamp {
	for _, s := range slices.Backward(h.clock) {
		if !s.local.After(local) {
			return max(s.pd, floor)
		}
	}
	return floor
}

// checkRecords checks the versions of the lease's key, which are given newest first: tokens rise, an expired or deleted
// token never returns, and a holder's live record is not replaced.
func (h *leaseHistory) checkRecords(versions []sim.Version, marks *Marks) {
	held := map[ports.Timestamp]bool{}
	for _, l := range h.tenures {
		if held[l.Token()] {
			h.failf(verdict.Tokens, "two leases have the token %d", l.Token())
		}
		held[l.Token()] = true
	}
	var previous leaseRecord
	var highest ports.Timestamp
	for _, v := range slices.Backward(versions) {
		r := h.decode(v)
		expired := r.commit > previous.expires
		switch {
		case v.Deleted:
		case r.token < highest:
			h.failf(verdict.Tokens, "token %d follows token %d at %d", r.token, highest, r.commit)
		case r.token == highest && expired:
			h.failf(verdict.Tokens, "token %d is live again at %d, after it has expired or was deleted", r.token, r.commit)
		case r.token > highest && held[previous.token] && !expired:
			h.failf(verdict.Fencing, "token %d replaces token %d at %d, which is live until %d", r.token, highest, r.commit,
				previous.expires)
		case r.token > highest && held[previous.token]:
			marks[MarkLeaseTakenOver]++
		}
		h.records = append(h.records, r)
		previous, highest = r, max(highest, r.token)
	}
	for _, l := range h.tenures {
		if !slices.ContainsFunc(h.records, func(r leaseRecord) bool { return r.token == l.Token() }) {
			h.failf(verdict.TrueOutcomes, "token %d was acquired, but never stored", l.Token())
		}
	}
}

// recordAt returns the lease's record at a timestamp, or the zero record.
func (h *leaseHistory) recordAt(ts ports.Timestamp) leaseRecord {
	for _, r := range slices.Backward(h.records) {
		if r.commit <= ts {
			return r
		}
	}
	return leaseRecord{}
}

// checkWrites checks that each version of a fenced key was committed while its token was live, and within its caller's
// own bound. It also checks the outcomes that the callers got. Call it after checkRecords.
func (h *leaseHistory) checkWrites(key string, versions []sim.Version, marks *Marks) {
	stored := make([]int, len(h.writes))
	for _, v := range versions {
		i, err := strconv.Atoi(string(v.Value))
		if err != nil || i < 0 || i >= len(h.writes) {
			h.failf(verdict.TrueOutcomes, "%s has the value %q, which no holder has written", key, v.Value)
			continue
		}
		stored[i]++
		marks[MarkFenced]++
		write := h.writes[i]
		if r := h.recordAt(v.CommitTS); r.token != write.token || v.CommitTS > r.expires {
			h.failf(verdict.Fencing, "stale write: token %d has written %s at %d, when the record had token %d until %d",
				write.token, key, v.CommitTS, r.token, r.expires)
		}
		if write.bound != 0 && v.CommitTS > write.bound {
			h.failf(verdict.Fencing, "write %d has committed %s at %d, beyond its own bound %d", i, key, v.CommitTS, write.bound)
		}
	}
	for i, write := range h.writes {
		committed := write.err == nil && slices.Contains(write.keys, key)
		possible := write.err == nil || app.OutcomeOf(write.err) == app.Unknown
		if stored[i] > 1 || stored[i] == 0 && committed || stored[i] == 1 && !possible {
			h.failf(verdict.TrueOutcomes, "write %d has %d versions of %s, and its error is: %v", i, stored[i], key, write.err)
		}
	}
}
