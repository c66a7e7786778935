package explore

import "slices"

// The scenarios in this file target serializable transactions. Each writer is serializable or writes blindly, so the
// whole history must have a serial order.

// serialScenario is a scenario with serializable transactions. anomaly is set if it can violate serializability under
// snapshot isolation. oneCommits is set if some transaction must commit unless there is a fault.
type serialScenario struct {
	ruleScenario
	anomaly, oneCommits bool
}

// serializable returns a serializable program that may use fast commits.
func serializable(name string, ops ...Op) Program {
	p := program(name, ops...).fast()
	p.Serializable = true
	return p
}

// skewScenarios have two transactions, each of which writes what the other reads.
func skewScenarios() []serialScenario {
	doctor := func(other, own string) Program { return serializable("doctor "+own, Get.on(other), Write.on(own)) }
	booker := func(seat string) Program { return serializable("book "+seat, Scan.on("ab"), Write.on(seat)) }
	absent := func(other, own string) Program {
		return serializable("absent "+other, InsertAndDelete.on(other), Write.on(own))
	}
	locking := func(other, own string) Program {
		return serializable("lock "+own, Lock.on(own), Get.on(other), Write.on(own))
	}
	first := serializable("first", ScanFirst.on("ac"), Write.on("d"))
	last := serializable("last", ScanLast.on("bd"), Write.on("a"))
	merges := serializable("merges", Put.on("a"), Scan.on("ab"), Write.on(""))
	skew := inOneRegion("write skew", "ab", doctor("a", "b"), doctor("b", "a")).with(Lose, Crash)
	skew.pairs = [][2]Fault{{Lose, Crash}, {Lose, Expire}, {Lose, Cancel}}
	var list []serialScenario
	for _, c := range []ruleScenario{
		skew,
		inOneRegion("write skew and reader", "ab", doctor("a", "b"), doctor("b", "a"), program("reader", Get.on("a"))),
		inOneRegion("write skew of three", "abc", doctor("a", "b"), doctor("b", "c"), doctor("c", "a")),
		inOneRegion("pessimistic write skew", "ab", locking("a", "b"), locking("b", "a")),
		inTwoRegions("phantom", "", booker("a"), booker("b")).with(Lose, Crash),
		inOneRegion("limited scans", "bc", first, last),
		inOneRegion("scan of an own write", "", merges, doctor("a", "b")),
	} {
		// With three transactions (c.large), all may abort: one of them can find the oldest transaction's lock expired while
		// that transaction is in a backoff.
		list = append(list, serialScenario{c, true, !c.large})
	}
	retry := serializable("retry", Scan.on("ab"), Write.on("ab"))
	retry.conflictKey = "b"
	list = append(list, serialScenario{ruleScenario: inTwoRegions("retry of a common key", "", retry, doctor("a", "b"))})
	// In the following scenarios the two transactions prewrite a common key, so both can abort. The older transaction's
	// prewrite fails at the younger one's lock, while the younger one's validation fails at the older one's lock. Waiting
	// would not help the older transaction, which would then meet a rollback record.
	return append(list,
		serialScenario{inTwoRegions("insert that is deleted", "", absent("a", "b"), absent("b", "a")), true, false},
		serialScenario{inTwoRegions("common key", "", doctor("c", "ab"), doctor("b", "a")), false, false})
}

// rivalScenarios have one serializable transaction that runs concurrently with blind writers and readers.
func rivalScenarios() []serialScenario {
	copies := serializable("copy a to c", Get.on("a"), Write.on("c"))
	counts := serializable("count a b", Scan.on("ab"), Write.on("c"))
	twoPhases, causal := program("write a b", Write.on("ab")), writer("a")
	causal.Causal = true
	reader := program("reader", BatchGet.on("ac"))
	updates := serializable("update a", Get.on("a"), Write.on("a"))
	moved := serializable("moved", Get.on("a"), LockIfExists.on("b"), Write.on(""))
	relocks := serializable("relock a", Get.on("a"), Lock.on("a"), Write.on("a"))
	rerun := serializable("rerun", Get.on("b"), Statement.on("a"), Write.on("a"))
	retry := serializable("retry", Reserve.on("a"), Scan.on("ab"), Guard.on("a"), Write.on("a"))
	unused := serializable("unused", Reserve.on("a"), Get.on("ab"), Write.on("c"))
	list := []serialScenario{{ruleScenario: inOneRegion("read-only anomaly", "ac", copies, writer("a"), reader)}}
	list[0].anomaly = true
	for _, c := range []ruleScenario{
		inOneRegion("one-phase rival", "a", copies, writer("a")).with(Lose, Crash),
		inOneRegion("causal rival", "a", counts, causal),
		inTwoRegions("async rival", "a", copies, writer("ab")),
		inTwoRegions("two-phase rival", "a", copies, twoPhases),
		inOneRegion("pessimistic rival", "a", copies, program("lock a", Guard.on("a"), Write.on("a"))),
		inOneRegion("rival of a written key", "a", counts, writer("ac")),
		inOneRegion("reads that are written", "a", updates, writer("a")).with(Lose),
		inOneRegion("read, then lock", "a", relocks, writer("a")),
		inOneRegion("no writes, two timestamps", "ab", moved, deleter("ab")),
		inOneRegion("statement that is run again", "ab", rerun, writer("ab")),
		inOneRegion("reserve, read, then lock", "a", retry, writer("ab")).with(Lose),
		inOneRegion("reserved key that is only read", "a", unused, writer("ab")),
	} {
		list = append(list, serialScenario{ruleScenario: c})
	}
	return list
}

func serialScenarios() []serialScenario { return slices.Concat(skewScenarios(), rivalScenarios()) }

func (c *serialScenario) config(polls uint8, faults ...Fault) Config {
	config := c.scenario.config(polls, faults...)
	config.Name, config.SerialOrder, config.oneCommits = "serializable: "+config.Name, true, c.oneCommits
	return config
}

// serializableConfigs returns the configurations of the serializable scenarios for a suite. The short suite runs each
// scenario without faults and with each of its quick faults. The long suite adds each other single fault (only a crash
// if there are three transactions), the scenario's pairs of faults, and a configuration with [Config].Polls set to 1.
func serializableConfigs(f suite) []Config {
	var list []Config
	for _, c := range serialScenarios() {
		faults := singles()
		if c.large {
			faults = []Fault{Crash}
		} else if c.clients[0].expand().Pessimistic {
			faults = append(faults, Forget)
		}
		if c.large == (f != short) {
			list = append(list, c.config(1))
		}
		if f == short {
			list, faults = append(list, c.config(0)), c.quick
		} else {
			faults = slices.DeleteFunc(faults, func(f Fault) bool { return slices.Contains(c.quick, f) })
			for _, pair := range c.pairs {
				list = append(list, c.config(0, pair[:]...))
			}
		}
		for _, fault := range faults {
			list = append(list, c.config(0, fault))
		}
	}
	return list
}

// Anomalies returns the configurations that show what snapshot isolation allows. They are serializable scenarios of
// [Configurations] with Serializable turned off in every program. The search of each ends with the violation
// [NoSerialOrder].
func Anomalies() []Config {
	var list []Config
	for _, c := range serialScenarios() {
		if !c.anomaly {
			continue
		}
		config := c.config(0)
		config.Name, config.oneCommits, config.Clients = "snapshot isolation: "+c.name, false, slices.Clone(c.clients)
		for i := range config.Clients {
			config.Clients[i].Serializable = false
		}
		list = append(list, config)
	}
	return list
}
