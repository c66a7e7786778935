package pairs

import (
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// value is the state of a key. The zero value is an absent key.
type value struct {
	found bool
	data  string
}

// read is what a call has returned for a key.
type read struct {
	key string
	value
	// unseen is set if the call has returned only whether the key exists. ts is the returned commit_ts, or 0.
	unseen bool
	ts     ports.Timestamp
}

// is reports whether the call has returned v.
func (r *read) is(v value) bool { return r.found == v.found && (r.unseen || r.data == v.data) }

// readOfGet converts the result of a call that reads one key.
func readOfGet(k string, data []byte, err error) ([]read, error) {
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return nil, err
	}
	return []read{{key: k, value: value{err == nil, string(data)}}}, nil
}

// readsOfBatch converts the result of a call that reads keys, and checks its order.
func (c *caller) readsOfBatch(keys []string, pairs []app.KV) []read {
	var reads []read
	for _, k := range keys {
		r := read{key: k}
		if len(pairs) > 0 && string(pairs[0].Key) == k {
			r.value, pairs = value{true, string(pairs[0].Value)}, pairs[1:]
		}
		reads = append(reads, r)
	}
	if len(pairs) > 0 {
		c.failf(verdict.Documented, "the key %q is out of order, or is not a key of the call", pairs[0].Key)
	}
	return reads
}

// scanned returns those of the keys that the options of a scan select, in the order of the scan.
func (s *step) scanned(keys []string) []string {
	first, last, base := s.keys[0], s.keys[len(s.keys)-1], lastOf(s.options, "Range", "Within", "Prefix")
	bounded := base == "Range" || base == "Within"
	keys = slices.DeleteFunc(slices.Clone(keys), func(k string) bool {
		return bounded && (k < first || k > last) || base == "Prefix" && !strings.HasPrefix(k, first[:1]) ||
			s.has("From") && k < first || s.has("After") && k <= first || s.has("Before") && k >= last
	})
	if s.has("Reverse") {
		slices.Reverse(keys)
	}
	return keys
}

// readsOfScan converts the result of a scan over keys. The keys that the scan has skipped count as absent, unless it is
// a sampling scan.
func (c *caller) readsOfScan(s *step, keys []string, pairs []app.KV) []read {
	reads := c.readsOfBatch(s.scanned(keys), pairs)
	if s.has("Limit") && len(pairs) > s.limit() {
		c.failf(verdict.Documented, "%d pairs exceed the limit", len(pairs))
	}
	for s.has("Limit") && len(pairs) >= s.limit() && len(reads) > 0 && !reads[len(reads)-1].found {
		reads = reads[:len(reads)-1]
	}
	for i := range reads {
		reads[i].unseen = s.has("KeysOnly")
		if reads[i].unseen && reads[i].data != "" {
			c.failf(verdict.Documented, "KeysOnly returns a value")
		}
	}
	if first := slices.IndexFunc(reads, func(r read) bool { return r.found }); s.has("Sample") && first >= 0 {
		reads = append(reads[:first], slices.DeleteFunc(reads[first:], func(r read) bool { return !r.found })...)
	}
	return reads
}

// collect returns the items of a loop, or its error.
func collect[T any](seq iter.Seq2[T, error]) (items []T, _ error) {
	for item, err := range seq {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// drain returns the pairs of an iterator, and closes it.
func drain(it *app.Iterator) (pairs []app.KV, _ error) {
	for it.Next() {
		pairs = append(pairs, app.KV{Key: slices.Clone(it.Key()), Value: slices.Clone(it.Value())})
	}
	err := it.Err()
	_ = it.Close() // its error is that of Err
	return pairs, err
}

func (c *caller) scanOptions(s *step) []app.ScanOption {
	return build[app.ScanOption](c.site(s), s.options)
}

// view is a group of reads that must agree with the stored versions at one timestamp between from and to.
type view struct {
	reader   string
	step     *step
	from, to ports.Timestamp
	reads    []read
}

// newView returns a view that is checked at the end of the run.
func (c *caller) newView(from, to ports.Timestamp, reads ...read) *view {
	v := &view{c.name, c.current, from, to, reads}
	c.views = append(c.views, v)
	return v
}

// latest returns an upper bound on the commit_ts of all commits so far.
func (r *run) latest() ports.Timestamp { return r.world.Allocated() + 1 }

// versionAt returns the value of a key at a timestamp and its commit_ts, according to the versions stored so far.
func (r *run) versionAt(k string, ts ports.Timestamp) (v value, commit ports.Timestamp) {
	for _, version := range r.world.Versions([]byte(r.prefix + k)) {
		if version.CommitTS <= ts && version.CommitTS > commit {
			v, commit = value{!version.Deleted, string(version.Value)}, version.CommitTS
		}
	}
	return v, commit
}

func (r *run) newest(k string) value {
	v, _ := r.versionAt(k, ports.MaxTimestamp)
	return v
}

// timestamps returns from, followed by the commit_ts of each version of the keys in (from, to].
func (r *run) timestamps(from, to ports.Timestamp, keys ...string) []ports.Timestamp {
	list := []ports.Timestamp{from}
	for _, k := range keys {
		for _, version := range r.world.Versions([]byte(r.prefix + k)) {
			if version.CommitTS > from && version.CommitTS <= to {
				list = append(list, version.CommitTS)
			}
		}
	}
	return list
}

// everSince reports whether, at some timestamp from ts on, the key k has existed (if exists is set) or has been absent
// (if it is not).
func (r *run) everSince(ts ports.Timestamp, k string, exists bool) bool {
	return slices.ContainsFunc(r.timestamps(ts, ports.MaxTimestamp, k), func(at ports.Timestamp) bool {
		v, _ := r.versionAt(k, at)
		return v.found == exists
	})
}

// withoutValues marks reads that have returned only whether their keys exist.
func withoutValues(reads []read) []read {
	for i := range reads {
		reads[i].unseen = true
	}
	return reads
}

// span returns the range from the step's first key to its last key, and the shared keys in it.
func (s *step) span() (app.KeyRange, []string) {
	first, last := slices.Index(sharedKeys, s.keys[0]), slices.Index(sharedKeys, s.keys[len(s.keys)-1])
	return app.KeyRange{Start: s.first(), End: append(s.last(), 0)}, sharedKeys[first : last+1]
}
