package app

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/ports"
)

// CacheReads makes a snapshot read each key from the stores only once: Get and BatchGet cache the values that they
// read, and the absence of keys. The cache stays in memory as long as the snapshot does. Scans neither use nor fill it.
// By default every call reads from the stores. The option cannot be combined with [ReadCommittedChecked] or
// [ports.MaxTimestamp], whose reads return the newest value.
func CacheReads() SnapshotOption { return cacheReads{} }

type cacheReads struct{}

func (cacheReads) applySnapshot(s *readSettings) { s.cached = true }

// readCache holds the versions that a snapshot has read. A key that does not exist has a version with a nil value. Safe
// for concurrent use.
type readCache struct {
	mu       sync.Mutex
	versions map[string]Version
	// limit, if positive, is the size of keys and values from which the cache takes no further version.
	limit, size int
}

func (s *Snapshot) newCache() *readCache {
	if s.options.cached {
		return &readCache{}
	}
	return nil
}

// lookup returns the cached versions of keys, and the keys that missed the cache. With withTS, a value that was cached
// without its commit_ts is a miss.
func (c *readCache) lookup(keys [][]byte, withTS bool) (hits []Version, misses [][]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range keys {
		if v, found := c.versions[string(k)]; found && v.satisfies(withTS) {
			hits = append(hits, v)
		} else {
			misses = append(misses, k)
		}
	}
	return hits, misses
}

// hasValue reports whether the key is known to exist.
func (c *readCache) hasValue(key []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.versions[string(key)].Value != nil
}

// satisfies reports whether a cached version can serve a read, which needs commit_ts if withTS is set.
func (v *Version) satisfies(withTS bool) bool { return !withTS || v.Value == nil || v.TS != 0 }

// put caches the result of reading sorted keys, and returns one version per key. If two reads of a key race, both
// return the version that was cached first.
func (c *readCache) put(keys [][]byte, found []Version, withTS bool) []Version {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.versions == nil {
		c.versions = map[string]Version{}
	}
	versions := make([]Version, len(keys))
	for i, k := range keys {
		v := Version{Key: k}
		if len(found) > 0 && bytes.Equal(found[0].Key, k) {
			v, found = found[0], found[1:]
		}
		if cached, ok := c.versions[string(k)]; ok && cached.satisfies(withTS) {
			v = cached
		} else if c.limit == 0 || c.size < c.limit {
			c.versions[string(k)] = v
			c.size += len(k) + len(v.Value)
		}
		versions[i] = v
	}
	return versions
}

// cachedVersions implements getVersions for a snapshot with [CacheReads].
func (s *Snapshot) cachedVersions(ctx context.Context, op string, sorted [][]byte, withTS bool) ([]Version, error) {
	return s.cache.read(sorted, withTS, func(misses [][]byte) ([]Version, error) {
		return s.fetchVersions(ctx, op, misses, withTS, s.client.deadline(ctx))
	})
}

// read returns copies of the versions of those sorted keys that exist. It calls fetch for the keys that are not cached.
func (c *readCache) read(sorted [][]byte, withTS bool, fetch func([][]byte) ([]Version, error)) ([]Version, error) {
	versions, misses := c.lookup(sorted, withTS)
	if len(misses) > 0 {
		read, err := fetch(misses)
		if err != nil {
			return nil, err
		}
		versions = append(versions, c.put(misses, read, withTS)...)
		slices.SortFunc(versions, func(a, b Version) int { return bytes.Compare(a.Key, b.Key) })
	}
	versions = slices.DeleteFunc(versions, func(v Version) bool { return v.Value == nil })
	for i := range versions { // the caller owns the result
		versions[i].Key, versions[i].Value = bytes.Clone(versions[i].Key), bytes.Clone(versions[i].Value)
	}
	return versions, nil
}

// cacheConflict returns the name of the setting that is incompatible with [CacheReads], or "" if there is no conflict.
func (s *Snapshot) cacheConflict() string {
	switch {
	case !s.options.cached:
		return ""
	case s.options.isolation == ports.IsolationRCCheckTS:
		return "ReadCommittedChecked"
	case s.ts == ports.MaxTimestamp:
		return "ports.MaxTimestamp"
	}
	return ""
}
