package explore

// The scenarios in this file target the calls that query engines make.

// advanceScenarios move the read timestamp, or lock at a timestamp of their own.
func advanceScenarios() []ruleScenario {
	advance, stamp := Advance.on(""), Timestamp.on("")
	forgets := program("forgets", Get.on("a"), advance, Guard.on("a"), Write.on("ab"))
	rereads := program("rereads", Get.on("a"), advance, Get.on("a"), Guard.on("b"), Write.on("a"))
	keeps := program("keeps", Guard.on("a"), Get.on("a"), Get.on("b"), advance, Get.on("a"), Write.on("ab"))
	absent := program("absent", LockIfExists.on("a"), advance, Get.on("a"), Guard.on("a"), Write.on("a"))
	at := program("at", Get.on("a"), stamp, GuardAt.on("a"), Get.on("a"), Write.on("a"))
	first := program("first", stamp, GuardAt.on("a"), Get.on("ab"), Write.on("a"))
	again := program("again", Get.on("b"), stamp, GuardAt.on("a"), stamp, GuardAt.on("a"), Write.on("a")).goingOn()
	held := program("held", stamp, Guard.on("a"), GuardAt.on("a"), Write.on("a"))
	share := program("share", Get.on("ac"), Put.on("a"), stamp, ShareAt.on("c"), Get.on("c"), Write.on(""))
	child := program("child", Get.on("c"), stamp, Put.on("a"), ShareAt.on("c"), GuardAt.on("a"), Write.on(""))
	bypasses := program("bypasses", Get.on("b"), advance, Get.on("b"))
	return []ruleScenario{
		inTwoRegions("engine: advance after a bypassed lock", "", bypasses, program("two phases", Write.on("ab"))),
		inOneRegion("engine: share, then lock the primary", "c", child, writer("a")).with(Lose),
		inOneRegion("engine: advance, then guard", "", forgets, writer("ab")).with(Lose),
		inOneRegion("engine: advance, then read", "", rereads, writer("ab")),
		inOneRegion("engine: advance with a lock", "", keeps, writer("ab")).with(Forget),
		inOneRegion("engine: advance after an absent key", "", absent, writer("a")),
		inOneRegion("engine: lock at a timestamp", "a", at, writer("a")).with(Lose, Forget),
		inOneRegion("engine: lock at a timestamp before a read", "", first, writer("ab")),
		inOneRegion("engine: lock at a second timestamp", "", again, writer("a")).with(Cancel),
		inOneRegion("engine: lock at a timestamp before a held lock", "", held, writer("a")),
		inOneRegion("engine: share at a timestamp", "c", share, writer("ac")),
		inOneRegion("engine: share at a timestamp, deleted", "c", share, deleter("c")),
	}
}

// unchangedScenarios have entries in the write buffer that the commit omits.
func unchangedScenarios() []ruleScenario {
	locked := program("locked", Guard.on("ab"), Touch.on("ab"), Write.on("b"))
	unlocked := program("unlocked", Lock.on("b"), Get.on("c"), Touch.on("a"), Write.on("b")).fast()
	behind := func(name string, ops ...Op) Program {
		return program(name, append([]Op{Get.on("a"), Touch.on("a")}, ops...)...).fast()
	}
	advance, stamp, write := Advance.on(""), Timestamp.on(""), Write.on("a")
	at := behind("at", stamp, Put.on("a"), GuardAt.on("a"), write)
	again := behind("again", stamp, GuardAt.on("a"), stamp, GuardAt.on("a"), write).goingOn()
	advances := behind("advances", advance, Lock.on("a"), write)
	blind := program("blind", Touch.on("a"), write).blind().fast()
	statement := program("statement", Touch.on("a"), Statement.on("a"), write).fast()
	both := behind("both", Touch.on("b"), stamp, GuardAt.on("ab"), Write.on("b"))
	rewriter := writer("a")
	rewriter.Value = StoredValue
	return []ruleScenario{
		inOneRegion("engine: unchanged, then lock at a timestamp", "a", at, writer("a")).with(Lose),
		inOneRegion("engine: unchanged, then advance and lock", "a", advances, writer("a")),
		inOneRegion("engine: unchanged, then advance and write", "a", behind("write", advance, write), deleter("a")),
		inOneRegion("engine: unchanged, then lock two keys", "a", both, writer("b")).with(Lose, Cancel),
		inOneRegion("engine: unchanged, equal bytes", "a", again, rewriter),
		inOneRegion("engine: unchanged, then a blind write", "", blind, writer("a")),
		inOneRegion("engine: unchanged, then a statement", "", statement, writer("a")),
		inOneRegion("engine: unchanged and locked", "a", locked, writer("a")).with(Lose),
		inOneRegion("engine: unchanged and not locked", "a", unlocked, writer("a")),
	}
}

// boundScenarios have a fast commit with a bound on its timestamp, and a reader that raises the stores' max_ts.
func boundScenarios() []ruleScenario {
	once, twice := writer("ab"), writer("ab")
	once.Bounds, twice.Bounds = 1, 2
	reader := program("reader", Get.on("b"))
	return []ruleScenario{
		inOneRegion("engine: bound, one-phase", "", once, reader).with(Lose, Cancel),
		inTwoRegions("engine: bound, async", "", once, reader).with(Lose, Crash),
		inTwoRegions("engine: bound that is renewed", "", twice, reader).with(Cancel),
	}
}

// timeLimitScenarios have a transaction with CommitWithin in each commit mode, or one that depends on an expiry. After
// the oracle's time has advanced, a reader raises the stores' max_ts, or pushes the primary's min_commit_ts, beyond the
// limit.
func timeLimitScenarios() []ruleScenario {
	causal, bounded := writer("ab"), writer("ab")
	causal.Causal, bounded.Bounds = true, 2
	reader := program("reader", Get.on("b"))
	list := []ruleScenario{
		inOneRegion("time limit, one-phase", "", writer("ab"), reader),
		inTwoRegions("time limit, async", "", writer("ab"), reader),
		inTwoRegions("time limit, two-phase", "", program("write ab", Write.on("ab")), reader),
		inOneRegion("time limit, causal", "", causal, reader),
		inOneRegion("time limit, pessimistic", "", program("lock a", Lock.on("a"), Write.on("ab")).fast(), reader),
		inOneRegion("time limit, pipelined", "", program("load", Flush.on("a"), Write.on("ab")), reader),
		inOneRegion("time limit, serializable", "", serializable("skew", Get.on("a"), Write.on("b")), reader),
		inOneRegion("time limit and a bound", "", bounded, reader),
	}
	renewal, moved := writer("ab"), serializable("moved", Get.on("a"), LockIfExists.on("b"), Write.on(""))
	renewal.Expires, moved.Expires = true, true
	list = append(list,
		inTwoRegions("time limit of an expiry", "", renewal, reader),
		inOneRegion("time limit of an expiry, no writes", "a", moved, reader))
	for i := range list {
		c := &list[i]
		c.clients[0].CommitWithin = !c.clients[0].Expires
		c.quick, c.large, c.pairs = []Fault{Expire}, true, [][2]Fault{{Lose, Expire}, {Crash, Expire}, {Expire, Cancel}}
	}
	return list
}
