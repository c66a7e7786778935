package pairs

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"
)

// sharedKeys are the keys for which the callers contend. One is longer than a group of TiKV's key encoding.
var sharedKeys = []string{"a1", "a2", "b/abcdefgh", "b2", "c1"}

// Plan is a cluster, its clients, and the calls that they make.
type Plan struct {
	seed uint64
	// weather is the kind of disturbance during the run. splits are the initial region boundaries.
	weather weather
	splits  []string
	// raw is set if the callers use only raw keys, without a transaction.
	raw bool
	// tikv85 is set if the stores and PD behave like the release 8.5 instead of master.
	tikv85 bool
	// leftDerive and snapshotTimeouts are those of sim.Config.
	leftDerive, snapshotTimeouts bool
	clients                      [2]clientPlan
	programs                     []program
}

// weather is the kind of disturbance during a run. The cluster counts as healthy under every kind except faulty.
type weather uint8

const (
	calm weather = iota
	// slowPlans: the first client also runs coprocessor plans that take seconds.
	slowPlans
	// changingRegions: regions split, merge and move during the first second.
	changingRegions
	// faulty: all kinds of faults are injected during the first second.
	faulty
)

func (w weather) String() string {
	return [...]string{"calm", "slow plans", "changing regions", "faulty"}[w]
}

// clientPlan holds the options of a client, and those that it gives to WithTxnDefaults.
type clientPlan struct {
	options, defaults []string
	arg               int
}

// program is what one caller does.
type program struct {
	client int
	delay  time.Duration
	// opener begins the transaction, and options are its own options.
	opener  string
	options []string
	arg     int
	// body runs in the transaction. closing ends it, unless the opener does.
	body, closing []step
}

// step is one call.
type step struct {
	call *call
	// source is the call that creates the snapshot, if the step is a call of a snapshot.
	source  string
	options []string
	// keys holds one to three shared keys in ascending order. arg selects among the other arguments.
	keys []string
	arg  int
	// body lists the calls of a statement, or those that the caller makes in the middle of a scan.
	body []step
	// late lists the options for Configure. They do not count as features of the call, because whether Configure accepts
	// them depends on earlier calls.
	late []string
	// pause precedes the call. chosenBy, if not nil, is a Get that runs first, and whose value selects the call's keys.
	pause    time.Duration
	chosenBy *step
}

func (s *step) has(option string) bool { return slices.Contains(s.options, option) }

func (s *step) first() []byte { return []byte(s.keys[0]) }

func (s *step) last() []byte { return []byte(s.keys[len(s.keys)-1]) }

// key returns the key of a call that has only one.
func (s *step) key() string { return s.keys[s.arg/7%len(s.keys)] }

func (s *step) limit() int { return 1 + s.arg%3 }

// scopes holds the features that a call inherits. client holds those of its client, and txn holds those of its client
// and its transaction.
type scopes struct {
	client, txn set
	// rawRefused is set if the client serves only transactional keys.
	rawRefused bool
	// inScan is set in the body of a scan. latePessimistic is set if a later Configure is meant to add Pessimistic.
	inScan, latePessimistic bool
}

func (p *Plan) scopesOf(prog *program) scopes {
	c := &p.clients[prog.client]
	client := setOf(c.options...).with(everyClient...)
	txn := client.with(c.defaults...).with(prog.options...)
	return scopes{client: client, txn: txn, rawRefused: !p.raw && !client.has("WithKeyspace")}
}

// features returns the features that are in effect in a call, and whether they make it ErrMisuse.
func (sc *scopes) features(s *step) (all set, misuse bool) {
	all = sc.client
	if s.call.on == onTxn || s.source == "Txn.Snapshot" {
		all = sc.txn
	}
	if all = all.with(s.call.names...).with(s.options...); s.source != "" {
		all = all.with(s.source)
	}
	effective := all
	switch isolation := lastOf(s.options, "ReadCommitted", "ReadCommittedChecked"); {
	case isolation == "ReadCommitted":
		effective = all.without("ReadCommittedChecked")
	case isolation != "" && all.has("Coprocess"): // leaders serve a checked read, whatever the other options say
		effective = all.without("ReplicaRead", "StaleRead", "BusyThreshold", "AttemptTimeout")
	}
	if s.call.on != onTxn {
		effective = effective.without("Txn.Statement")
	}
	return all, forbidden(effective) || s.call.on == onRaw && sc.rawRefused
}

// Draw returns the plan of a seed.
func Draw(seed uint64) *Plan {
	d := drawer{rand.New(rand.NewPCG(seed, 0x7061697273)), &Plan{seed: seed}}
	p := d.plan
	p.weather = pick(d, calm, calm, calm, calm, slowPlans, changingRegions, changingRegions, faulty)
	p.splits, p.tikv85 = d.some(sharedKeys, 3), d.oneIn(2)
	// The clients of a run must agree on these options.
	common := d.some([]string{"WithRecord"}, 3)
	p.raw = d.oneIn(24)
	if p.raw {
		p.weather = pick(d, calm, changingRegions)
	} else if !d.oneIn(3) {
		common = append(common, "WithKeyspace")
	}
	for i := range p.clients {
		p.clients[i] = d.client(common)
	}
	for range 2 + d.IntN(3) {
		p.programs = append(p.programs, d.program())
	}
	if !p.raw {
		d.addDependencies()
	}
	p.leftDerive, p.snapshotTimeouts = d.oneIn(3), !d.oneIn(5)
	return p
}

// Settings names the plan's disturbance and the shape of its cluster.
func (p *Plan) Settings() []string {
	settings := []string{p.weather.String()}
	for name, is := range map[string]bool{
		"TiKV 8.5": p.tikv85, "PD 8.5": p.tikv85, "left derive": p.leftDerive, "no snapshot timeouts": !p.snapshotTimeouts,
	} {
		if is {
			settings = append(settings, name)
		}
	}
	slices.Sort(settings[1:])
	return settings
}

// drawer draws the parts of a plan.
type drawer struct {
	*rand.Rand
	plan *Plan
}

func pick[T any](d drawer, values ...T) T { return values[d.IntN(len(values))] }

func (d drawer) oneIn(n int) bool { return d.IntN(n) == 0 }

// some returns a random subset of the names, in their order. It keeps each with the probability 1/n.
func (d drawer) some(names []string, n int) []string {
	var kept []string
	for _, name := range names {
		if d.oneIn(n) {
			kept = append(kept, name)
		}
	}
	return kept
}

func (d drawer) shuffled(names []string) []string {
	d.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

func (d drawer) client(common []string) clientPlan {
	c := clientPlan{options: d.some(optionsOfKind(clientOption), 2), arg: d.IntN(1 << 16)}
	c.options = slices.DeleteFunc(c.options, func(o string) bool { return o == "WithRecord" || o == "WithKeyspace" })
	c.options = append(c.options, common...)
	if slices.Contains(c.options, "WithTxnDefaults") {
		c.defaults = slices.DeleteFunc(d.shuffled(d.some(optionsOfKind(txnOption), 6)), func(o string) bool {
			return optionNamed[o].ofOneTxn
		})
	}
	if forbidden(setOf(c.defaults...)) { // every transaction would be refused
		c.defaults = nil
	}
	return c
}

// A drawn combination that the manual forbids is kept with the probability 1/rarelyRefused.
const rarelyRefused = 5

func (d drawer) program() program {
	p := program{client: d.IntN(2), delay: time.Duration(d.IntN(10)) * time.Millisecond, arg: d.IntN(1 << 16)}
	sc := d.plan.scopesOf(&p)
	for !d.plan.raw {
		p.opener, p.options = pick(d, openers...), d.some(optionsOfKind(txnOption), 3)
		p.options = slices.DeleteFunc(p.options, func(o string) bool { return o == "Pessimistic" || o == "Pipelined" })
		kind := pick(d, "", "late", "Pipelined", "Pessimistic", "Pessimistic")
		if kind != "" && kind != "late" {
			p.options = append(p.options, kind)
		}
		d.shuffled(p.options)
		if sc = d.plan.scopesOf(&p); !forbidden(sc.txn) || d.oneIn(rarelyRefused) {
			p.closing, sc.latePessimistic = d.closing(p.opener), kind == "late"
			break
		}
	}
	for range pick(d, 2, 4, 12, 24, 32) {
		p.body = append(p.body, d.step(&sc))
	}
	return p
}

// weightedCalls lists each call as often as its weight says.
var weightedCalls = func() (list []*call) {
	for _, c := range calls {
		list = append(list, slices.Repeat([]*call{c}, c.weight)...)
	}
	return list
}()

// callNamed returns the call whose first name is given.
func callNamed(name string) *call {
	return calls[slices.IndexFunc(calls, func(c *call) bool { return c.names[0] == name })]
}

// call draws a call. Before Configure adds Pessimistic, it prefers calls that leave state behind, such as iterators and
// marks. In a scan it prefers calls that change what the scan returns.
func (d drawer) call(sc *scopes, names []string) *call {
	switch {
	case len(names) > 0:
		return callNamed(pick(d, names...))
	case sc.latePessimistic && !d.oneIn(4):
		return callNamed(pick(d, "Txn.Configure", "Txn.Configure", "Txn.Iterator", "Txn.Scan", "Txn.Mark", "Txn.Mark",
			"Txn.Savepoint"))
	case sc.inScan && d.oneIn(2):
		return callNamed(pick(d, "Txn.Advance", "Txn.BatchGetForUpdate", "Txn.Configure"))
	}
	return pick(d, weightedCalls...)
}

// step draws a call with its arguments, and adds to sc what the call configures. If names are given, the call is one of
// them.
func (d drawer) step(sc *scopes, names ...string) step {
	for {
		s := step{call: d.call(sc, names), arg: d.IntN(1 << 16)}
		if !d.suits(s.call, sc) {
			continue
		}
		if s.call.on == onSnapshot {
			s.source = pick(d, sources...)
		}
		s.keys = d.shuffled(slices.Clone(sharedKeys))[:1+d.IntN(3)]
		slices.Sort(s.keys)
		s.options = d.shuffled(d.some(s.call.options, pick(d, 2, 3, 5)))
		// Drop options until the call is valid. If an invalid call is to be kept, stop once it violates at most one
		// exclusion.
		keep := d.oneIn(rarelyRefused)
		all, misuse := sc.features(&s)
		for ; misuse && len(s.options) > 0; all, misuse = sc.features(&s) {
			if _, exclusions := violated(all); keep && exclusions <= 1 {
				break
			}
			s.options = s.options[1:]
		}
		if misuse && !keep {
			continue
		}
		if !misuse {
			d.complete(&s, sc)
		}
		return s
	}
}

// complete draws the body of a statement or a scan, and the options of Configure.
func (d drawer) complete(s *step, sc *scopes) {
	body := func(sc *scopes) {
		for range 1 + d.IntN(4) {
			s.body = append(s.body, d.step(sc))
		}
	}
	switch s.call.names[0] {
	case "Txn.Statement":
		inner := *sc
		inner.txn = sc.txn.with("Txn.Statement")
		body(&inner)
	case "Txn.Scan", "Txn.Iterator":
		if !sc.inScan && !d.oneIn(4) {
			sc.inScan = true
			if sc.latePessimistic && !d.oneIn(4) { // chance alone rarely gives these calls in this order
				s.body = []step{d.step(sc, "Txn.Configure"), d.step(sc, "Txn.Advance", "Txn.BatchGetForUpdate")}
			}
			body(sc)
			sc.inScan = false
		}
	case "Txn.Configure":
		if !sc.latePessimistic {
			s.late = d.lateOptions()
			return
		}
		s.late = append(d.some(slices.Concat(alwaysLate, optimisticLate), 8), "Pessimistic")
		sc.txn, sc.latePessimistic = sc.txn.with("Pessimistic"), false
	}
}

// suits reports whether the call c is allowed at the place in the plan that sc describes.
func (d drawer) suits(c *call, sc *scopes) bool {
	switch {
	case d.plan.raw:
		return c.on == onRaw || c.on == onAnyClient
	case sc.txn.has("Txn.Statement"):
		return c.on == onTxn && c.names[0] != "Txn.Statement"
	case sc.inScan:
		return c.on == onTxn
	}
	return c.on != onRaw || d.plan.weather != faulty // a raw write that is sent again can undo a later write
}

func (d drawer) closing(opener string) (steps []step) {
	add := func(c *call) { steps = append(steps, step{call: c}) }
	if opener == "Client.Begin" {
		if d.oneIn(10) {
			add(abortCall)
		}
		add(pick(d, commitCall, commitCall, commitCall, commitCall, commitCall, rollbackCall, closeCall))
	}
	for _, c := range closingCalls {
		if d.oneIn(3) && (len(steps) == 0 || steps[len(steps)-1].call != closeCall) {
			add(c)
		}
	}
	return steps
}

func (s *step) String() string {
	text := strings.TrimSpace(s.source+" "+s.call.names[0]) +
		fmt.Sprint(s.keys, slices.Concat(s.options, s.late), " #", s.arg)
	if s.pause > 0 {
		text += fmt.Sprint(" after ", s.pause)
	}
	if s.chosenBy != nil {
		text += " chosen by " + s.chosenBy.key()
	}
	for i := range s.body {
		text += "\n      " + s.body[i].String()
	}
	return text
}

// String lists the plan's options and calls.
func (p *Plan) String() string {
	lines := []string{fmt.Sprintf("seed %d: %s, split at %v", p.seed, strings.Join(p.Settings(), ", "), p.splits)}
	for i, c := range p.clients {
		lines = append(lines, fmt.Sprintf("client %d: %v, defaults %v #%d", i, c.options, c.defaults, c.arg))
	}
	for i, prog := range p.programs {
		lines = append(lines, fmt.Sprintf("t%d on client %d after %v: %s%v #%d", i, prog.client, prog.delay, prog.opener,
			prog.options, prog.arg))
		for _, s := range slices.Concat(prog.body, prog.closing) {
			lines = append(lines, "   "+s.String())
		}
	}
	return strings.Join(lines, "\n")
}

var arguments = regexp.MustCompile(`(?s)\[.*\]|[0-9.]+(ms|s)?`)

// Reduce removes the callers, calls and options that a failing plan does not need in order to fail in the same way.
func (p *Plan) Reduce() {
	kind := func() string { // the first violation without its numbers and arguments
		return arguments.ReplaceAllString(append(Run(p, Config{}).Wrong, "")[0], "")
	}
	want := kind()
	fails := func() bool { return kind() == want }
	var reduceSteps func(*[]step)
	reduceSteps = func(steps *[]step) {
		prune(steps, fails)
		for i := range *steps {
			reduceSteps(&(*steps)[i].body)
			prune(&(*steps)[i].options, fails)
			prune(&(*steps)[i].late, fails)
		}
	}
	for range 2 {
		prune(&p.programs, fails)
		prune(&p.splits, fails)
		for i := range p.programs {
			prog := &p.programs[i]
			reduceSteps(&prog.body)
			prune(&prog.closing, fails)
			prune(&prog.options, fails)
		}
		for i := range p.clients {
			c := &p.clients[i]
			prune(&c.defaults, fails)
			prune(&c.options, func() bool { return p.consistent() && fails() })
		}
	}
}

// consistent reports whether both clients or neither have WithKeyspace, likewise for WithRecord, and whether each
// client with defaults has WithTxnDefaults.
func (p *Plan) consistent() bool {
	a, b := setOf(p.clients[0].options...), setOf(p.clients[1].options...)
	return a.has("WithKeyspace") == b.has("WithKeyspace") && a.has("WithRecord") == b.has("WithRecord") &&
		(a.has("WithTxnDefaults") || len(p.clients[0].defaults) == 0) &&
		(b.has("WithTxnDefaults") || len(p.clients[1].defaults) == 0)
}

// prune removes each element of a list without which the plan still fails.
func prune[T any](list *[]T, fails func() bool) {
	for i := len(*list) - 1; i >= 0; i-- {
		all := *list
		*list = slices.Delete(slices.Clone(all), i, i+1)
		if !fails() {
			*list = all
		}
	}
}

// Explain reduces a failing plan, and returns its violations, the plan, and the history of its calls.
func (p *Plan) Explain() string {
	p.Reduce()
	var history strings.Builder
	wrong := Run(p, Config{History: &history}).Wrong
	return fmt.Sprintf("%s\nin this plan:\n%s\nwith this history:\n%s", strings.Join(wrong, "\n"), p, &history)
}
