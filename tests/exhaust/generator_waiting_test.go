package exhaust

import (
	"slices"
	"time"
)

// pair returns a program of two tasks, or rarely of one of them. Its TTLs are between 6 s and 5 minutes.
func (g generator) pair(raw bool, a, b []op) program {
	p := program{
		raw: raw, tasks: tasksOf(a, b), retry: true, fast: !raw && g.oneIn(3), ownClients: g.oneIn(3),
		tick: pick[time.Duration](g, 1, 1, 1, 2, 5, 25) * time.Second,
		poll: pick[time.Duration](g, 10, 100, 1000) * time.Millisecond,
	}
	g.Shuffle(2, func(i, j int) { p.tasks[i], p.tasks[j] = p.tasks[j], p.tasks[i] })
	if g.oneIn(10) {
		p.tasks = p.tasks[:1]
	}
	return p
}

// calls returns between 1 and most ops that neither wait nor expire.
func (g generator) calls(raw bool, most int) []op {
	n := 1 + g.IntN(most)
	if raw {
		return g.ops(n, get, get, scan, put, put, swap)
	}
	ops := g.ops(n, get, put)
	for i, o := range ops {
		if o.verb == put {
			ops[i] = updating(g.op(put))
		}
	}
	return ops
}

// before inserts o before one of the ops.
func (g generator) before(ops []op, o op) []op { return slices.Insert(ops, g.IntN(len(ops)), o) }

func (g generator) sleep() op { return op{verb: sleep, ticks: pick(g, 3, 9)} }

func (g generator) maybeSleep(ops []op) []op {
	if g.oneIn(3) {
		return g.before(ops, g.sleep())
	}
	return ops
}

func (g generator) ttl() int { return pick(g, 6, 6, 12) }

func (g generator) withTTL(o op) op {
	o.value = expiring
	o.ticks = g.ttl()
	return o
}

func (g generator) sleeps() program {
	raw := g.oneIn(2)
	return g.pair(raw, g.before(g.calls(raw, 2), g.sleep()), g.maybeSleep(g.calls(raw, 2)))
}

func (g generator) ttls() program {
	a := g.calls(true, 3)
	a[g.IntN(len(a))] = g.withTTL(g.op(pick(g, put, put, swap)))
	b := g.calls(true, 2)
	if g.oneIn(3) {
		b[0] = g.withTTL(g.op(put))
	}
	return g.pair(true, g.maybeSleep(a), g.maybeSleep(b))
}

// ttlLocks guards calls by a raw key with a TTL, which its holder may leave to expire.
func (g generator) ttlLocks() program {
	guarded := func(ops []op) []op {
		ops = slices.Insert(ops, 0, g.withTTL(op{verb: acquire, key: len(keys) - 1, old: absent}))
		if g.oneIn(3) {
			return ops
		}
		return append(ops, set("d-"))
	}
	return g.pair(true, guarded(g.calls(true, 2)), guarded(g.calls(true, 1)))
}

func (g generator) deadline() op { return op{verb: deadline, ticks: pick(g, 2, 8)} }

func (g generator) deadlines() program {
	raw := !g.oneIn(3)
	a, b := g.before(g.calls(raw, 2), g.deadline()), g.calls(raw, 2)
	switch {
	case g.oneIn(4):
		b = g.before(b, g.deadline())
	case raw && g.oneIn(3):
		b[0] = g.withTTL(g.op(put))
	}
	return g.pair(raw, g.maybeSleep(a), g.maybeSleep(b))
}

// locking returns a transaction that locks keys in ascending order, so that it meets no deadlock.
func (g generator) locking(keys ...int) op {
	o := op{verb: pick(g, update, begin)}
	for _, key := range keys {
		o.body = append(o.body, op{verb: lock, key: key, ticks: pick(g, 0, 0, noWait, 1)})
	}
	if g.oneIn(5) {
		o.body = append(o.body, g.sleep().lasting(1)) // a pause leaves an Update only a few seconds of its timeout
	}
	write := g.op(put)
	write.key = pick(g, keys...)
	o.body = append(o.body, write)
	return o
}

func (g generator) locks() program {
	a, b := []op{g.locking(0)}, []op{g.locking(0)}
	switch g.IntN(3) {
	case 0:
		a, b = []op{g.locking(0, 1)}, []op{g.locking(g.IntN(2))}
	case 1:
		b = append(b, read("a"))
	}
	p := g.pair(false, a, b)
	p.tick = time.Second // a lock wait stays below the default timeout of a call
	return p
}

func (g generator) lockDeadlines() program {
	p := g.locks()
	p.tasks[0].ops = g.before(p.tasks[0].ops, g.deadline())
	return p
}

func (g generator) leases() program {
	leader := func(ops []op) []op {
		for i := range ops {
			ops[i].fenced = ops[i].verb == update && g.oneIn(2)
		}
		return slices.Concat([]op{{verb: lead, ticks: g.ttl()}}, ops, []op{{verb: resign}})
	}
	b := g.calls(false, 1)
	if !g.oneIn(3) {
		b = leader(b)
	}
	return g.pair(false, leader(g.calls(false, 2)), b)
}

func (g generator) lateWrites() program {
	return g.pair(true, g.before(g.calls(true, 2), g.op(pick(g, put, swap))), g.calls(true, 2))
}

func (g generator) plain() program {
	raw := g.oneIn(3)
	return g.pair(raw, g.calls(raw, 3), g.calls(raw, 2))
}

func (g generator) goroutines() program {
	p := pick(g, generator.plain, generator.sleeps, generator.ttls, generator.deadlines)(g)
	for i := range p.tasks {
		p.tasks[i].inner = i == 0 || g.oneIn(2)
	}
	return p
}

func (g generator) cutOffs() program {
	p := g.plain()
	p.ownClients = true // one fault makes only one outcome unknown
	p.persistent = true
	return p
}

func (g generator) variables() program {
	raw := !g.oneIn(3)
	using := func(v verb) []op {
		ops := g.calls(raw, 2)
		return slices.Insert(ops, g.IntN(len(ops)+1), g.op(v))
	}
	return g.pair(raw, using(assign), using(inspect))
}
