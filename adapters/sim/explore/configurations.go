package explore

import "slices"

// scenario is a set of clients that is searched under several fault budgets.
type scenario struct {
	name    string
	clients []Program
	// single selects the suite that searches each fault alone. pairs selects the suite that searches each pair of faults.
	single, pairs suite
	// bounds are the start keys of all regions but the first. Nil means "b".
	bounds []string
	// stored are the keys that exist initially.
	stored []string
	// probes and claims are those of [Config].
	probes, claims bool
}

// suite selects the short or the long search. The long suite includes the short one.
type suite uint8

const (
	short suite = iota
	long
	never
)

// singles returns the faults that are injected alone and in pairs.
func singles() []Fault { return []Fault{Lose, Duplicate, Crash, Split, Transfer, Expire, Cancel, Late} }

func scenarios() []scenario {
	writeBoth := Program{Name: "write a b", Ops: []Op{{Write, []string{"a", "b"}}}}
	writeTail := Program{Name: "write b c", Ops: []Op{{Write, []string{"b", "c"}}}}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	readBatch := Program{Name: "batch get a b", Ops: []Op{{BatchGet, []string{"a", "b"}}}}
	addToBoth := Program{Name: "get a, write a b", Ops: []Op{{Get, []string{"a"}}, {Write, []string{"a", "b"}}}}
	return []scenario{
		{name: "two writers", clients: []Program{writeBoth, writeBoth}, pairs: long},
		{name: "writers of a b and of b c", clients: []Program{writeBoth, writeTail}},
		{name: "two who read and write", clients: []Program{addToBoth, addToBoth}, pairs: long},
		{name: "writer and reader", clients: []Program{writeBoth, readBoth}},
		{name: "writer and batch reader", clients: []Program{writeBoth, readBatch}, pairs: long},
	}
}

// fastScenarios use one-phase commit if all keys are in one region, and async commit otherwise.
func fastScenarios() []scenario {
	fastBoth := Program{Name: "write a b fast", Ops: []Op{{Write, []string{"a", "b"}}}, Fast: true}
	fastTail := Program{Name: "write b c fast", Ops: []Op{{Write, []string{"b", "c"}}}, Fast: true}
	writeBoth := Program{Name: "write a b", Ops: []Op{{Write, []string{"a", "b"}}}}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	return []scenario{
		{name: "one-phase writers", clients: []Program{fastBoth, fastBoth}, bounds: []string{}},
		{name: "one-phase writer and reader", clients: []Program{fastBoth, readBoth}, bounds: []string{}},
		{name: "async and one-phase writer", clients: []Program{fastBoth, fastTail}, pairs: long},
		{name: "async writer and reader", clients: []Program{fastBoth, readBoth}, pairs: long},
		{name: "async writers", clients: []Program{fastBoth, fastBoth}, single: long, pairs: never},
		{name: "async and two-phase writer", clients: []Program{fastBoth, writeBoth}, single: long, pairs: never},
	}
}

// lockingScenarios have pessimistic transactions.
func lockingScenarios() []scenario {
	lockBoth := Program{Name: "lock a b, write a b", Ops: []Op{{Lock, []string{"a", "b"}}, {Write, []string{"a", "b"}}}}
	lockOne := Program{Name: "lock a, write a b", Ops: []Op{{Lock, []string{"a"}}, {Write, []string{"a", "b"}}}}
	upwards := Program{Name: "lock a, lock b, write a", Ops: []Op{
		{Lock, []string{"a"}}, {Lock, []string{"b"}}, {Write, []string{"a"}},
	}}
	downwards := Program{Name: "lock b, lock a, write b", Ops: []Op{
		{Lock, []string{"b"}}, {Lock, []string{"a"}}, {Write, []string{"b"}},
	}}
	writeBoth := Program{Name: "write a b", Ops: []Op{{Write, []string{"a", "b"}}}}
	fastBoth := Program{Name: "write a b fast", Ops: []Op{{Write, []string{"a", "b"}}}, Fast: true}
	lockAll := Program{Name: "lock a b c, write a", Ops: []Op{{Lock, []string{"a", "b", "c"}}, {Write, []string{"a"}}}}
	lockMiddle := Program{Name: "lock b, write b", Ops: []Op{{Lock, []string{"b"}}, {Write, []string{"b"}}}}
	return []scenario{
		{name: "locks of two keys", clients: []Program{lockBoth, lockBoth}, pairs: long},
		{name: "locks of one key of two", clients: []Program{lockOne, lockOne}, pairs: never},
		{name: "locks in opposite orders", clients: []Program{upwards, downwards}, pairs: long},
		{
			name: "locks of three keys and of one", clients: []Program{lockAll, lockMiddle}, pairs: never,
			bounds: []string{"b", "c"},
		},
		{name: "locks and two-phase writer", clients: []Program{lockBoth, writeBoth}, single: long, pairs: never},
		{name: "locks and async writer", clients: []Program{lockBoth, fastBoth}, single: long, pairs: never},
	}
}

// sharingScenarios have transactions that share the lock of a key.
func sharingScenarios() []scenario {
	child := Program{Name: "lock a, share b, write a", Ops: []Op{
		{Lock, []string{"a"}}, {Share, []string{"b"}}, {Write, []string{"a"}},
	}}
	parent := Program{Name: "lock b, write b", Ops: []Op{{Lock, []string{"b"}}, {Write, []string{"b"}}}}
	writeOne := Program{Name: "write b", Ops: []Op{{Write, []string{"b"}}}}
	sibling := Program{Name: "lock c, share b, write c", Ops: []Op{
		{Lock, []string{"c"}}, {Share, []string{"b"}}, {Write, []string{"c"}},
	}}
	return []scenario{
		{name: "shared lock and lock", clients: []Program{child, parent}, pairs: long},
		{name: "shared lock and two-phase writer", clients: []Program{child, writeOne}, pairs: never},
		{name: "two who share a lock", clients: []Program{child, sibling}, pairs: never},
	}
}

// statementScenarios have pessimistic transactions with fair locking.
func statementScenarios() []scenario {
	statement := Program{Name: "statement a, write a b", Ops: []Op{
		{Statement, []string{"a"}}, {Write, []string{"a", "b"}},
	}}
	attempt := Program{Name: "lock a, attempt b, write a", Ops: []Op{
		{Lock, []string{"a"}}, {Attempt, []string{"b"}}, {Write, []string{"a"}},
	}}
	writeFirst := Program{Name: "write a", Ops: []Op{{Write, []string{"a"}}}}
	writeSecond := Program{Name: "write b", Ops: []Op{{Write, []string{"b"}}}}
	return []scenario{
		{name: "statement and two-phase writer", clients: []Program{statement, writeFirst}, pairs: never},
		{name: "statement without its key", clients: []Program{attempt, writeSecond}, pairs: never},
		{name: "two statements", clients: []Program{statement, statement}, single: long, pairs: never},
	}
}

// fastLockingScenarios have pessimistic transactions that use one-phase or async commit.
func fastLockingScenarios() []scenario {
	lockBoth := Program{
		Name: "lock a b, write a b fast", Ops: []Op{{Lock, []string{"a", "b"}}, {Write, []string{"a", "b"}}}, Fast: true,
	}
	lockOne := Program{
		Name: "lock a, write a b fast", Ops: []Op{{Lock, []string{"a"}}, {Write, []string{"a", "b"}}}, Fast: true,
	}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	return []scenario{
		{name: "locks of two keys, one-phase", clients: []Program{lockBoth, lockBoth}, pairs: long, bounds: []string{}},
		{name: "locks of one key of two, one-phase", clients: []Program{lockOne, lockOne}, pairs: never, bounds: []string{}},
		{name: "locks, one-phase, and reader", clients: []Program{lockOne, readBoth}, pairs: never, bounds: []string{}},
		{name: "locks of two keys, async", clients: []Program{lockBoth, lockBoth}, single: long, pairs: long},
		{name: "locks, async, and reader", clients: []Program{lockOne, readBoth}, pairs: never},
	}
}

// largeScenario is too large for pairs of faults and for the short suite.
func largeScenario() scenario {
	list := scenarios()
	writers, readers := list[1].clients, list[3].clients
	return scenario{name: "two writers and a reader", clients: []Program{writers[0], writers[1], readers[1]}}
}

// stateLimit is far above the number of states of any committed configuration.
const stateLimit = 30_000_000

// Configurations returns the committed configurations: each scenario without faults and with each single fault, and
// most scenarios with each pair of faults. quick omits the slow configurations.
func Configurations(quick bool) []Config {
	list := slices.Concat(suiteConfigs(short), heartbeats(), releaseConfigs(), lostLockConfigs(short), ruleConfigs(short),
		serializableConfigs(short))
	if quick {
		return list
	}
	for _, c := range scenarios()[:2] {
		for _, f := range singles() {
			list = append(list, c.config(1, f))
		}
	}
	list = slices.Concat(list, suiteConfigs(long), lostLockConfigs(long), ruleConfigs(long), serializableConfigs(long))
	three := largeScenario()
	return append(list, three.singleFaults()...)
}

func allCasts() []scenario {
	return slices.Concat(scenarios(), fastScenarios(), lockingScenarios(), fastLockingScenarios(),
		sharingScenarios(), statementScenarios())
}

// suiteConfigs returns the configurations that a suite adds.
func suiteConfigs(f suite) []Config {
	var list []Config
	for _, c := range allCasts() {
		if c.single == f {
			list = append(list, c.singleFaults()...)
		}
		if c.pairs == f {
			list = append(list, c.pairwise()...)
		}
	}
	return list
}

// singleFaults returns the scenario's configurations without faults and with each single fault.
func (c *scenario) singleFaults() []Config {
	list := []Config{c.config(0)}
	for _, f := range singles() {
		list = append(list, c.config(0, f))
	}
	return list
}

// pairwise returns the scenario's configurations with each pair of faults. These configurations do not split a region
// that holds all keys, because the scenarios with two regions cover that case.
func (c *scenario) pairwise() []Config {
	var list []Config
	faults := singles()
	if c.bounds != nil {
		faults = slices.DeleteFunc(faults, func(f Fault) bool { return f == Split })
	}
	for i, f := range faults {
		for _, g := range faults[i:] {
			list = append(list, c.config(0, f, g))
		}
	}
	return list
}

// config returns one configuration of the scenario. polls sets [Config].Polls.
func (c *scenario) config(polls uint8, budget ...Fault) Config {
	config := Config{
		Clients: c.clients, Bounds: []string{"b"}, Peers: 1, Polls: polls, Limit: stateLimit, Stored: c.stored,
		probes: c.probes, claims: c.claims,
	}
	for _, f := range budget {
		config.Budget[f]++
	}
	if c.bounds != nil {
		config.Bounds = c.bounds
	}
	if slices.Contains(budget, Split) {
		config.Bounds, config.SplitAt = nil, "b"
	}
	if slices.Contains(budget, Transfer) {
		config.Peers = 2
	}
	config.Name = c.name + ": " + config.Budget.String()
	if polls > 0 {
		config.Name += ", polling"
	}
	return config
}

// heartbeats are the configurations in which writers send heartbeats.
func heartbeats() []Config {
	var list []Config
	twoWriters := scenarios()[0]
	for _, f := range []Fault{Lose, Expire} {
		config := twoWriters.config(0, f)
		config.Beats = 1
		config.Name += ", heartbeat"
		list = append(list, config)
	}
	return list
}

// releaseConfigs returns the configurations that run on TiKV 8.5, which reports TxnLockNotFound only as the text of a
// retryable error. Their faults lead a commit to that error: its locks expire, and it may have lost a response before.
func releaseConfigs() []Config {
	twoRegions := scenarios()[3]
	oneRegion := scenario{name: "writer and reader in one region", clients: twoRegions.clients, bounds: []string{}}
	list := []Config{twoRegions.config(0, Lose, Expire), oneRegion.config(0, Lose, Expire)}
	for i := range list {
		list[i].TiKV85 = true
		list[i].Name += ", TiKV 8.5"
	}
	return list
}

// lostLockConfigs returns the configurations in which a store loses its in-memory pessimistic locks. The locks can be
// acquired again by the prewrites of an immediate commit, by the late requests of a statement, or, for the primary of a
// running transaction, by the heartbeat. The long suite combines the loss with each other fault.
func lostLockConfigs(f suite) []Config {
	goesOn := Program{Name: "lock a, lock b, write a b", Kept: true, Ops: []Op{
		{Lock, []string{"a"}}, {Lock, []string{"b"}}, {Write, []string{"a", "b"}},
	}}
	lockOne := Program{Name: "lock a, write a", Ops: []Op{{Lock, []string{"a"}}, {Write, []string{"a"}}}}
	writeOne := Program{Name: "write a", Ops: []Op{{Write, []string{"a"}}}}
	both := lockingScenarios()[0]
	writer := scenario{name: "lost primary and two-phase writer", clients: []Program{goesOn, writeOne}, bounds: []string{}}
	locker := scenario{name: "lost primary and lock", clients: []Program{goesOn, lockOne}, bounds: []string{}}
	onePhase := program("lock a, get b, write a fast", Lock.on("a"), Get.on("b"), Write.on("a")).fast()
	onePhase.Kept = true
	late := inOneRegion("lost primary and late prewrite", "", onePhase, writeOne.fast())
	statement := statementScenarios()[0]
	var list []Config
	if f == short {
		list = []Config{
			both.config(0, Forget), statement.config(0, Forget), statement.config(0, Forget, Lose), writer.config(0, Forget),
			locker.config(0, Forget), late.config(0, Forget, Lose),
		}
	} else {
		for _, other := range append(singles(), Forget) {
			list = append(list, both.config(0, Forget, other), writer.config(0, Forget, other))
			if other != Lose {
				list = append(list, statement.config(0, Forget, other))
			}
		}
	}
	for i := range list {
		if list[i].Clients[0].Kept {
			list[i].Beats = 1
		}
	}
	return list
}
