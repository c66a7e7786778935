package proptest

import (
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
)

// changes are the faults that only change in which regions and on which stores keys are.
var changes = sim.FaultsOf(sim.FaultSplit, sim.FaultMerge, sim.FaultTransfer, sim.FaultMovePeer)

// keys have common beginnings, the least and the greatest bytes, and lengths around that of the groups in which TiKV
// encodes keys.
var keys = rapid.SampledFrom([]string{
	"a", "b", "\x00", "\xff", "a\x00", "a\xff", "\x00\x00", "\xff\xff", "abcdefgh", "abcdefgh\x00", "abcdefg\xff",
	"\x00\x00\x00\x00\x00\x00\x00\x00", "\xff\xff\xff\xff\xff\xff\xff\xff", "\xff\xff\xff\xff\xff\xff\xff\xff\xff",
})

// setup draws a cluster, with one of three sets of faults: none, those that change regions, or any.
func (d *drawing) setup(t *rapid.T, keys *rapid.Generator[string]) setup {
	s := setup{
		fast: rapid.Bool().Draw(t, "fast"), splits: rapid.SliceOfNDistinct(keys, 0, 2, rapid.ID).Draw(t, "splits"),
		page: rapid.IntRange(0, 4).Draw(t, "page"), batch: rapid.IntRange(0, 4).Draw(t, "batch"),
		workers: rapid.IntRange(0, 3).Draw(t, "workers"),
	}
	slices.Sort(s.splits)
	switch rapid.IntRange(0, 3).Draw(t, "faults") {
	case 0:
		return s
	case 1:
		s.faults = changes
	case 2:
		s.faults = sim.FaultSet(rapid.Uint64Range(1, uint64(sim.AllFaults)).Draw(t, "some")) & d.faults
	case 3:
		s.faults = d.faults
	}
	s.seed = rapid.Uint64Range(1, 1<<20).Draw(t, "seed")
	return s
}

// call is a kind of call, with the letters of its operands: see [step.draw].
type call struct{ who, verb, takes string }

// calls are those on transactional keys. Calls that stand here more than once are drawn more often.
var calls = []call{
	{"txn", "put", "kv"}, {"txn", "put", "kv"}, {"txn", "put", "kv"}, {"txn", "insert", "kv"}, {"txn", "delete", "k"},
	{"txn", "assert-exists", "k"}, {"txn", "assert-absent", "k"},
	{"txn", "delete-range", "rp"}, {"txn", "savepoint", ""}, {"txn", "undo", "n"}, {"txn", "get", "kp"},
	{"txn", "batch-get", "bp"}, {"txn", "scan", "rsp"}, {"txn", "scan", "rswp"}, {"txn", "scan", "rswp"},
	{"txn", "commit", "p"}, {"txn", "commit", "p"}, {"txn", "commit", "p"}, {"txn", "rollback", ""},
	{"txn", "begin", "mn"}, {"txn", "begin", "mn"}, {"all", "draw", "p"},
	{"now", "get", "kp"}, {"now", "batch-get", "bp"}, {"now", "scan", "rsp"}, {"now", "scan", ""},
	{"old", "get", "knp"}, {"old", "batch-get", "bnp"}, {"old", "scan", "rsnp"}, {"newest", "get", "kp"},
	{"now", "get", "kip"}, {"now", "batch-get", "bip"}, {"now", "scan", "rsip"}, {"newest", "get", "kip"},
	{"old", "get", "kinp"}, {"old", "batch-get", "binp"}, {"old", "batch-get", "binp"}, {"old", "scan", "rsinp"},
	{"all", "update", "kkvp"}, {"all", "delete-range", "rp"},
	{"cluster", "split", "k"}, {"cluster", "split-at-bytes", "k"}, {"cluster", "merge", "k"},
	{"cluster", "transfer", "kn"}, {"cluster", "wait", "d"},
}

// lockCalls are those that lock keys.
var lockCalls = []call{
	{"txn", "lock", "blp"}, {"txn", "lock", "blp"}, {"txn", "get-for-update", "klp"}, {"txn", "get-for-update", "klp"},
	{"txn", "batch-get-for-update", "blp"},
}

// drawing is what a property draws scripts from.
type drawing struct {
	calls []call
	// txns are the names of transactions.
	txns   []string
	faults sim.FaultSet
	// raw: the calls are on raw keys.
	raw bool
}

// step draws one of some calls on some keys.
func (d *drawing) step(t *rapid.T, calls []call, keys *rapid.Generator[string]) step {
	c := rapid.SampledFrom(calls).Draw(t, "call")
	s := step{who: c.who, verb: c.verb}
	if s.who == "txn" {
		s.who = rapid.SampledFrom(d.txns).Draw(t, "txn")
	}
	for _, letter := range c.takes {
		s.draw(t, letter, keys)
	}
	return s
}

// draw draws an operand or options.
func (s *step) draw(t *rapid.T, letter rune, keys *rapid.Generator[string]) {
	flag := func(names ...string) { s.drawFlag(t, names...) }
	switch letter {
	case 'k':
		s.args = append(s.args, keys.Draw(t, "key"))
	case 'v': // drawScript makes it unique
		s.args = append(s.args, "value")
	case 'b':
		s.args = rapid.SliceOfN(keys, 0, 5).Draw(t, "batch")
	case 'c':
		s.at = rapid.IntRange(0, 1).Draw(t, "client")
	case 'f':
		if rapid.IntRange(0, 9).Draw(t, "family") == 9 {
			s.flags = append(s.flags, "lock-family")
		}
	case 't':
		if rapid.IntRange(0, 3).Draw(t, "mortal") == 3 {
			s.life = time.Duration(rapid.IntRange(1, 9000).Draw(t, "life")) * time.Millisecond
		}
	case 'o': // compare puts what the key may hold in its place
		s.args = append(s.args, "old")
	case 'r':
		bounds := rapid.OneOf(keys, keys, rapid.Just(""))
		if flag("prefix"); s.has("prefix") {
			s.args = []string{bounds.Draw(t, "prefix")}
		} else {
			s.args = []string{bounds.Draw(t, "start"), bounds.Draw(t, "end")}
		}
	case 's':
		s.limit = rapid.IntRange(0, 5).Draw(t, "limit")
		s.drawBounds(t, keys)
		flag("reverse")
		flag("keys-only")
		flag("iterator")
		flag("", "", "split-each", "merge-each", "transfer-each")
	case 'w':
		flag("delete-each", "copy-each")
	case 'l':
		switch rapid.IntRange(0, 3).Draw(t, "lock") {
		case 0, 1:
			s.flags = append(s.flags, "no-wait")
		case 2:
			s.wait = time.Duration(rapid.IntRange(1, 5000).Draw(t, "wait")) * time.Millisecond
		}
		flag("values", "existence", "if-exists")
	case 'm':
		s.drawTxn(t)
	case 'i':
		flag(snapshotFlags[:2]...)
		flag(snapshotFlags[2])
		flag(snapshotFlags[3])
	case 'n':
		s.at = rapid.IntRange(0, 9).Draw(t, "at")
	case 'd':
		s.within = time.Duration(rapid.IntRange(1, 6000).Draw(t, "wait")) * time.Millisecond
	case 'u':
		s.within = rapid.SampledFrom([]time.Duration{time.Second, 5 * time.Second, lasting}).Draw(t, "outage")
	case 'p':
		// One call of four has a short context, within which it may succeed or not.
		short := 100 * time.Microsecond << rapid.IntRange(0, 12).Draw(t, "short")
		switch rapid.IntRange(0, 7).Draw(t, "context") {
		case 6:
			s.within = short
		case 7:
			s.cancel = short
		}
	}
}

// drawBounds draws options that narrow a scan.
func (s *step) drawBounds(t *rapid.T, keys *rapid.Generator[string]) {
	for range rapid.SampledFrom([]int{0, 0, 1, 2}).Draw(t, "bounds") {
		name := rapid.SampledFrom([]string{"from", "after", "before"}).Draw(t, "bound")
		s.narrow = append(s.narrow, bound{name, rapid.OneOf(keys, keys, rapid.Just("")).Draw(t, "key")})
	}
}

// drawTxn draws options of a transaction.
func (s *step) drawTxn(t *rapid.T) {
	s.drawFlag(t, "causal", "two-phase")
	s.drawFlag(t, "", "allow-commit", "refuse-commit")
	s.drawFlag(t, "start-at")
	if s.drawFlag(t, "commit-after"); s.has("commit-after") {
		s.wait = time.Duration(rapid.IntRange(1, 3000).Draw(t, "after")) * time.Millisecond
	}
}

// drawFlag adds one of the flags, or none.
func (s *step) drawFlag(t *rapid.T, names ...string) {
	if f := rapid.SampledFrom(append([]string{""}, names...)).Draw(t, "flag"); f != "" {
		s.flags = append(s.flags, f)
	}
}

// script draws a cluster and calls. Values are unique, apart from the empty one of raw keys.
func (d *drawing) script(t *rapid.T) *script {
	// Few keys, so that calls meet what others have written.
	some := rapid.SampledFrom(rapid.SliceOfNDistinct(keys, 2, 5, rapid.ID).Draw(t, "keys"))
	s := &script{setup: d.setup(t, some)}
	s.setup.raw, s.setup.space = d.raw, rapid.Bool().Draw(t, "keyspace")
	calls := d.calls
	if rapid.IntRange(0, 3).Draw(t, "outages") == 3 {
		calls = slices.Concat(calls, outages)
	}
	step := rapid.Custom(func(t *rapid.T) step { return d.step(t, calls, some) })
	// A drawn slice has few elements, however many it may have.
	for range 6 {
		s.steps = append(s.steps, rapid.SliceOfN(step, 0, 10).Draw(t, "steps")...)
	}
	for i := range s.steps {
		args := slices.Clone(s.steps[i].args)
		if n := len(args); n > 0 && args[n-1] == "value" {
			args[n-1] = fmt.Sprintf("v%d", i+1)
			if d.raw && i%7 == 6 && s.steps[i].verb != "batch-put" {
				args[n-1] = "" // the empty value is another thing than none
			}
		}
		s.steps[i].args = args
		if s.setup.space { // where raw keys have no families
			s.steps[i].flags = slices.DeleteFunc(s.steps[i].flags, func(f string) bool { return f == "lock-family" })
		}
	}
	s.compare()
	return s
}
