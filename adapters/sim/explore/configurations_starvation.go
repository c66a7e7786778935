package explore

// The scenarios in this file have readers that push a two-phase commit, or must wait for it.

// starvationScenarios have a reader at four timestamps, which can make a store refuse four commit timestamps. The
// restartable commit then aborts. The plain one aborts if its deadline has passed, and otherwise tries a fifth time.
func starvationScenarios() []ruleScenario {
	get, advance := Get.on("a"), Advance.on("")
	reader := program("reader", get, advance, get, advance, get, advance, get)
	plain := program("write a", Write.on("a"))
	restartable := plain
	restartable.restartable = true
	list := []ruleScenario{
		inOneRegion("starved, restartable", "", restartable, reader).with(Lose),
		inOneRegion("starved, plain", "", plain, reader).with(Late),
	}
	list[0].large, list[0].pairs = true, [][2]Fault{{Lose, Cancel}}
	list[1].large, list[1].pairs = true, [][2]Fault{{Lose, Late}}
	return list
}

// blockingScenarios have a writer with BlockReaders.
func blockingScenarios() []ruleScenario {
	reader := program("reader", Get.on("ba"))
	twoPhase := program("write ab", Write.on("ab"))
	locking := program("lock a", Lock.on("a"), Write.on("ab"))
	fallsBack := writer("ab")
	fallsBack.Bounds = 2
	list := []ruleScenario{
		inTwoRegions("blocked readers, two-phase", "", twoPhase, reader).with(Lose, Crash, Expire),
		inTwoRegions("blocked readers, pessimistic", "", locking, reader).with(Lose, Forget),
		inOneRegion("blocked readers, statement", "", program("statement", Statement.on("a"), Write.on("a")), writer("a")),
		inTwoRegions("blocked readers, async with a fallback", "", fallsBack, reader),
		inOneRegion("blocked readers, and serializable", "", twoPhase, serializable("skew", Get.on("a"), Write.on("c"))),
	}
	for i := range list {
		list[i].clients[0].BlockReaders, list[i].large = true, true
	}
	return list
}
