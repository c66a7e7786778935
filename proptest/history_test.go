package proptest

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// write is a transaction's mutation of one key.
type write struct {
	value string
	// deleted is set if the key is removed. inserted is set if the key must be absent before the transaction.
	deleted, inserted bool
	// marks and serial are set in a model's write buffer only. serial numbers the writes of one transaction from 1.
	marks  app.Marks
	serial int
}

// commit is a transaction that the stores have committed.
type commit struct {
	start, ts ports.Timestamp
	writes    map[string]write
	// torn is set if the keys do not all have the same commit_ts.
	torn bool
}

// history is a multi-version map: all committed transactions, ordered by commit_ts.
type history []commit

// historyOf reads the history of some keys from the stores.
func historyOf(p *player, keys []string) history {
	byStart := map[ports.Timestamp]*commit{}
	for _, k := range keys {
		for _, v := range p.w.Versions(p.setup.storedKey(k)) {
			c := byStart[v.StartTS]
			if c == nil {
				c = &commit{start: v.StartTS, ts: v.CommitTS, writes: map[string]write{}}
				byStart[v.StartTS] = c
			}
			c.writes[k] = write{value: string(v.Value), deleted: v.Deleted}
			c.torn = c.torn || c.ts != v.CommitTS
		}
	}
	var h history
	for _, c := range byStart {
		h = append(h, *c)
	}
	slices.SortFunc(h, func(a, b commit) int {
		return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.start, b.start))
	})
	return h
}

// keysOf returns every key that a script uses as an operand, or that its scan loops can have written.
func keysOf(p *player) []string {
	keys := map[string]bool{}
	for _, r := range p.results {
		for _, a := range r.step.args {
			keys[a] = true
		}
		for _, kv := range r.pairs {
			keys[string(kv.Key)], keys[string(key.Next(kv.Key))] = true, true
		}
	}
	delete(keys, "")
	return slices.Sorted(maps.Keys(keys))
}

// at returns the data visible at ts.
func (h history) at(ts ports.Timestamp) map[string]string {
	data := map[string]string{}
	for _, c := range h {
		if c.ts <= ts {
			apply(data, c.writes)
		}
	}
	return data
}

// last returns the last commit of k at or before ts, or nil if there is none.
func (h history) last(k string, ts ports.Timestamp) *commit {
	for i := len(h) - 1; i >= 0; i-- {
		if h[i].ts <= ts && h[i].has(k) {
			return &h[i]
		}
	}
	return nil
}

// version returns the commit_ts and the value of k's version at ts. The commit_ts is 0 if k has not been written, and
// the value is empty if k is absent.
func (h history) version(k string, ts ports.Timestamp) (ports.Timestamp, string) {
	if c := h.last(k, ts); c != nil {
		return c.ts, c.writes[k].value
	}
	return 0, ""
}

// next returns the commit_ts of the first version of k after ts, or ports.MaxTimestamp if there is none.
func (h history) next(k string, ts ports.Timestamp) ports.Timestamp {
	for _, c := range h {
		if c.ts > ts && c.has(k) {
			return c.ts
		}
	}
	return ports.MaxTimestamp
}

func apply(data map[string]string, writes map[string]write) {
	for k, w := range writes {
		if w.deleted {
			delete(data, k)
		} else {
			data[k] = w.value
		}
	}
}

// byStartTS returns the commit of the transaction with the given start_ts, or nil if there is none.
func (h history) byStartTS(start ports.Timestamp) *commit {
	for i := range h {
		if h[i].start == start {
			return &h[i]
		}
	}
	return nil
}

func (c *commit) has(k string) bool {
	_, written := c.writes[k]
	return written
}
