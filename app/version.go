package app

import (
	"context"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Version is a value with its commit timestamp. StartTS and Deleted are set by [Admin.Versions] only: the start of the
// transaction that wrote it, and whether it has deleted the key.
type Version struct {
	Key, Value []byte
	TS         ports.Timestamp
	StartTS    ports.Timestamp
	Deleted    bool
}

// GetVersion returns the value of a key and when it was committed, [ErrNotFound] when the key is absent. It is
// [ErrUnsupported] when a store is too old to return commit timestamps.
func (s *Snapshot) GetVersion(ctx context.Context, key []byte) (_ Version, err error) {
	const op = "get version"
	defer s.client.observe(&ctx, &err, op, 1, s.options.cost).end(&err)
	if err := s.readyGet(ctx, op, key); err != nil {
		return Version{}, err
	}
	return s.version(ctx, op, key, true)
}

// BatchGetVersions returns the values of many keys and when they were committed, in key order and each key once. Absent
// keys have no version. It fails as a whole or not at all; see [Snapshot.GetVersion].
func (s *Snapshot) BatchGetVersions(ctx context.Context, keys [][]byte) (_ []Version, err error) {
	const op = "batch get versions"
	defer s.client.observe(&ctx, &err, op, len(keys), s.options.cost).end(&err)
	sorted, err := s.readyBatchGet(ctx, op, keys)
	if err != nil {
		return nil, err
	}
	return s.versions(ctx, op, sorted, true)
}

// ScanVersions is [Snapshot.Scan] with commit timestamps. TiKV's scans return none, so that each page costs a second
// request to its region. See [Snapshot.GetVersion].
func (s *Snapshot) ScanVersions(ctx context.Context, opts ...ScanOption) iter.Seq2[Version, error] {
	const op = "scan versions"
	return loop(s.client, ctx, op, s.options.cost, func(ctx context.Context, yield func(Version, error) bool) {
		run := scan{op: op, pages: s}
		if err := s.begin(ctx, &run, opts); err != nil {
			yield(Version{}, err)
			return
		}
		page := versionPage{ctx: ctx, snapshot: s, settings: run.settings, yield: yield}
		run.settings.keysOnly = true
		var nothing buffer.View
		var failure error
		run.run(ctx, &nothing, func(kv KV, err error) bool {
			if failure = err; err != nil {
				return false
			}
			page.keys = append(page.keys, kv.Key)
			return len(page.keys) < run.shortPage || page.flush(op)
		})
		if !page.left && page.flush(op) && failure != nil {
			yield(Version{}, failure)
		}
	})
}

// versionPage collects the keys of a scan until their versions are read.
type versionPage struct {
	ctx      context.Context
	snapshot *Snapshot
	settings scanSettings
	yield    func(Version, error) bool
	keys     [][]byte
	// left: the loop has ended.
	left bool
}

// flush yields the versions of the keys, and reports whether the loop goes on.
func (p *versionPage) flush(op string) bool {
	if p.settings.reverse {
		slices.Reverse(p.keys)
	}
	var versions []Version
	var err error
	if len(p.keys) > 0 {
		versions, err = p.snapshot.readVersions(p.ctx, op, p.keys, true)
	}
	p.keys = nil
	if err != nil {
		p.yield(Version{}, err)
		p.left = true
		return false
	}
	if p.settings.reverse {
		slices.Reverse(versions)
	}
	for _, v := range versions {
		if p.settings.keysOnly {
			v.Value = nil
		}
		if !p.yield(v, nil) {
			p.left = true
			return false
		}
	}
	return true
}

// version reads one key, with its commit timestamp if it is to be dated.
func (s *Snapshot) version(ctx context.Context, op string, key []byte, dated bool) (Version, error) {
	if s.cache != nil {
		versions, err := s.cachedVersions(ctx, op, [][]byte{slices.Clone(key)}, dated)
		if err != nil || len(versions) > 0 {
			return first(versions), err
		}
		return Version{}, ErrNotFound
	}
	deadline := s.client.deadline(ctx)
	if err := s.client.reached(ctx, op, s.ts, deadline); err != nil {
		return Version{}, err
	}
	o := poolsOf(s.client).gets.Op()
	o.Machine.Init(key, s.ts, s.read(dated), deadline)
	run := o.Run(ctx)
	value, found := o.Machine.Value()
	v := Version{Value: value, TS: o.Machine.CommitTS()}
	var err error
	if f := o.Machine.Failure(); run != nil || f.Failed() {
		err = failed(ctx, op, NotApplied, run, f)
	} else if !found {
		err = ErrNotFound
	}
	s.recordGet(key, value, err)
	o.Release()
	if err != nil {
		return Version{}, err
	}
	if dated {
		v.Key = slices.Clone(key)
	}
	return v, nil
}

func first(versions []Version) Version {
	if len(versions) == 0 {
		return Version{}
	}
	return versions[0]
}

// versions reads sorted keys.
func (s *Snapshot) versions(ctx context.Context, op string, sorted [][]byte, dated bool) ([]Version, error) {
	switch {
	case len(sorted) == 0:
		return nil, nil
	case s.cache != nil:
		return s.cachedVersions(ctx, op, sorted, dated)
	}
	return s.readVersions(ctx, op, sorted, dated)
}

func (s *Snapshot) readVersions(ctx context.Context, op string, sorted [][]byte, dated bool) ([]Version, error) {
	var versions []Version
	err := s.readBatch(ctx, op, sorted, dated, func(found []ports.KV, committed []ports.Timestamp) {
		versions = make([]Version, len(found))
		for i := range found {
			versions[i] = Version{Key: found[i].Key, Value: found[i].Value}
			if dated {
				versions[i].TS = committed[i]
			}
		}
	})
	return versions, err
}
