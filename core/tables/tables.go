// Package tables lists the tables (caches and other shared state) that a client's operations share. To add a table,
// write a package with a machine that implements [sm.Table], and add it to [New].
package tables

import (
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/keyspace"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
)

// New returns the tables of a client, all empty.
func New() []sm.Table {
	return []sm.Table{
		new(route.RegionTable),
		new(route.StoreTable),
		new(lock.Cache),
		new(ts.Clock),
		new(gc.SafePoint),
		new(lock.Cleaner),
		new(limit.Groups),
		new(keyspace.Watch),
	}
}
