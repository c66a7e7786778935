package explore

import (
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/ports"
)

// A scan is checked as a series of point reads: one for each of the configuration's keys that it returns or finds
// absent. [client].part counts these keys.

// keysOf returns all keys that a configuration names, in order.
func keysOf(c *Config) []string {
	keys := slices.Clone(c.Stored)
	for i := range c.Clients {
		for _, op := range c.Clients[i].Ops {
			keys = append(keys, op.Keys...)
		}
	}
	return sortedSet(keys)
}

func isScan(op Op) bool { return op.Kind == Scan || op.Kind == ScanFirst || op.Kind == ScanLast }

// scanRange returns the range of a scan, which is unbounded if the operation has no keys.
func (op *Op) scanRange() ports.KeyRange {
	if len(op.Keys) == 0 {
		return ports.KeyRange{}
	}
	return ports.KeyRange{Start: []byte(op.Keys[0]), End: key.Next([]byte(op.Keys[len(op.Keys)-1]))}
}

func (t *transition) beginScan(op *Op) {
	if t.c.session != nil {
		t.session().NoteScan()
	}
	t.show(result{kind: scanBegan, scan: op, writes: t.c.history.view})
	t.readPage(op, op.scanRange())
}

// readPage starts to read the next region of rest, the part of the scan's range that is left. It reads all pairs of
// that region, even if the program takes only the first.
func (t *transition) readPage(op *Op, rest ports.KeyRange) {
	m := &read.ScanPage{}
	m.Init(rest, t.c.readTS(), len(t.x.keys)+1, op.Kind == ScanLast, false, read.Options{Bypass: t.c.bypass}, deadline)
	t.start(m)
}

// finishPage passes a page to the program, merged with the program's writes and its locked versions.
func (t *transition) finishPage(m *read.ScanPage) {
	c := t.c
	t.checkFailure("a scan", m.Failure())
	if m.Failure().Failed() {
		t.complete(true)
		return
	}
	op := &c.program.Ops[c.op]
	keys := slices.DeleteFunc(slices.Clone(t.x.keys), func(k string) bool { return !op.scanRange().Contains([]byte(k)) })
	if op.Kind == ScanLast {
		slices.Reverse(keys)
	}
	rest, more := m.Next()
	for i := c.part; i < len(keys) && !(more && rest.Contains([]byte(keys[i]))); i++ {
		o, own := t.scanned(keys[i], m.Pairs())
		if !o.found {
			continue
		}
		t.passOver(keys[c.part:i])
		t.recordScanned(o, own)
		c.part = i + 1
		if op.Kind != Scan {
			t.complete(false)
			return
		}
	}
	if more {
		t.readPage(op, rest)
		return
	}
	t.passOver(keys[c.part:])
	t.show(result{kind: scanEnded})
	t.complete(false)
}

// scanned returns a scan's result for key k: its entry in the write buffer, or else its locked version, or else its
// pair in page. own is set if the result comes from the write buffer.
func (t *transition) scanned(k string, page []ports.KV) (_ observation, own bool) {
	c := t.c
	value, state := c.history.buffer().Get([]byte(k))
	if own = state != buffer.Absent && !c.history.sealed; !own {
		if state = buffer.Absent; c.session != nil {
			value, state = c.session.Version([]byte(k))
		}
	}
	if state == buffer.Absent {
		return observe(k, page), false
	}
	return observation{key: k, value: string(value), found: state == buffer.Present}, own
}

// passOver records that a scan has not returned the keys.
func (t *transition) passOver(keys []string) {
	for _, k := range keys {
		t.recordScanned(t.scanned(k, nil))
	}
}

func (t *transition) recordScanned(o observation, own bool) {
	if !own {
		t.c.history.readLocked(o, t.c.readTS())
	}
	t.show(result{kind: scanMet, observation: o, own: own})
}
