package exhaust

import (
	"math/rand/v2"
	"time"
)

// A generator draws programs. They use few keys and values, so that different orders often lead to similar states.
type generator struct{ *rand.Rand }

func pick[T any](g generator, from ...T) T { return from[g.IntN(len(from))] }

func (g generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g generator) program(raw bool, minTasks int) program {
	p := program{raw: raw, split: g.oneIn(2), fast: !raw && g.oneIn(3)}
	for range max(minTasks, pick(g, 2, 2, 3)) {
		p.tasks = append(p.tasks, g.task(raw))
	}
	// An aborted transaction leaves rollback records, which abort older writers of its keys. The interpreter has no such
	// records, and a retry hides them. Of two tasks, the one that caused the abort has no older transaction open.
	p.retry = len(p.tasks) > 2 || g.oneIn(4)
	return p
}

func (g generator) task(raw bool) task {
	t := task{offset: pick[time.Duration](g, 0, 0, 0, 1, 1, 100, 1000, 20_000, 1_000_000) * time.Microsecond}
	n := pick(g, 1, 1, 2, 2, 3)
	switch {
	case raw:
		t.ops = g.ops(n, get, scan, put, put, swap)
	case g.oneIn(4): // a change in two commits, whose intermediate state other tasks can see
		t.ops = []op{updating(g.op(put)), updating(g.op(put))}
	case g.oneIn(3):
		t.ops = append(g.ops(g.IntN(2), get, update), op{verb: snapshot})
		t.ops = append(t.ops, g.ops(n-1, get, update, begin, snapshotGet, snapshotScan, snapshot)...)
		t.ops = append(t.ops, g.op(pick(g, snapshotGet, snapshotScan)))
	default:
		t.ops = g.ops(n, get, update, begin)
	}
	return t
}

func (g generator) ops(n int, verbs ...verb) (ops []op) {
	for i := range n {
		o := g.op(pick(g, verbs...))
		if i > 0 && ops[i-1].verb != put {
			o.when = g.condition()
		}
		ops = append(ops, o)
	}
	return ops
}

func (g generator) condition() condition {
	if !g.oneIn(3) {
		return condition{}
	}
	return condition{value: pick[byte](g, '0', '1'), seen: g.oneIn(2)}
}

func (g generator) op(v verb) op {
	o := op{verb: v, key: pick(g, 0, 0, 0, 1, 1, 2), value: pick[byte](g, '0', '1', '1', '2')}
	switch {
	case v == put && g.oneIn(6):
		o.value = absent
	case v == swap:
		o.old = pick[byte](g, '0', '0', '1', absent)
	case v == update || v == begin:
		o.serializable = g.oneIn(2)
		o.body = g.body()
	}
	return o
}

// body mostly reads and then writes.
func (g generator) body() []op {
	if g.oneIn(3) {
		return g.ops(1+g.IntN(3), get, scan, put, put, put)
	}
	body := append(g.ops(1, get, scan), g.ops(pick(g, 1, 1, 2), put)...)
	body[1].when = g.condition()
	return body
}
