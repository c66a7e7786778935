package explore

// batchScenarios have the shared commit of a batch, which aborts once it is overdue, unless it may have committed.
func batchScenarios() []ruleScenario {
	reader := program("reader", Get.on("ba"))
	list := []ruleScenario{
		inOneRegion("shared commit, one-phase", "", writer("ab"), writer("b")).with(Lose),
		inTwoRegions("shared commit, two regions, and reader", "", writer("ab"), reader).with(Lose, Crash, Expire),
		inTwoRegions("shared commit, two regions, and writer", "", writer("ab"), program("write b", Write.on("b"))),
		inOneRegion("shared commit, validated", "", serializable("skew", Get.on("a"), Write.on("b")), writer("a")).with(Lose),
	}
	for i := range list {
		list[i].clients[0].shared, list[i].large = true, true
	}
	return list
}
