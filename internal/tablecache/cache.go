// Package tablecache holds the catalogs that a client has read recently, for package app/table. It also has the waits
// of the jobs that such a copy must not outlive: a drop, a load with Replace, and a flashback.
//
// Only timestamps from PD decide whether a copy may be used. The cache has neither a timer nor a goroutine.
package tablecache

import (
	"bytes"
	"sync"

	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/ports"
)

const (
	// maxTables bounds the memory of a client that has a table for each tenant.
	maxTables = 4096
	// renewalAge is the age from which one call reads the keys again, so that the others need not. An earlier renewal
	// would load the catalog's store with the reads of many clients.
	renewalAge = tableformat.CacheAge * 9 / 10
)

// Keys identifies a table's catalog and description. Description is empty for a program that does not read it.
type Keys struct{ Catalog, Description string }

// Values holds the stored values at [Keys]. A value is nil if its key is absent.
type Values struct{ Catalog, Description []byte }

// Cache is the cache of one client. The zero value is empty. It is safe for concurrent use.
type Cache struct {
	mu     sync.Mutex
	byKeys map[Keys]entry
}

// entry holds values that reads at first and at last have seen. Between these, no gap between two such reads is as long
// as [tableformat.CacheAge].
type entry struct {
	Values
	first, last ports.Timestamp
	// isRenewing is set once a call has been sent to read the keys again.
	isRenewing bool
}

// verdict says what a call does about an entry.
type verdict uint8

const (
	// read: the call must read the stored keys.
	read verdict = iota
	// renew: the call reads the stored keys, while others still use the entry.
	renew
	use
)

// decide returns the verdict for a call that reads at ts. The call may use the entry only if a read has seen its values
// at ts, or less than [tableformat.CacheAge] before.
func decide(e entry, ts ports.Timestamp) verdict {
	switch age := ts.Time().Sub(e.last.Time()); {
	case e.Catalog == nil, ts < e.first, age >= tableformat.CacheAge:
		return read
	case age > renewalAge && !e.isRenewing:
		return renew
	}
	return use
}

// updated returns the entry after a read at ts has seen v.
func updated(e entry, ts ports.Timestamp, v Values) entry {
	switch {
	case ts <= e.last:
		return e
	case decide(e, ts) != read && bytes.Equal(e.Catalog, v.Catalog) && bytes.Equal(e.Description, v.Description):
		return entry{Values: e.Values, first: e.first, last: ts}
	}
	return entry{Values: Values{bytes.Clone(v.Catalog), bytes.Clone(v.Description)}, first: ts, last: ts}
}

// Get returns the values that a call at ts may use, and must not modify. If it reports false, the call should read the
// keys and pass them to [Cache.Put].
func (c *Cache) Get(k Keys, ts ports.Timestamp) (_ Values, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.byKeys[k]
	switch decide(e, ts) {
	case use:
		return e.Values, true
	case renew:
		e.isRenewing = true
		c.byKeys[k] = e
	case read:
	}
	return Values{}, false
}

// Put records the committed values that a read at ts has seen. Without a catalog, later calls use no earlier values.
func (c *Cache) Put(k Keys, ts ports.Timestamp, v Values) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, found := c.byKeys[k]
	if !found && (c.byKeys == nil || len(c.byKeys) >= maxTables) {
		c.byKeys = map[Keys]entry{} // each table that is in use costs one more read
	}
	c.byKeys[k] = updated(e, ts, v)
}
