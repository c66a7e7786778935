package proptest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// snapshotFlags are options of a snapshot: read committed, read committed with a check for newer versions, and that
// each key is read once. With the last one, reads also return commit timestamps.
var snapshotFlags = []string{"committed", "checked", "cached", "dated"}

// view returns the snapshot that a step reads. Those that read each key once stay, so that later steps meet what
// earlier ones have read.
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
		r.pairs, r.dates = append(r.pairs, app.KV{Key: v.Key, Value: v.Value}), append(r.dates, v.TS)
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

// snapshot judges a read of a snapshot.
func (j *judge) snapshot(r *result) string {
	s := &r.step
	if r.ts == 0 {
		return r.failed()
	}
	if s.has("cached") && (s.has("checked") || s.who == "newest") {
		if errors.Is(r.err, app.ErrMisuse) {
			return ""
		}
		return r.failed()
	}
	for i, ts := range r.dates {
		k := string(r.pairs[i].Key)
		if c := j.history.last(k, ts); c == nil || c.ts != ts || c.writes[k].deleted {
			return fmt.Sprintf("%q was not written at %d", k, ts)
		}
	}
	if s.has("checked") {
		if done, wrong := j.checked(r); done {
			return wrong
		}
	}
	wrong := ""
	if s.who == "newest" {
		wrong = j.readNewest(r)
	} else {
		wrong = j.read(r, j.history.at(r.ts))
	}
	if wrong != "" && s.has("committed") && j.mayMiss(r) {
		return ""
	}
	return wrong
}

// reaches returns the keys that a read may have looked at.
func (j *judge) reaches(r *result) []string {
	if r.step.verb != "scan" {
		return r.step.args
	}
	return slices.DeleteFunc(keysOf(j.player), func(k string) bool { return !r.step.covers(k) })
}

// checked judges a read that fails if there is something newer, and reports whether that was all there is to judge.
func (j *judge) checked(r *result) (done bool, wrong string) {
	newer := func(k string) bool { return j.touched(0, min(r.ts, r.before), k) } // a lock counts at any timestamp
	if errors.Is(r.err, app.ErrConflict) && slices.ContainsFunc(j.reaches(r), newer) {
		return true, ""
	}
	before := j.before(r)
	for _, kv := range r.pairs {
		if c := before.last(string(kv.Key), ports.MaxTimestamp); c.ts > r.ts && !j.late[c.start] {
			return true, fmt.Sprintf("%q was written at %d, after %d", kv.Key, c.ts, r.ts)
		}
	}
	return false, ""
}

// mayMiss reports whether a read that ignores locks can have missed commits that went on in the background, and has
// returned earlier versions.
func (j *judge) mayMiss(r *result) bool {
	recent := func(k string) bool { return j.touched(0, r.before, k) }
	if r.err != nil && !errors.Is(r.err, app.ErrNotFound) || !slices.ContainsFunc(j.reaches(r), recent) {
		return false
	}
	for _, kv := range r.pairs {
		if !slices.ContainsFunc(j.history, func(c commit) bool {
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
