package watchmodel

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// region is a region with one peer, for the keys in [start, end). An end of 0 is unbounded.
type region struct {
	id         ports.RegionID
	version    uint64
	start, end byte
	store      ports.StoreID
}

func (r region) describe() ports.Region {
	d := ports.Region{
		ID: r.id, Epoch: ports.Epoch{Version: r.version},
		Peers: []ports.Peer{{ID: ports.PeerID(r.id), Store: r.store}},
	}
	if r.start != 0 {
		d.Range.Start = key.AppendMemcomparable(nil, []byte{r.start})
	}
	if r.end != 0 {
		d.Range.End = key.AppendMemcomparable(nil, []byte{r.end})
	}
	return d
}

// write is one transaction's write of one key.
type write struct {
	txn int
	key byte
	// flushes counts the prewrites so far. finished is set once the write is committed or rolled back.
	flushes  uint8
	finished bool
}

func (w write) locked() bool { return w.flushes > 0 && !w.finished }

// txn has the timestamps that a transaction has got so far.
type txn struct{ startTS, commitTS ports.Timestamp }

// event is an event of a feed. It has at most one row. write is the index of the row's write in cluster.writes, and
// flushes is that write's number of prewrites at the time of the row.
type event struct {
	id       ports.FeedID
	kind     ports.FeedEventKind
	row      ports.RowKind
	write    int
	flushes  uint8
	resolved ports.Timestamp
}

// registration is a registration as its store sees it, or a request that begins or ends one.
type registration struct {
	id         ports.FeedID
	version    uint64
	start, end byte
	checkpoint ports.Timestamp
	ends       bool
	// snapshot is set once the scan has taken its snapshot. scan then lists the rows that the scan has yet to send. Its
	// elements are never modified.
	snapshot bool
	scan     []event
	// resolved is the last resolved timestamp that was sent.
	resolved ports.Timestamp
}

func (r *registration) covers(key byte) bool { return r.start <= key && key < r.end }

func (r *registration) initialized() bool { return r.snapshot && len(r.scan) == 0 }

// feed is a stream with the messages in flight in both directions.
type feed struct {
	store                   ports.StoreID
	stream                  sm.Stream
	requests, registrations []registration
	events                  []event
	// unread is set from a message until the watch asks for the next.
	unread bool
}

func (f *feed) canDeliver() bool { return len(f.events) > 0 && !f.unread }

// cluster is the model of the stores and of PD.
type cluster struct {
	config           *Config
	now              ports.Timestamp
	safePoint        ports.Timestamp
	regions          []region
	txns             []txn
	writes           []write
	feeds            []feed
	splits, merges   int
	breaks, gcs      int
	resolves, stalls int
}

func newCluster(config *Config) cluster {
	c := cluster{config: config, now: 1, txns: make([]txn, len(config.Txns))}
	for i, start := range []byte("\x00" + config.Bounds) {
		if i > 0 {
			c.regions[i-1].end = start
		}
		c.regions = append(c.regions, region{id: ports.RegionID(i + 1), version: 1, start: start, store: storeOf(i)})
	}
	for i, t := range config.Txns {
		for _, k := range []byte(t.Keys) {
			c.writes = append(c.writes, write{txn: i, key: k})
		}
	}
	for i, t := range config.Txns {
		for t.Early && c.txns[i].commitTS == 0 && c.canAdvance(i) {
			c.advance(i)
		}
	}
	return c
}

const stores = 2

func storeOf(region int) ports.StoreID { return ports.StoreID(1 + region%stores) }

func (c *cluster) clone() cluster {
	d := *c
	d.txns, d.writes, d.feeds = slices.Clone(c.txns), slices.Clone(c.writes), slices.Clone(c.feeds)
	for i := range d.feeds {
		f := &d.feeds[i]
		f.requests, f.registrations, f.events = slices.Clip(f.requests), slices.Clone(f.registrations), slices.Clip(f.events)
	}
	return d
}

func (c *cluster) timestamp() ports.Timestamp {
	c.now++
	return c.now
}

// canAdvance reports whether a transaction has a next step. A transaction begins only when no other one is writing its
// keys.
func (c *cluster) canAdvance(t int) bool {
	open := false
	for _, w := range c.writes {
		if w.txn != t || w.finished {
			continue
		}
		open = true
		if c.txns[t].startTS == 0 && slices.ContainsFunc(c.writes, func(o write) bool {
			return o.key == w.key && c.txns[o.txn].startTS != 0 && !o.finished
		}) {
			return false
		}
	}
	return open
}

// advance performs a transaction's next step.
func (c *cluster) advance(t int) {
	spec, x, flushes := &c.config.Txns[t], &c.txns[t], uint8(1)
	if spec.Rewrite {
		flushes++
	}
	unwritten := slices.IndexFunc(c.writes, func(w write) bool { return w.txn == t && w.flushes < flushes })
	switch {
	case spec.OnePhase:
		x.startTS = c.timestamp()
		x.commitTS = c.timestamp()
		for i := range c.writes {
			if w := &c.writes[i]; w.txn == t {
				w.flushes, w.finished = 1, true
				c.publish(i, ports.RowCommitted)
			}
		}
	case x.startTS == 0:
		x.startTS = c.timestamp()
	case unwritten >= 0:
		c.writes[unwritten].flushes++
		c.publish(unwritten, ports.RowPrewrite)
	case x.commitTS == 0 && !spec.Rollback && !spec.Vanish:
		x.commitTS = c.timestamp()
	default:
		i, row := slices.IndexFunc(c.writes, func(w write) bool { return w.txn == t && !w.finished }), ports.RowCommit
		c.writes[i].finished = true
		if spec.Rollback {
			row = ports.RowRollback
		}
		if !spec.Vanish {
			c.publish(i, row)
		}
	}
}

// publish sends a live row to the registrations of its key.
func (c *cluster) publish(i int, row ports.RowKind) {
	for n := range c.feeds {
		f := &c.feeds[n]
		for _, r := range f.registrations {
			if r.covers(c.writes[i].key) {
				f.events = append(f.events, event{id: r.id, row: row, write: i, flushes: c.writes[i].flushes})
			}
		}
	}
}

// takeRequest makes a store execute the next request of a feed.
func (c *cluster) takeRequest(f *feed) {
	r := f.requests[0]
	f.requests = f.requests[1:]
	switch {
	case r.ends:
		f.end(func(o *registration) bool { return o.id == r.id })
	case !c.serves(f.store, r.id.Region, r.version):
		f.events = append(f.events, event{id: r.id, kind: ports.FeedRegionError})
	default:
		if !c.config.LateSnapshots {
			c.takeSnapshot(&r)
		}
		f.registrations = append(f.registrations, r)
	}
}

func (c *cluster) serves(store ports.StoreID, id ports.RegionID, version uint64) bool {
	return slices.ContainsFunc(c.regions, func(r region) bool {
		return r.id == id && r.version == version && r.store == store
	})
}

// end ends the matching registrations with a region error.
func (f *feed) end(matches func(*registration) bool) {
	f.registrations = slices.DeleteFunc(f.registrations, func(r registration) bool {
		if matches(&r) {
			f.events = append(f.events, event{id: r.id, kind: ports.FeedRegionError})
		}
		return matches(&r)
	})
}

// takeSnapshot collects the rows of a scan, in key order. It does not find the versions at or below the safe point.
func (c *cluster) takeSnapshot(r *registration) {
	var rows []event
	for i, w := range c.writes {
		switch commitTS := c.txns[w.txn].commitTS; {
		case !r.covers(w.key):
		case w.locked():
			rows = append(rows, event{id: r.id, row: ports.RowPrewrite, write: i, flushes: w.flushes})
		case w.finished && commitTS > max(r.checkpoint, c.safePoint):
			rows = append(rows, event{id: r.id, row: ports.RowCommitted, write: i, flushes: w.flushes})
		}
	}
	slices.SortStableFunc(rows, func(a, b event) int { return int(c.writes[a.write].key) - int(c.writes[b.write].key) })
	r.snapshot, r.scan = true, append(rows, event{id: r.id, row: ports.RowInitialized})
}

// scan performs the next step of a registration's scan.
func (c *cluster) scan(f *feed, r *registration) {
	if !r.snapshot {
		c.takeSnapshot(r)
		return
	}
	f.events, r.scan = append(f.events, r.scan[0]), r.scan[1:]
}

// resolvedOf returns the resolved timestamp that a store would send, or 0 if it would send nothing new.
func (c *cluster) resolvedOf(r *registration) ports.Timestamp {
	resolved := c.now
	for _, w := range c.writes {
		if stale := w.finished && c.config.Txns[w.txn].Vanish; (w.locked() || stale) && r.covers(w.key) {
			resolved = min(resolved, c.txns[w.txn].startTS)
		}
	}
	if resolved == r.resolved || !r.initialized() && !c.config.EarlyResolves {
		return 0
	}
	return resolved
}

// resolve makes the stores send the resolved timestamps that have changed. With all, they also repeat the others.
func (c *cluster) resolve(all bool) {
	for n := range c.feeds {
		f := &c.feeds[n]
		for i := range f.registrations {
			if r := &f.registrations[i]; c.resolvedOf(r) != 0 || all && r.initialized() {
				r.resolved = cmp.Or(c.resolvedOf(r), r.resolved)
				f.events = append(f.events, event{id: r.id, kind: ports.FeedResolved, resolved: r.resolved})
			}
		}
	}
}

// scanLocks answers a search for locks.
func (c *cluster) scanLocks(q *ports.ScanLockRequest) (locks []ports.Lock) {
	for _, w := range c.writes {
		if k, start := []byte{w.key}, c.txns[w.txn].startTS; w.locked() && q.Range.Contains(k) && start <= q.MaxTS {
			locks = append(locks, ports.Lock{Kind: ports.KindPut, Key: k, Primary: k, StartTS: start, TTL: lockTTL})
		}
	}
	return locks
}

// lockTTL keeps each transaction alive.
const lockTTL = 1 << 40

// replace puts new regions in the place of regions[i:j], and ends the registrations of the old ones.
func (c *cluster) replace(i, j int, regions ...region) {
	for _, old := range c.regions[i:j] {
		for n := range c.feeds {
			c.feeds[n].end(func(r *registration) bool { return r.id.Region == old.id })
		}
	}
	c.regions = slices.Concat(c.regions[:i], regions, c.regions[j:])
}

func (c *cluster) split() {
	at := c.config.SplitAt[c.splits]
	c.splits++
	i := slices.IndexFunc(c.regions, func(r region) bool { return r.end == 0 || at < r.end })
	if right := c.regions[i]; right.start != at {
		right.version++
		left := right
		left.id, left.end, right.start = ports.RegionID(100+c.splits), at, at
		c.replace(i, i+1, left, right)
	}
}

// merge merges the first region into the second.
func (c *cluster) merge() {
	c.merges++
	merged := c.regions[1]
	merged.start, merged.version = 0, max(merged.version, c.regions[0].version)+1
	c.replace(0, 2, merged)
}

// value returns the value of a write's nth flush.
func value(w write, flushes uint8) []byte { return []byte{'0' + byte(w.txn), '0' + flushes} }

// message converts an event to the reply that the watch receives. All values are treated as too long to be stored in a
// write record, so a commit row has no value.
func (c *cluster) message(e event) *ports.FeedReply {
	m := ports.FeedEvent{FeedID: e.id, Kind: e.kind, Resolved: e.resolved}
	switch {
	case e.kind == ports.FeedRegionError:
		m.Fault = &ports.RegionFault{Kind: ports.FaultEpochNotMatch}
	case e.row == ports.RowInitialized:
		m.Rows = []ports.FeedRow{{Kind: e.row}}
	case e.kind == ports.FeedRows:
		w := c.writes[e.write]
		row := ports.FeedRow{Kind: e.row, Key: []byte{w.key}, StartTS: c.txns[w.txn].startTS}
		if e.row == ports.RowPrewrite || e.row == ports.RowCommitted {
			row.Value = value(w, e.flushes)
		}
		if e.row == ports.RowCommit || e.row == ports.RowCommitted {
			row.CommitTS = c.txns[w.txn].commitTS
		}
		m.Rows = []ports.FeedRow{row}
	}
	return &ports.FeedReply{Events: []ports.FeedEvent{m}}
}

func (c *cluster) fingerprint(h *sm.Hash) {
	for _, n := range [...]int{int(c.now), int(c.safePoint), c.splits, c.merges, c.breaks, c.gcs, c.resolves, c.stalls} {
		h.Int(n)
	}
	fingerprintRegions(h, c.regions)
	for _, t := range c.txns {
		h.Uint(uint64(t.startTS<<32 | t.commitTS))
	}
	for _, w := range c.writes {
		h.Uint(uint64(w.flushes))
		h.Bool(w.finished)
	}
	h.Int(len(c.feeds))
	for i := range c.feeds {
		f := &c.feeds[i]
		h.Gen(uint32(f.stream))
		fingerprintEvents(h, f.events)
		for _, list := range [...][]registration{f.requests, f.registrations} {
			h.Int(len(list))
			for _, r := range list {
				h.Uint(r.id.Request<<48 | uint64(r.id.Region)<<32 | r.version<<16 | uint64(r.start)<<8 | uint64(r.end))
				h.Uint(uint64(r.checkpoint<<32 | r.resolved))
				h.Bool(r.ends)
				h.Bool(r.snapshot)
				fingerprintEvents(h, r.scan)
			}
		}
	}
}

func fingerprintRegions(h *sm.Hash, regions []region) {
	h.Int(len(regions))
	for _, r := range regions {
		h.Uint(uint64(r.id)<<32 | r.version)
	}
}

func fingerprintEvents(h *sm.Hash, events []event) {
	h.Int(len(events))
	for _, e := range events {
		h.Uint(e.id.Request<<48 | uint64(e.id.Region)<<32 | uint64(e.kind)<<16 | uint64(e.row)<<8 | uint64(e.flushes))
		h.Uint(uint64(e.write)<<32 | uint64(e.resolved))
	}
}
