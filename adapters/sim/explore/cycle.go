package explore

import (
	"cmp"
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// commentOnCycle returns transcript comments that explain [NoSerialOrder] in a terminal state: a shortest cycle of
// transactions of which each must precede the next. It returns nil if there is no cycle.
func (x *Explorer) commentOnCycle(s *state) []string {
	e := x.resolveAll(s.engine)
next:
	for _, cycle := range [][]int{{0, 1}, {0, 2}, {1, 2}, {0, 1, 2}, {0, 2, 1}} { // all cycles of maxClients clients
		lines := []string{"# cycle:"}
		for i, member := range cycle {
			c, d := s.clients[member].client, s.clients[cycle[(i+1)%len(cycle)]].client
			if c == nil || d == nil || !c.inSerialOrder(e) {
				continue next
			}
			why := e.dependency(c, d)
			if why == "" {
				continue next
			}
			name := memberName(member)
			if c.program.Name != "" {
				name += ", " + c.program.Name
			}
			lines = append(lines, fmt.Sprintf("#   %s (%s) precedes %s: %s", tsName(c.start), name, tsName(d.start), why))
		}
		return lines
	}
	return nil
}

// dependency returns why the transaction of c must precede that of d, or "" if it need not.
func (e *engine) dependency(c, d *client) string {
	first, second := tsName(c.start), tsName(d.start)
	for _, r := range c.history.results {
		if r.isStored() && e.wrote(r.key, d.start) > e.versionRead(c, &r) {
			return fmt.Sprintf("%s read %s, and missed the write of %s", first, readText(r.key, r.value, r.found), second)
		}
	}
	for _, r := range d.history.results {
		if at := e.wrote(r.key, c.start); r.isStored() && at != 0 && at <= e.versionRead(d, &r) {
			return fmt.Sprintf("%s read %s after the write of %s", second, readText(r.key, r.value, r.found), first)
		}
	}
	for _, w := range c.history.writes {
		if at := e.wrote(w.key, c.start); at != 0 && at < e.wrote(w.key, d.start) {
			return fmt.Sprintf("%s wrote %s after %s", second, w.key, first)
		}
	}
	return ""
}

// wrote returns the commit_ts of a transaction's put or deletion of a key, or 0 if there is none.
func (e *engine) wrote(key string, start ports.Timestamp) ports.Timestamp {
	if v := e.visible(key, e.committed(key, start)); v.start == start {
		return v.commit
	}
	return 0
}

// versionRead returns the commit_ts of the newest version that can have given a result of c, or 0 if there is none.
func (e *engine) versionRead(c *client, r *result) ports.Timestamp {
	latest := c.start
	if c.program.Pessimistic {
		latest = cmp.Or(r.at, e.commitOf(c.start), ports.MaxTimestamp)
	}
	v := e.visible(r.key, latest)
	for v.commit != 0 && (v.start == c.start || !r.matches(v.value, v.exists())) {
		v = e.visible(r.key, v.commit-1)
	}
	return v.commit
}
