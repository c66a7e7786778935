package explore

import "slices"

// cast is a set of clients that is searched under several budgets.
type cast struct {
	name    string
	clients []Program
	// single is the form of the search in which each fault happens alone, pairs the one in which each pair happens.
	single, pairs form
	// bounds are the keys at which regions begin, but for the first region; nil is "b".
	bounds []string
	// stored are the keys that exist at first.
	stored []string
}

// form is a form of the search: the long one has the configurations of the short one, too.
type form uint8

const (
	short form = iota
	long
	never
)

// singles are the faults that happen one at a time; each two of them happen together.
func singles() []Fault { return []Fault{Lose, Duplicate, Crash, Split, Transfer, Expire, Cancel, Late} }

func casts() []cast {
	writeBoth := Program{Name: "write a b", Ops: []Op{{Write, []string{"a", "b"}}}}
	writeTail := Program{Name: "write b c", Ops: []Op{{Write, []string{"b", "c"}}}}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	readBatch := Program{Name: "batch get a b", Ops: []Op{{BatchGet, []string{"a", "b"}}}}
	addToBoth := Program{Name: "get a, write a b", Ops: []Op{{Get, []string{"a"}}, {Write, []string{"a", "b"}}}}
	return []cast{
		{name: "two writers", clients: []Program{writeBoth, writeBoth}, pairs: long},
		{name: "writers of a b and of b c", clients: []Program{writeBoth, writeTail}},
		{name: "two who read and write", clients: []Program{addToBoth, addToBoth}, pairs: long},
		{name: "writer and reader", clients: []Program{writeBoth, readBoth}},
		{name: "writer and batch reader", clients: []Program{writeBoth, readBatch}, pairs: long},
	}
}

// fastCasts have transactions that their prewrites commit: in one phase if all keys are in one region, otherwise
// asynchronously.
func fastCasts() []cast {
	fastBoth := Program{Name: "write a b fast", Ops: []Op{{Write, []string{"a", "b"}}}, Fast: true}
	fastTail := Program{Name: "write b c fast", Ops: []Op{{Write, []string{"b", "c"}}}, Fast: true}
	writeBoth := Program{Name: "write a b", Ops: []Op{{Write, []string{"a", "b"}}}}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	return []cast{
		{name: "one-phase writers", clients: []Program{fastBoth, fastBoth}, bounds: []string{}},
		{name: "one-phase writer and reader", clients: []Program{fastBoth, readBoth}, bounds: []string{}},
		{name: "async and one-phase writer", clients: []Program{fastBoth, fastTail}, pairs: long},
		{name: "async writer and reader", clients: []Program{fastBoth, readBoth}, pairs: long},
		{name: "async writers", clients: []Program{fastBoth, fastBoth}, single: long, pairs: never},
		{name: "async and two-phase writer", clients: []Program{fastBoth, writeBoth}, single: long, pairs: never},
	}
}

// lockingCasts have pessimistic transactions.
func lockingCasts() []cast {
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
	return []cast{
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

// sharingCasts have transactions that share the lock of a key.
func sharingCasts() []cast {
	child := Program{Name: "lock a, share b, write a", Ops: []Op{
		{Lock, []string{"a"}}, {Share, []string{"b"}}, {Write, []string{"a"}},
	}}
	parent := Program{Name: "lock b, write b", Ops: []Op{{Lock, []string{"b"}}, {Write, []string{"b"}}}}
	writeOne := Program{Name: "write b", Ops: []Op{{Write, []string{"b"}}}}
	sibling := Program{Name: "lock c, share b, write c", Ops: []Op{
		{Lock, []string{"c"}}, {Share, []string{"b"}}, {Write, []string{"c"}},
	}}
	return []cast{
		{name: "shared lock and lock", clients: []Program{child, parent}, pairs: long},
		{name: "shared lock and two-phase writer", clients: []Program{child, writeOne}, pairs: never},
		{name: "two who share a lock", clients: []Program{child, sibling}, pairs: never},
	}
}

// statementCasts have pessimistic transactions with fair locking.
func statementCasts() []cast {
	statement := Program{Name: "statement a, write a b", Ops: []Op{
		{Statement, []string{"a"}}, {Write, []string{"a", "b"}},
	}}
	attempt := Program{Name: "lock a, attempt b, write a", Ops: []Op{
		{Lock, []string{"a"}}, {Attempt, []string{"b"}}, {Write, []string{"a"}},
	}}
	writeFirst := Program{Name: "write a", Ops: []Op{{Write, []string{"a"}}}}
	writeSecond := Program{Name: "write b", Ops: []Op{{Write, []string{"b"}}}}
	return []cast{
		{name: "statement and two-phase writer", clients: []Program{statement, writeFirst}, pairs: never},
		{name: "statement without its key", clients: []Program{attempt, writeSecond}, pairs: never},
		{name: "two statements", clients: []Program{statement, statement}, single: long, pairs: never},
	}
}

// fastLockingCasts have pessimistic transactions that their prewrites commit.
func fastLockingCasts() []cast {
	lockBoth := Program{
		Name: "lock a b, write a b fast", Ops: []Op{{Lock, []string{"a", "b"}}, {Write, []string{"a", "b"}}}, Fast: true,
	}
	lockOne := Program{
		Name: "lock a, write a b fast", Ops: []Op{{Lock, []string{"a"}}, {Write, []string{"a", "b"}}}, Fast: true,
	}
	readBoth := Program{Name: "get a b", Ops: []Op{{Get, []string{"a", "b"}}}}
	return []cast{
		{name: "locks of two keys, one-phase", clients: []Program{lockBoth, lockBoth}, pairs: long, bounds: []string{}},
		{name: "locks of one key of two, one-phase", clients: []Program{lockOne, lockOne}, pairs: never, bounds: []string{}},
		{name: "locks, one-phase, and reader", clients: []Program{lockOne, readBoth}, pairs: never, bounds: []string{}},
		{name: "locks of two keys, async", clients: []Program{lockBoth, lockBoth}, single: long, pairs: long},
		{name: "locks, async, and reader", clients: []Program{lockOne, readBoth}, pairs: never},
	}
}

// crowd is a cast too large for pairs of faults, and for a moment.
func crowd() cast {
	list := casts()
	writers, readers := list[1].clients, list[3].clients
	return cast{name: "two writers and a reader", clients: []Program{writers[0], writers[1], readers[1]}}
}

// limit is far above what any committed configuration needs.
const limit = 30_000_000

// Configurations returns the committed configurations: each cast undisturbed, with each fault alone, and most with each
// pair of faults. quick leaves out what takes more than a moment.
func Configurations(quick bool) []Config {
	list := slices.Concat(ofForm(short), heartbeats(), forgetful(short), ofRules(short))
	if quick {
		return list
	}
	for _, c := range casts()[:2] {
		for _, f := range singles() {
			list = append(list, c.config(1, f))
		}
	}
	list = slices.Concat(list, ofForm(long), forgetful(long), ofRules(long))
	three := crowd()
	return append(list, three.alone()...)
}

func allCasts() []cast {
	return slices.Concat(casts(), fastCasts(), lockingCasts(), fastLockingCasts(), sharingCasts(), statementCasts())
}

// ofForm returns the configurations of all casts that a form of the search adds.
func ofForm(f form) []Config {
	var list []Config
	for _, c := range allCasts() {
		if c.single == f {
			list = append(list, c.alone()...)
		}
		if c.pairs == f {
			list = append(list, c.pairwise()...)
		}
	}
	return list
}

// alone are the configurations of a cast undisturbed and with one fault.
func (c *cast) alone() []Config {
	list := []Config{c.config(0)}
	for _, f := range singles() {
		list = append(list, c.config(0, f))
	}
	return list
}

// pairwise are the configurations of a cast with each two faults. A region that holds all keys is not split there: that
// is what the casts with two regions are for.
func (c *cast) pairwise() []Config {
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

// config is one configuration of a cast, in which a client may look again at a lock so many times.
func (c *cast) config(polls uint8, budget ...Fault) Config {
	config := Config{Clients: c.clients, Bounds: []string{"b"}, Peers: 1, Polls: polls, Limit: limit, Stored: c.stored}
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
	twoWriters := casts()[0]
	for _, f := range []Fault{Lose, Expire} {
		config := twoWriters.config(0, f)
		config.Beats = 1
		config.Name += ", heartbeat"
		list = append(list, config)
	}
	return list
}

// forgetful are the configurations in which a store loses the locks that it keeps in memory: those of a transaction
// that commits at once, whose prewrites take them again, those of a statement, whose late requests could do so, and the
// primary's of a transaction that goes on, whose keeper does. The long form has each other fault beside it.
func forgetful(f form) []Config {
	goesOn := Program{Name: "lock a, lock b, write a b", Kept: true, Ops: []Op{
		{Lock, []string{"a"}}, {Lock, []string{"b"}}, {Write, []string{"a", "b"}},
	}}
	lockOne := Program{Name: "lock a, write a", Ops: []Op{{Lock, []string{"a"}}, {Write, []string{"a"}}}}
	writeOne := Program{Name: "write a", Ops: []Op{{Write, []string{"a"}}}}
	both := lockingCasts()[0]
	writer := cast{name: "lost primary and two-phase writer", clients: []Program{goesOn, writeOne}, bounds: []string{}}
	locker := cast{name: "lost primary and lock", clients: []Program{goesOn, lockOne}, bounds: []string{}}
	onePhase := program("lock a, get b, write a fast", Lock.on("a"), Get.on("b"), Write.on("a")).fast()
	onePhase.Kept = true
	late := inOneRegion("lost primary and late prewrite", "", onePhase, writeOne.fast())
	statement := statementCasts()[0]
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
