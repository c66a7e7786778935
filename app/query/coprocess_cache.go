package query

import (
	"container/list"
	"sync"

	"github.com/tikvx/tikvx/core/copr"
)

// ResultCache holds results of plans for [CacheResults]. When it is full, it drops the results that were used least
// recently. It is safe for concurrent use. Clients may share a cache only if they are connected to the same cluster.
type ResultCache struct {
	capacity int

	mu   sync.Mutex
	size int
	// recent lists the entries, the most recently used first. Its values are of type *copr.Entry.
	recent list.List
	byKey  map[copr.Key]*list.Element
}

// maxEntryShare is the number of the largest entries that fill a cache.
const maxEntryShare = 4

// NewResultCache returns an empty cache of the given size in bytes, which must be positive. A result that is larger
// than a quarter of the size is not cached.
func NewResultCache(bytes int) *ResultCache {
	return &ResultCache{capacity: bytes, byKey: map[copr.Key]*list.Element{}}
}

// String returns a fixed text, so that printing a cache does not read the state that other goroutines change.
func (*ResultCache) String() string { return "query.ResultCache" }

// GoString is [ResultCache.String] for the verb %#v.
func (c *ResultCache) GoString() string { return c.String() }

// add stores an entry in place of any entry with the same key.
func (c *ResultCache) add(e *copr.Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.byKey[e.Key]; old != nil {
		c.remove(old)
	}
	if e.Size() > c.capacity/maxEntryShare {
		return
	}
	for c.size > c.capacity-e.Size() {
		c.remove(c.recent.Back())
	}
	c.byKey[e.Key] = c.recent.PushFront(e)
	c.size += e.Size()
}

func (c *ResultCache) remove(at *list.Element) {
	e := c.recent.Remove(at).(*copr.Entry)
	delete(c.byKey, e.Key)
	c.size -= e.Size()
}

// cacheView implements [copr.Cache], without adding an exported method to ResultCache.
type cacheView ResultCache

// Find implements [copr.Cache].
func (c *cacheView) Find(k *copr.Key) *copr.Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	at := c.byKey[*k]
	if at == nil {
		return nil
	}
	c.recent.MoveToFront(at)
	return at.Value.(*copr.Entry)
}
