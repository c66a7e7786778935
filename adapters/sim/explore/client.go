package explore

import (
	"math"
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// client is a client, or the cleaner or the keeper of one, with everything of it that is in flight. Immutable once
// settled, and kept once each.
type client struct {
	id          uint32
	fingerprint uint64
	program     *Program
	phase       phase
	// op is the operation that is performed, part the key of it where it reads one by one.
	op, part int
	start    ports.Timestamp
	env      sm.Env
	// machine is shared by all clients that differ in nothing but what is in flight; base is the hash of the
	// machines and the session.
	machine sm.Machine
	base    sm.Hash
	items   []item
	// layout is the content of its region table.
	layout *layout
	// polls and beats were made, of those that are free to come at any time.
	polls, beats uint8
	// repeated: a doubtPause has ended. Only time ends such repetitions, so that the deadline passes during the next one.
	repeated bool
	// late: the deadline has passed. left: the context of the call has ended. doubted: one of the two, or a lost
	// message, allows an unknown outcome.
	late, left, doubted bool
	// answered: the commit has returned outcome and commitTS.
	answered bool
	outcome  txn.OutcomeKind
	commitTS ports.Timestamp
	// history is what the program has done and seen, statement where it is in one.
	history   history
	statement statement
	// session is that of a pessimistic transaction until it is closed; it is shared like machine. action is the one that
	// is performed for it, Done if none is.
	session *pessimistic.Session
	action  pessimistic.Kind
	// primaries counts the requests for a first lock, up to 2: then the transaction has given up a primary.
	primaries uint8
	// relocked: its keeper has requested the lock on the primary again.
	relocked bool
	// jobs go on in the background. awaited is the one for which the current call waits, 0 if none.
	jobs    []job
	awaited int
	// generation is the one that a pipelined transaction flushes, 0 if none.
	generation uint64
	// target is the transaction that an operator aborts. outcome and commitTS are then about that one.
	target target
}

type phase uint8

const (
	waiting phase = iota
	running
	finished
	crashed
)

// item is something of a client that is in flight.
type item struct {
	kind itemKind
	tok  ports.Tok
	// job is the one that awaits it.
	job int
	// request is what is on its way, or what reply answers.
	request *request
	reply   *reply
	pause   pauseKind
}

type itemKind uint8

const (
	// requestItem is on its way to a store, and its sender waits for the reply.
	requestItem itemKind = iota
	// lateItem may reach a store, and its reply is not awaited.
	lateItem
	replyItem
	timerItem
	// oracleItem is a question for a timestamp.
	oracleItem
)

type pauseKind uint8

const (
	// retryPause comes before a request is sent again because of a fault.
	retryPause pauseKind = iota
	// pollPause comes before another look at a lock.
	pollPause
	// beatPause comes before a heartbeat.
	beatPause
	// doubtPause comes before a prewrite is repeated whose error has left its outcome in doubt.
	doubtPause
)

func pauseOf(name string) pauseKind {
	switch name {
	case "":
		return beatPause
	case backoff.TxnLock.String(), backoff.TxnLockFast.String(), backoff.TxnNotFound.String():
		return pollPause
	case backoff.StaleCommand.String():
		return doubtPause
	}
	return retryPause
}

// clone returns a copy that may be changed, but for its machines and its session.
func (c *client) clone() *client {
	n := *c
	n.items, n.jobs = slices.Clone(c.items), slices.Clone(c.jobs)
	return &n
}

// cloneMachine returns a copy of a machine that may be stepped.
func cloneMachine(m sm.Machine) sm.Machine {
	switch m := m.(type) {
	case *txn.Commit:
		return cloned[txn.Commit](m)
	case *txn.Acquire:
		return cloned[txn.Acquire](m)
	case *txn.Release:
		return cloned[txn.Release](m)
	case *txn.KeepAlive:
		return cloned[txn.KeepAlive](m)
	case *txn.Load:
		return cloned[txn.Load](m)
	case *read.Timestamp:
		return cloned[read.Timestamp](m)
	case *read.Get:
		return cloned[read.Get](m)
	case *read.BatchGet:
		return cloned[read.BatchGet](m)
	case *lock.Cleaner:
		return cloned[lock.Cleaner](m)
	case *lock.Inquiry:
		return cloned[lock.Inquiry](m)
	}
	return m
}

func cloned[T any, P sm.Cloneable[T]](m P) P {
	var c P = new(T)
	m.CloneInto(c)
	return c
}

// abandon removes what is not awaited any more; its requests may still reach their stores.
func (c *client) abandon(waits func(*item) bool) {
	kept := c.items[:0]
	for i, it := range c.items {
		switch {
		case it.kind == lateItem || waits(&c.items[i]):
		case it.kind == requestItem:
			it = item{kind: lateItem, request: it.request}
		default:
			continue
		}
		kept = append(kept, it)
	}
	clear(c.items[len(kept):])
	c.items = kept
}

// settle completes a new state of a client: it removes items that are not awaited, and returns the equal client that
// was kept before, if any. stepped: the machine has changed since the client was copied.
func (x *Explorer) settle(c *client, stepped bool) *client {
	if c.phase != running {
		c.abandon(func(*item) bool { return false })
		c.base, c.env, c.layout = *sm.NewHash(), sm.Env{}, nil
	} else if stepped {
		c.hashMachines()
		c.abandon(c.awaits)
	}
	h := c.base
	if c.layout != nil {
		h.Uint(c.layout.fingerprint)
	}
	h.Text(c.program.Name)
	h.Uint(uint64(c.phase))
	h.Int(c.op)
	h.Int(c.part)
	h.TS(c.start)
	h.Uint(uint64(c.polls))
	h.Uint(uint64(c.beats))
	for _, flag := range []bool{c.late, c.left, c.doubted, c.answered, c.relocked, c.repeated} {
		h.Bool(flag)
	}
	h.Uint(uint64(c.outcome))
	h.TS(c.commitTS)
	c.history.fingerprint(&h)
	c.statement.fingerprint(&h)
	h.Uint(uint64(c.action))
	h.Int(c.awaited)
	h.Uint(uint64(c.primaries))
	h.Uint(c.generation)
	h.TS(c.target.start)
	h.Text(c.target.primary)
	c.fingerprint = mix(h.Sum())
	sum := uint64(0)
	for i := range c.items {
		sum += c.items[i].print(h)
	}
	c.fingerprint = fold(c.fingerprint, sum)
	if same := x.clients[c.fingerprint]; same != nil {
		return same
	}
	if len(x.clients) == rememberedClients {
		clear(x.clients)
		clear(x.edges)
	}
	x.lastClient++
	c.id = x.lastClient
	x.clients[c.fingerprint] = c
	return c
}

// hashMachines computes base.
func (c *client) hashMachines() {
	c.base = *sm.NewHash()
	if c.machine != nil {
		c.machine.Fingerprint(&c.base)
	}
	for i := range c.jobs {
		c.jobs[i].fingerprint(&c.base)
	}
	if c.session != nil {
		c.session.Fingerprint(&c.base)
	}
}

// awaits reports whether the machine that an item belongs to still waits for it.
func (c *client) awaits(it *item) bool {
	switch c.machineOf(it.job).(type) {
	case *txn.Acquire, *txn.KeepAlive: // after a failure they await the replies to all of their requests
		return true
	}
	return known(c.base, it.tok.Gen)
}

// known reports whether a generation was met by a hash: the machine waits for it.
func known(h sm.Hash, gen uint32) bool {
	unknown := h
	h.Gen(gen)
	unknown.Gen(math.MaxUint32)
	return h.Sum() != unknown.Sum()
}

// print is the fingerprint of an item of the client whose hash is given.
func (it *item) print(h sm.Hash) uint64 {
	h.Uint(uint64(it.kind))
	h.Uint(uint64(it.pause))
	h.Int(it.job)
	h.Gen(it.tok.Gen)
	switch it.kind {
	case requestItem, lateItem:
		h.Uint(it.request.fingerprint)
	case replyItem:
		h.Uint(it.reply.fingerprint)
	case timerItem, oracleItem:
	}
	return mix(h.Sum())
}

// take removes an item.
func (c *client) take(i int) item {
	it := c.items[i]
	c.items = slices.Delete(c.items, i, i+1)
	return it
}
