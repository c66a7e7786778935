package proptest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// snapshotFlags select ReadCommitted, ReadCommittedChecked, CacheReads, and reads that also return commit_ts.
var snapshotFlags = []string{"committed", "checked", "cached", "dated"}

// view returns the snapshot that a step reads. Snapshots with CacheReads are kept, so that later steps hit the entries
// that earlier steps cached.
func (p *player) view(of *app.Snapshot, s *step) *app.Snapshot {
	if s.has("cached") {
		if p.cached[of.TS()] == nil {
			p.cached[of.TS()] = of.With(app.CacheReads())
		}
		of = p.cached[of.TS()]
	}
	var opts []app.SnapshotOption
	if s.has("committed") {
		opts = append(opts, app.ReadCommitted())
	}
	if s.has("checked") {
		opts = append(opts, app.ReadCommittedChecked())
	}
	return of.With(opts...)
}

// readVersions makes a read that returns commit timestamps.
func readVersions(ctx context.Context, from *app.Snapshot, r *result, each func(app.KV) error) {
	take := func(v app.Version) app.KV {
		r.pairs, r.commitTSs = append(r.pairs, app.KV{Key: v.Key, Value: v.Value}), append(r.commitTSs, v.TS)
		return r.pairs[len(r.pairs)-1]
	}
	switch s := &r.step; s.verb {
	case "get":
		var v app.Version
		if v, r.err = from.GetVersion(ctx, []byte(s.args[0])); r.err == nil {
			take(v)
		}
	case "batch-get":
		var versions []app.Version
		versions, r.err = from.BatchGetVersions(ctx, bytesOf(s.args))
		for _, v := range versions {
			take(v)
		}
	default:
		for v, err := range from.ScanVersions(ctx, s.scanOptions()...) {
			if r.err = err; err != nil {
				return
			}
			if r.err = each(take(v)); r.err != nil {
				return
			}
		}
	}
}

// checkSnapshotRead checks a read from a snapshot.
func (ck *checker) checkSnapshotRead(r *result) string {
	s := &r.step
	if r.ts == 0 {
		return r.checkError()
	}
	if s.has("cached") && (s.has("checked") || s.who == "newest") {
		if errors.Is(r.err, app.ErrMisuse) {
			return ""
		}
		return r.checkError()
	}
	for i, ts := range r.commitTSs {
		k := string(r.pairs[i].Key)
		if c := ck.history.last(k, ts); c == nil || c.ts != ts || c.writes[k].deleted {
			return fmt.Sprintf("%q was not written at %d", k, ts)
		}
	}
	if s.has("checked") {
		if done, wrong := ck.checkRCCheckTS(r); done {
			return wrong
		}
	}
	wrong := ""
	if s.who == "newest" {
		wrong = ck.checkReadNewest(r)
	} else {
		wrong = ck.checkRead(r, ck.history.at(r.ts))
	}
	if wrong != "" && s.has("committed") && ck.mayMiss(r) {
		return ""
	}
	return wrong
}

// keysInScope returns the keys that a read may have accessed.
func (ck *checker) keysInScope(r *result) []string {
	if r.step.verb != "scan" {
		return r.step.args
	}
	return slices.DeleteFunc(keysOf(ck.player), func(k string) bool { return !r.step.covers(k) })
}

// checkRCCheckTS checks a ReadCommittedChecked read, which must fail if it meets a newer version. done reports that no
// further check is needed.
func (ck *checker) checkRCCheckTS(r *result) (done bool, wrong string) {
	newer := func(k string) bool { return ck.touchedByOthers(0, min(r.ts, r.before), k) } // a lock counts at any timestamp
	if errors.Is(r.err, app.ErrConflict) && slices.ContainsFunc(ck.keysInScope(r), newer) {
		return true, ""
	}
	before := ck.committedBefore(r)
	for _, kv := range r.pairs {
		if c := before.last(string(kv.Key), ports.MaxTimestamp); c.ts > r.ts && !ck.late[c.start] {
			return true, fmt.Sprintf("%q was written at %d, after %d", kv.Key, c.ts, r.ts)
		}
	}
	return false, ""
}

// mayMiss reports whether a read that ignores locks can have missed commits that continued in the background, and
// whether the read returned only valid earlier versions.
func (ck *checker) mayMiss(r *result) bool {
	recent := func(k string) bool { return ck.touchedByOthers(0, r.before, k) }
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) || !slices.ContainsFunc(ck.keysInScope(r), recent) {
		return false
	}
	for _, kv := range r.pairs {
		if !slices.ContainsFunc(ck.history, func(c commit) bool {
			w, written := c.writes[string(kv.Key)]
			if r.step.has("keys-only") {
				w.value = ""
			}
			return written && c.ts <= r.ts && !w.deleted && w.value == string(kv.Value)
		}) {
			return false
		}
	}
	return true
}
