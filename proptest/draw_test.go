package proptest

import (
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/support/ranges"
)

// regionChanges are the faults that only change region boundaries, leaders and peers.
var regionChanges = sim.FaultsOf(sim.FaultSplit, sim.FaultMerge, sim.FaultTransfer, sim.FaultMovePeer)

// keys generates keys with common prefixes, the bytes 0x00 and 0xff, and lengths around the 8-byte group size of TiKV's
// memcomparable encoding.
var keys = rapid.SampledFrom([]string{
	"a", "b", "\x00", "\xff", "a\x00", "a\xff", "\x00\x00", "\xff\xff", "abcdefgh", "abcdefgh\x00", "abcdefg\xff",
	"\x00\x00\x00\x00\x00\x00\x00\x00", "\xff\xff\xff\xff\xff\xff\xff\xff", "\xff\xff\xff\xff\xff\xff\xff\xff\xff",
})

// setup draws a cluster with no faults, region changes only, a random subset of d.faults, or all of d.faults.
func (d *scriptGenerator) setup(t *rapid.T, keys *rapid.Generator[string]) setup {
	s := setup{
		fast: rapid.Bool().Draw(t, "fast"), splits: rapid.SliceOfNDistinct(keys, 0, 2, rapid.ID).Draw(t, "splits"),
		page: rapid.IntRange(0, 4).Draw(t, "page"), batch: rapid.IntRange(0, 4).Draw(t, "batch"),
		workers: rapid.IntRange(0, 3).Draw(t, "workers"), tikv85: rapid.Bool().Draw(t, "8.5"),
	}
	slices.Sort(s.splits)
	switch rapid.IntRange(0, 3).Draw(t, "faults") {
	case 0:
		return s
	case 1:
		s.faults = regionChanges
	case 2:
		s.faults = sim.FaultSet(rapid.Uint64Range(1, uint64(sim.AllFaults)).Draw(t, "some")) & d.faults
	case 3:
		s.faults = d.faults
	}
	s.seed = rapid.Uint64Range(1, 1<<20).Draw(t, "seed")
	return s
}

// call is a kind of call. Each letter of operands selects an operand or an option; see [step.draw].
type call struct{ who, verb, operands string }

// calls lists the calls on transactional keys. A call that is listed more than once is drawn more often.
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

// lockCalls lists the calls that lock keys.
var lockCalls = []call{
	{"txn", "lock", "blp"}, {"txn", "lock", "blp"}, {"txn", "get-for-update", "klp"}, {"txn", "get-for-update", "klp"},
	{"txn", "batch-get-for-update", "blp"},
}

// scriptGenerator generates the scripts of one property.
type scriptGenerator struct {
	calls []call
	// txns are the names of transactions.
	txns   []string
	faults sim.FaultSet
	// raw is set if the calls use raw keys.
	raw bool
}

// step draws one of calls, with operands from keys.
func (d *scriptGenerator) step(t *rapid.T, calls []call, keys *rapid.Generator[string]) step {
	c := rapid.SampledFrom(calls).Draw(t, "call")
	s := step{who: c.who, verb: c.verb}
	if s.who == "txn" {
		s.who = rapid.SampledFrom(d.txns).Draw(t, "txn")
	}
	for _, letter := range c.operands {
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
	case 'v': // scriptGenerator.script makes the value unique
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
			s.ttl = time.Duration(rapid.IntRange(1, 9000).Draw(t, "life")) * time.Millisecond
		}
	case 'o': // fillExpectedValues replaces "old" with the key's likely value
		s.args = append(s.args, "old")
	case 'r':
		r := drawSpace(t, keys).DrawAny(chooser(t))
		if flag("prefix"); s.has("prefix") {
			s.args = []string{string(r.Start)}
		} else {
			s.args = []string{string(r.Start), string(r.End)}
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
	case 'a', 'e':
		s.drawEngineOptions(t, letter)
	case 'i':
		flag(snapshotFlags[:2]...)
		flag(snapshotFlags[2])
		flag(snapshotFlags[3])
	case 'n':
		s.at = rapid.IntRange(0, 9).Draw(t, "at")
	case 'd':
		s.within = time.Duration(rapid.IntRange(1, 6000).Draw(t, "wait")) * time.Millisecond
	case 'u':
		s.within = rapid.SampledFrom([]time.Duration{time.Second, 5 * time.Second, maxOutage}).Draw(t, "outage")
	case 'p':
		s.drawContext(t)
	}
}

// drawContext gives one call in four a short deadline or an early cancellation, so that it may succeed or fail.
func (s *step) drawContext(t *rapid.T) {
	short := 100 * time.Microsecond << rapid.IntRange(0, 12).Draw(t, "short")
	switch rapid.IntRange(0, 7).Draw(t, "context") {
	case 6:
		s.within = short
	case 7:
		s.cancel = short
	}
}

// drawBounds draws options that narrow a scan.
func (s *step) drawBounds(t *rapid.T, keys *rapid.Generator[string]) {
	for range rapid.SampledFrom([]int{0, 0, 1, 2}).Draw(t, "bounds") {
		name := rapid.SampledFrom([]string{"from", "after", "before"}).Draw(t, "bound")
		r := drawSpace(t, keys).Draw(chooser(t))
		if name == "before" {
			r.Start = r.End
		}
		s.narrow = append(s.narrow, bound{name, string(r.Start)})
	}
}

// drawSpace draws the keys around which a range is generated. A script splits its regions at such keys, too.
func drawSpace(t *rapid.T, keys *rapid.Generator[string]) ranges.Space {
	some := slices.Compact(slices.Sorted(slices.Values(rapid.SliceOfN(keys, 2, 3).Draw(t, "near"))))
	return ranges.Space{Keys: some, Boundaries: some}
}

func chooser(t *rapid.T) ranges.Choose {
	return func(n int) int { return rapid.IntRange(0, n-1).Draw(t, "range") }
}

// drawTxn draws options of a transaction.
func (s *step) drawTxn(t *rapid.T) {
	s.drawFlag(t, "causal", "two-phase", "block-readers")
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

// script draws a cluster and calls. All values are unique, except the empty value of raw keys.
func (d *scriptGenerator) script(t *rapid.T) *script {
	// Use few keys, so that calls often read keys that other calls wrote.
	some := rapid.SampledFrom(rapid.SliceOfNDistinct(keys, 2, 5, rapid.ID).Draw(t, "keys"))
	s := &script{setup: d.setup(t, some)}
	s.setup.raw, s.setup.inKeyspace = d.raw, rapid.Bool().Draw(t, "keyspace")
	calls := d.calls
	if rapid.IntRange(0, 3).Draw(t, "outages") == 3 {
		calls = slices.Concat(calls, outages)
	}
	step := rapid.Custom(func(t *rapid.T) step { return d.step(t, calls, some) })
	// rapid draws short slices, whatever the maximum length.
	for range 6 {
		s.steps = append(s.steps, rapid.SliceOfN(step, 0, 10).Draw(t, "steps")...)
	}
	for i := range s.steps {
		args := slices.Clone(s.steps[i].args)
		if n := len(args); n > 0 && args[n-1] == "value" {
			args[n-1] = fmt.Sprintf("v%d", i+1)
			if d.raw && i%7 == 6 && s.steps[i].verb != "batch-put" {
				args[n-1] = "" // an empty value is different from an absent key
			}
		}
		if d.raw && s.steps[i].verb == "delete-range" {
			for j := range args { // TiKV rejects longer bounds; TestRangeCalls has them
				args[j] = args[j][:min(len(args[j]), 8000)]
			}
		}
		s.steps[i].args = args
		if s.setup.inKeyspace { // a keyspace has no column families
			s.steps[i].flags = slices.DeleteFunc(s.steps[i].flags, func(f string) bool { return f == "lock-family" })
		}
	}
	s.fillExpectedValues()
	return s
}
