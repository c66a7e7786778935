package pairs

import (
	"slices"
	"time"
)

// addDependencies gives some plans what independent calls rarely have: keys that depend on reads, and three or more
// transactions that wait for each other.
func (d drawer) addDependencies() {
	switch d.IntN(16) {
	case 0:
		d.plan.splits, d.plan.programs = slices.Clone(sharedKeys), d.chain()
	case 1:
		d.plan.programs = d.contenders()
		d.chooseKeysByReads()
	case 2, 3:
		d.chooseKeysByReads()
	}
}

// chooseKeysByReads lets a read decide on the keys of some writes and lock calls.
func (d drawer) chooseKeysByReads() {
	for _, p := range d.plan.programs {
		for i := range p.body {
			s := &p.body[i]
			if (s.call.names[0] == "Txn.Put" || slices.Contains(s.call.takes, lockOption)) && d.oneIn(3) {
				get := d.stepOn("Txn.Get", pick(d, sharedKeys...))
				s.chosenBy = &get
			}
		}
	}
}

// party draws a call of Update with the given options, a few others, and no body yet. It drops the client's defaults if
// they exclude the given options.
func (d drawer) party(delay time.Duration, options ...string) program {
	p := program{client: d.IntN(2), delay: delay, opener: "Client.Update", options: options, arg: d.IntN(1 << 16)}
	if forbidden(d.plan.scopesOf(&p).txn) {
		d.plan.clients[p.client].defaults = nil
	}
	for _, o := range d.some(optionsOfKind(txnOption), 12) {
		if has := d.plan.scopesOf(&p).txn; !has.has(o) && !forbidden(has.with(o)) {
			p.options = append(p.options, o)
		}
	}
	return p
}

// stepOn draws a call without options on the given keys, which must be sorted.
func (d drawer) stepOn(name string, keys ...string) step {
	return step{call: callNamed(name), keys: keys, arg: d.IntN(1 << 16)}
}

// chain draws a load and two writers. Each writer has a key in common with the transaction before it, and the load
// reads all keys while the writers wait.
func (d drawer) chain() []program {
	keys := slices.Clone(sharedKeys)
	if d.oneIn(4) {
		d.shuffled(keys)
	} else {
		slices.Reverse(keys) // a writer then locks its primary, and sends heartbeats while it waits
	}
	read := d.stepOn("Snapshot.BatchGet", sharedKeys...)
	read.source, read.pause = "Client.Snapshot", time.Second
	load := d.party(0, "Pipelined")
	load.body = []step{d.stepOn("Txn.Put", keys[0]), d.stepOn("Txn.Flush", keys[0]), read}
	programs := []program{load}
	for i := range 2 {
		options := d.some([]string{"Pessimistic"}, 2)
		if i == 0 {
			options = pick(d, nil, []string{"Pessimistic"}, []string{"TwoPhaseOnly"})
		}
		p := d.party(time.Duration(i+1)*100*time.Millisecond, options...)
		if c := &d.plan.clients[p.client]; !slices.Contains(c.options, "FastCommits") {
			c.options = append(c.options, "FastCommits")
		}
		if !d.oneIn(4) {
			p.body = []step{d.stepOn("Txn.Get", keys[4]), d.stepOn("Txn.Lock", keys[i+1])}
		}
		p.body = append(p.body, d.stepOn("Txn.Put", keys[i]), d.stepOn("Txn.Put", keys[i+1]))
		programs = append(programs, p)
	}
	return programs
}

// contenders draws three serializable, pessimistic transactions that read a key, make lock calls, and then lock and
// write that key, so that they retry with early locks. A fourth may hold a key for longer than a retry waits for it.
func (d drawer) contenders() (programs []program) {
	hot := pick(d, sharedKeys...)
	for range 3 {
		p := d.party(0, "Serializable", "Pessimistic")
		sc := d.plan.scopesOf(&p)
		p.body = []step{d.stepOn("Txn.Get", hot)}
		for range d.IntN(3) {
			p.body = append(p.body, d.step(&sc, "Txn.GetForUpdate", "Txn.Lock"))
		}
		p.body = append(p.body, d.stepOn("Txn.GetForUpdate", hot), d.stepOn("Txn.Put", hot))
		programs = append(programs, p)
	}
	if d.oneIn(2) {
		holder := d.party(time.Duration(d.IntN(10))*time.Millisecond, "Pessimistic")
		holder.body = []step{d.stepOn("Txn.Lock", hot), d.stepOn("Txn.Get", hot)}
		holder.body[1].pause = 3 * time.Second
		programs = append(programs, holder)
	}
	return programs
}
