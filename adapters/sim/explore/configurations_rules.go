package explore

import (
	"slices"
	"strings"
)

// The scenarios in this file target the rules of core/pessimistic, and pipelined transactions. They are small: most
// have one region, and a second client that commits with one request.

// ruleScenario is a scenario with its fault budgets. The short suite searches it without faults and with each fault in
// quick. The long suite adds the other single faults, unless the scenario is large, and the pairs.
type ruleScenario struct {
	scenario
	quick []Fault
	pairs [][2]Fault
	large bool
}

// with returns the scenario with single faults added to the short suite.
func (c ruleScenario) with(faults ...Fault) ruleScenario {
	c.quick = faults
	return c
}

// lossy returns the scenario with the fault pairs after which a late request may acquire a released or lost lock.
func (c ruleScenario) lossy() ruleScenario {
	c.pairs = [][2]Fault{{Lose, Cancel}, {Lose, Forget}, {Duplicate, Cancel}}
	return c
}

// withoutFaults returns the scenario without the single faults of the long suite.
func (c ruleScenario) withoutFaults() ruleScenario {
	c.large = true
	return c
}

// on returns an operation on the given keys, one letter per key.
func (k OpKind) on(keys string) Op { return Op{k, strings.Split(keys, "")} }

func program(name string, ops ...Op) Program { return Program{Name: name, Ops: ops} }

// inTwoRegions returns a scenario with key a in one region and all other keys in another. stored lists the keys that
// exist.
func inTwoRegions(name, stored string, clients ...Program) ruleScenario {
	return ruleScenario{
		name: name, clients: clients, stored: strings.Split(stored, ""), large: len(clients) > 2,
	}
}

// inOneRegion returns a scenario whose keys are all in one region.
func inOneRegion(name, stored string, clients ...Program) ruleScenario {
	c := inTwoRegions(name, stored, clients...)
	c.bounds = []string{}
	return c
}

func (p Program) fast() Program {
	p.Fast = true
	return p
}

func (p Program) goingOn() Program {
	p.GoesOn = true
	return p
}

func (p Program) blind() Program {
	p.Pessimistic = true
	return p
}

// writer commits keys in one request if they are in one region, which keeps the number of states down.
func writer(keys string) Program { return program("write "+keys, Write.on(keys)).fast() }

// locker commits a lock record, which changes no value.
func locker(keys string) Program { return program("guard "+keys, Guard.on(keys), Write.on("")).fast() }

func deleter(keys string) Program {
	return program("delete "+keys, Delete.on(keys), Write.on("")).fast()
}

// readScenarios read before they lock.
func readScenarios() []ruleScenario {
	guard := program("guard", Get.on("a"), Guard.on("b"), Get.on("b"), Write.on("a"))
	doctor := func(other, own string) Program {
		return program("doctor "+own, Get.on(other), Guard.on("c"), Write.on(own)).fast()
	}
	written := program("written", Get.on("a"), Put.on("a"), Lock.on("ab"), Write.on(""))
	moved := program("moved", Lock.on("b"), Get.on("a"), Write.on("a"))
	byShare := program("by a share", Put.on("b"), Share.on("c"), Get.on("a"), Write.on("a"))
	again := program("again", Get.on("a"), Lock.on("b"), BatchGet.on("ab"), Lock.on("a"), Get.on("a"), Write.on("ab"))
	exists := program("exists", Get.on("a"), CheckExistence.on("a"), Write.on("a"))
	existsFirst := program("exists first", CheckExistence.on("ab"), Get.on("a"), Write.on("ab"))
	absent := program("absent", LockIfExists.on("a"), Lock.on("b"), Write.on("ab"))
	some := program("some", LockIfExists.on("abc"), Write.on("ab"))
	overtaken := program("overtaken", Lock.on("ab"), Write.on("a")).fast()
	return []ruleScenario{
		inOneRegion("lock that is overtaken twice", "", overtaken, writer("b"), writer("b")),
		inOneRegion("read, then guard, and writer", "", guard, writer("b")).with(Lose, Forget).lossy(),
		inOneRegion("read, then guard, and lock record", "b", guard, locker("b")),
		inOneRegion("read, then guard, two doctors", "ab", doctor("a", "b"), doctor("b", "a")),
		inOneRegion("read, write, then lock", "", written, writer("a")).with(Lose),
		inOneRegion("read after a moved timestamp", "", moved, writer("ab")),
		inOneRegion("read after a moved timestamp, two writers", "", moved, writer("b"), writer("a")),
		inOneRegion("read after a moved timestamp, by a share", "", byShare, writer("a")),
		inOneRegion("read again after a lock", "", again, writer("ab")),
		inOneRegion("existence after a read", "a", exists, writer("a")),
		inOneRegion("existence before a read", "a", existsFirst, writer("ab")),
		inOneRegion("only if exists, absent", "", absent, writer("ab")),
		inOneRegion("only if exists, deleted", "ab", some, deleter("a")).lossy(),
		inOneRegion("only if exists, created", "b", some, writer("ab")),
	}
}

// failureScenarios continue after a failed call.
func failureScenarios() []ruleScenario {
	holder := program("holder", Lock.on("b")) // it rolls back
	afterRead := program("after a read", Get.on("a"), TryLock.on("ab"), Write.on("a")).goingOn()
	twice := program("twice", TryLock.on("ab"), Lock.on("a"), Write.on("a")).goingOn()
	mixed := program("mixed", Get.on("a"), Put.on("b"), Lock.on("ba"), Get.on("a"), Write.on("a")).goingOn()
	singly := program("singly", Get.on("a"), LockIfExists.on("ab"), Write.on("a")).goingOn()
	retry := program("retry", Get.on("a"), Lock.on("a"), Guard.on("a"), Write.on("a")).goingOn()
	later := program("later", Lock.on("a"), Lock.on("a"), Write.on("a")).goingOn()
	givesUp := program("gives up", TryLock.on("ab"), Lock.on("c"), Write.on("c")).goingOn()
	undone := program("undone", BeginStatement.on(""), Lock.on("a"), FailStatement.on(""), Lock.on("b"), Write.on("b"))
	operator := program("operator", Abort.on("a"))
	return []ruleScenario{
		inOneRegion("failed lock after a read", "", afterRead, writer("a"), holder),
		inTwoRegions("failed lock, then the same key", "", twice, holder).with(Lose, Cancel).lossy(),
		inOneRegion("failed lock of a written key", "", mixed, writer("ab")),
		inOneRegion("failed lock of the second key", "ab", singly, writer("a")).with(Cancel),
		inOneRegion("failed lock, then a guard", "", retry, writer("a")).with(Cancel, Late).lossy(),
		inOneRegion("failed lock, then a lock", "", later, writer("a")).with(Cancel).lossy(),
		inTwoRegions("primary given up by a call, and operator", "", givesUp, holder, operator),
		inOneRegion("primary given up by a statement, and operator", "", undone, operator).with(Lose).lossy(),
		inOneRegion("primary given up by a cancel, and operator", "", givesUp, operator).with(Cancel).lossy(),
	}
}

// sharedScenarios take shared locks after a read.
func sharedScenarios() []ruleScenario {
	child := func(own string) Program {
		return program("child "+own, Get.on("c"), Put.on(own), Share.on("c"), Get.on("c"), Write.on(""))
	}
	values := program("values", Get.on("c"), Lock.on("a"), ShareValues.on("c"), Get.on("c"), Write.on("a"))
	written := program("written", Get.on("c"), Put.on("ac"), Share.on("c"), Write.on(""))
	rewriter := writer("c")
	rewriter.Value = StoredValue
	return []ruleScenario{
		inOneRegion("share after a read, equal bytes", "c", child("a"), rewriter).lossy(),
		inOneRegion("share after a read, deleted", "c", child("a"), deleter("c")),
		inOneRegion("share after a read, created", "", child("a"), writer("c")),
		inOneRegion("share after a read, two children", "c", child("a"), child("b")),
		inOneRegion("share with values after a read", "c", values, writer("c")).with(Lose),
		inOneRegion("share of a written key", "c", written, writer("c")),
	}
}

// upgradeScenarios have shared primaries, and upgrade shared locks beside another holder.
func upgradeScenarios() []ruleScenario {
	begin, end, fail := BeginStatement.on(""), EndStatement.on(""), FailStatement.on("")
	child := program("child", Share.on("c"), Write.on("a"))
	kept := child
	kept.Kept = true
	increment := program("increment", ShareValues.on("c"), Write.on("c"))
	causal := increment.fast()
	causal.Causal = true
	readFirst := program("read first", Share.on("c"), Get.on("a"), Write.on("c"))
	lockFirst := program("lock first", Share.on("bc"), Guard.on("bc"), Get.on("a"), Write.on("c"))
	newer := program("newer", Get.on("a"), ShareValues.on("c"), Write.on("c"))
	again := program("again", Share.on("c"), Guard.on("c"), Write.on("c")).goingOn()
	unwritten := program("unwritten", Share.on("c"), TryLock.on("c"), Write.on("")).goingOn()
	rerun := program("rerun", Share.on("c"), begin, Get.on("a"), Guard.on("c"), end, Write.on("c"))
	undone := program("undone", Share.on("c"), Get.on("a"), begin, Lock.on("c"), fail, Write.on("c"))
	operator := program("operator", Abort.on("c"))
	givesUp := program("gives up", Share.on("c"), Lock.on("a"), Write.on("a")).goingOn()
	return []ruleScenario{
		inOneRegion("shared primary given up, and operator", "c", givesUp, operator).with(Cancel).lossy(),
		inTwoRegions("shared primary, and writer", "c", child, writer("a")).with(Crash, Expire).lossy(),
		inOneRegion("shared primary, kept alive, and writer", "c", kept, writer("c")),
		inOneRegion("shared primary, and operator", "c", child, operator),
		inOneRegion("upgrade, and writer", "c", increment, writer("c")).with(Lose, Expire).lossy(),
		inOneRegion("upgrade, two upgraders", "c", increment, increment),
		inOneRegion("upgrade, causal commit", "c", causal, child),
		inOneRegion("upgrade after a read", "c", readFirst, child),
		inOneRegion("upgrade before a read", "c", lockFirst, child).withoutFaults(),
		inOneRegion("upgrade of a newer version", "c", newer, writer("c")),
		inOneRegion("failed upgrade, then a write", "c", again, writer("c")).with(Cancel).lossy(),
		inOneRegion("failed upgrade, then a commit", "c", unwritten, child),
		inOneRegion("upgrade in a statement", "c", rerun, child).withoutFaults(),
		inOneRegion("upgrade in a failed statement", "c", undone, child).withoutFaults(),
	}
}

// rerunScenarios have statements.
func rerunScenarios() []ruleScenario {
	begin, end, fail, first := BeginStatement.on(""), EndStatement.on(""), FailStatement.on(""), FirstRun.on("")
	rerun := program("rerun", begin, Get.on("a"), Put.on("a"), Lock.on("ab"), end, Write.on("b"))
	failed := program("failed", begin, Lock.on("a"), Put.on("b"), fail, Write.on("a"))
	lost := program("lost", begin, Lock.on("a"), Lock.on("b"), fail, Write.on("a"))
	reuse := program("reuse", begin, Lock.on("a"), fail, Lock.on("a"), Write.on("a")).goingOn()
	afterRead := program("after a read", Get.on("a"), begin, Lock.on("b"), end, Get.on("a"), Write.on("a"))
	guard := program("guard", Get.on("a"), Statement.on("b"), Write.on("c"))
	later := program("later", Get.on("a"), begin, Get.on("c"), Lock.on("b"), Guard.on("a"), end, Write.on("a"))
	two := program("two", begin, Get.on("a"), end, Statement.on("b"), Write.on("a"))
	stays := program("stays", Get.on("a"), begin, Get.on("c"), first, Lock.on("a"), Lock.on("b"), end, Write.on("a"))
	pinned := program("pinned", begin, Lock.on("a"), PinPrimary.on(""), fail, Write.on("ab"))
	causal := program("causal", begin, Get.on("b"), Guard.on("a"), end, Write.on("a")).fast()
	causal.Causal = true
	spare := program("spare", Get.on("a"), begin, Lock.on("a"), PinPrimary.on(""), fail, Guard.on("a"), Write.on("a"))
	repeats := program("repeats", begin, Lock.on("a"), Lock.on("b"), fail, Get.on("a"))
	decides := program("decides", begin, Lock.on("a"), Lock.on("b"), fail, Write.on("c"))
	reads := program("reads", begin, Guard.on("a"), Get.on("a"), Lock.on("b"), fail, Write.on("c"))
	return []ruleScenario{
		inOneRegion("statement that fails, then a decision", "", decides, writer("ab")).with(Forget),
		inOneRegion("statement that fails after a guard and a read", "", reads, writer("ab")).with(Forget),
		inOneRegion("statement that fails, then a read", "", repeats, writer("a"), writer("b")),
		inOneRegion("statement run again", "", rerun, writer("ab")).lossy(),
		inOneRegion("statement that fails", "", failed, writer("a")).with(Lose, Forget).lossy(),
		inOneRegion("statement that fails after two locks", "", lost, writer("ab")).with(Forget),
		inOneRegion("statement that fails, then a lock", "", reuse, writer("a")).with(Duplicate).lossy(),
		inOneRegion("statement after a read", "", afterRead, writer("ab")).lossy(),
		inOneRegion("statement that guards after a read", "", guard, locker("b")),
		inOneRegion("statement that guards in its second run", "", later, writer("ab")),
		inOneRegion("statement after a statement", "", two, writer("ab")),
		inOneRegion("primary that stays for other locks", "", stays, writer("ab")).lossy(),
		inOneRegion("primary that stays for the ID", "", pinned, writer("a")),
		inOneRegion("primary that stays, then a guard", "", spare, writer("a")),
		inTwoRegions("causal commit after a statement", "", causal, program("two phases", Write.on("a"))),
	}
}

// blindWriteScenarios have pessimistic transactions that write without reading or locking.
func blindWriteScenarios() []ruleScenario {
	both := program("blind a b", Write.on("ab")).blind()
	tail := program("blind b", Write.on("b")).blind()
	locked := program("lock a, blind b", Lock.on("a"), Write.on("ab"))
	return []ruleScenario{
		inOneRegion("blind writers, one region", "", both, both).lossy(),
		inOneRegion("blind writers, one-phase", "", both.fast(), both.fast()),
		inTwoRegions("blind writers, two regions", "", both, tail),
		inTwoRegions("blind writers, async", "", both.fast(), tail.fast()).with(Lose).lossy(),
		inTwoRegions("blind writer with a lock", "", locked, tail.fast()),
	}
}

// pipelinedScenarios have a pipelined transaction whose second generation rewrites a key of the first one.
func pipelinedScenarios() []ruleScenario {
	load := program("load", Flush.on("a"), Write.on("ab"))
	reader := program("reader", Get.on("ba"))
	return []ruleScenario{
		inTwoRegions("pipelined and reader", "", load, reader).with(Lose, Crash, Cancel),
		inTwoRegions("pipelined and writer", "", load, writer("b")),
	}
}

// probeScenarios ask for locks without waiting first. They meet live, expired, prewritten and shared locks.
func probeScenarios() []ruleScenario {
	one := program("lock a", Lock.on("a"), Write.on("a"))
	statement := program("statement", Statement.on("a"), Write.on("a")).fast()
	sharer := program("sharer", Lock.on("b"), Share.on("a"))
	list := []ruleScenario{
		inOneRegion("probe of a lock", "", one, one).with(Crash, Expire),
		inOneRegion("probe by a statement", "", statement, one).with(Expire),
		inOneRegion("probe of a shared lock", "a", one.fast(), sharer).with(Expire),
	}
	for i := range list {
		list[i].probes = true
	}
	return list
}

// secondariesScenarios have an async commit whose secondaries are in two regions, which a reader checks concurrently.
func secondariesScenarios() []ruleScenario {
	c := inTwoRegions("async writer in three regions, and reader", "", writer("abc"), program("reader", Get.on("ac")))
	c.bounds, c.large = []string{"b", "c"}, true
	return []ruleScenario{c.with(Crash, Expire)}
}

// claimScenarios have two batches that meet the expired locks of one async commit, and compete for its recovery. They
// do so only with the fault Expire: otherwise locks expire while both wait, and one wakes only after the other has
// ended.
func claimScenarios() []ruleScenario {
	list := []ruleScenario{
		inTwoRegions("claims of a commit", "", writer("ab"), program("rival", Write.on("ab"))).with(Crash, Expire),
		inTwoRegions("claims of a lock call", "", writer("ab"), program("locker", Lock.on("ab"))).with(Crash, Expire),
	}
	for i := range list {
		list[i].claims, list[i].large, list[i].pairs = true, true, [][2]Fault{{Crash, Expire}}
	}
	return list
}

// ruleConfigs returns the configurations of these scenarios that a suite adds.
func ruleConfigs(f suite) []Config {
	var list []Config
	all := slices.Concat(readScenarios(), failureScenarios(), sharedScenarios(), rerunScenarios(),
		blindWriteScenarios(), pipelinedScenarios(), advanceScenarios(), unchangedScenarios(), boundScenarios(),
		timeLimitScenarios(), probeScenarios(), secondariesScenarios(), claimScenarios(), starvationScenarios(),
		blockingScenarios(), batchScenarios(), upgradeScenarios())
	for _, c := range all {
		if f == short {
			list = append(list, c.config(0))
		}
		for _, fault := range []Fault{Lose, Duplicate, Crash, Transfer, Expire, Cancel, Late, Forget} {
			if quick := slices.Contains(c.quick, fault); quick && f == short || !quick && f == long && !c.large {
				list = append(list, c.config(0, fault))
			}
		}
		for _, pair := range c.pairs {
			if f == long {
				list = append(list, c.config(0, pair[:]...))
			}
		}
	}
	return list
}
