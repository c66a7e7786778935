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

// client is the state of one member (a client, its cleaner or its heartbeat), including its in-flight items. It is
// immutable once interned.
type client struct {
	id          uint32
	fingerprint uint64
	program     *Program
	phase       phase
	// op is the index of the current operation. part is the index of the current key, for a Get of several keys or a scan.
	op, part int
	start    ports.Timestamp
	env      sm.Env
	// machine is shared by all client states that differ only in their in-flight items. base is the hash of the machines
	// and the session.
	machine sm.Machine
	base    sm.Hash
	items   []item
	// bypass lists the transactions whose locks the program's reads have bypassed. It is nil after the last read.
	bypass *lock.Bypass
	// statuses is nil until the client has used its status cache.
	statuses *statusCache
	// layout is the content of the client's region cache.
	layout *layout
	// polls and beats count the lock checks and heartbeats made so far, up to Config.Polls and Config.Beats.
	polls, beats uint8
	// retriedAmbiguous is set once an ambiguousBackoff has ended. Only the deadline stops such retries, so the explorer
	// lets the deadline pass during the second ambiguousBackoff.
	retriedAmbiguous bool
	// late is set once the deadline has passed, and canceled once the call's context is cancelled. mayBeUnknown is set
	// after a cancellation or a lost message, which justify an unknown outcome.
	late, canceled, mayBeUnknown bool
	// answered is set once the commit has returned outcome and commitTS.
	answered bool
	outcome  txn.OutcomeKind
	commitTS ports.Timestamp
	// history records the program's operations and their results. statement is the current statement, if any.
	history   history
	statement statement
	// session is the session of an open pessimistic transaction, shared between states like machine. action is the
	// session's action in progress, or Done.
	session *pessimistic.Session
	action  pessimistic.Kind
	// primaries counts requests for a first lock, up to 2. A value of 2 means that the transaction has abandoned a
	// primary.
	primaries uint8
	// relocked is set once the heartbeat has requested the primary lock again.
	relocked bool
	// jobs run in the background. awaited is the number of the job that the current call waits for, or 0.
	jobs    []job
	awaited int
	// generation is the generation that a pipelined transaction is flushing, or 0.
	generation uint64
	// target is the transaction that an operator aborts. outcome and commitTS then describe the target.
	target target
}

type phase uint8

const (
	waiting phase = iota
	running
	finished
	crashed
)

// item is an in-flight request, reply, timer or timestamp request of a client.
type item struct {
	kind itemKind
	tok  ports.Tok
	// job is the number of the job that waits for the item.
	job int
	// request is the in-flight request, or the request that reply responds to.
	request *request
	reply   *reply
	timer   timerKind
}

type itemKind uint8

const (
	// requestItem is a request in flight whose sender waits for the reply.
	requestItem itemKind = iota
	// lateItem is a request that may still reach a store, although its sender no longer waits for the reply.
	lateItem
	replyItem
	timerItem
	// oracleItem is a timestamp request.
	oracleItem
)

type timerKind uint8

const (
	// retryBackoff precedes the retry of a failed request.
	retryBackoff timerKind = iota
	// pollBackoff precedes another check of a lock.
	pollBackoff
	// heartbeatTimer precedes a heartbeat.
	heartbeatTimer
	// ambiguousBackoff precedes the retry of a prewrite that may have been applied despite its error.
	ambiguousBackoff
	// claimTimer ends the wait for another check of the same secondaries, whose claim has then expired.
	claimTimer
	// abortTimer makes a shared commit overdue.
	abortTimer
)

// abortAt is the instant of an abortTimer, which no other timer has.
const abortAt = deadline - 1

func timerKindOf(name string) timerKind {
	switch name {
	case "":
		return heartbeatTimer
	case backoff.TxnLock.String(), backoff.TxnLockFast.String(), backoff.TxnNotFound.String():
		return pollBackoff
	case backoff.StaleCommand.String():
		return ambiguousBackoff
	}
	return retryBackoff
}

// clone returns a mutable copy that still shares its machines and session with c.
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
	case *read.ScanPage:
		return cloned[read.ScanPage](m)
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

// abandon removes the items for which waits returns false. Abandoned requests become late items, because they may still
// reach their stores.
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

// internClient removes the items that a new client state no longer waits for, computes its fingerprint, and returns the
// canonical copy. stepped reports whether a machine has changed since the client was cloned.
func (x *Explorer) internClient(c *client, stepped bool) *client {
	if c.phase != running {
		c.abandon(func(*item) bool { return false })
		c.base, c.env, c.layout, c.bypass, c.statuses = *sm.NewHash(), sm.Env{}, nil, nil, nil
	} else if stepped {
		c.hashMachines()
		c.abandon(c.awaits)
	}
	h := c.base
	if c.layout != nil {
		h.Uint(c.layout.fingerprint)
	}
	h.Int(x.programIDs[c.program])
	h.Uint(uint64(c.phase))
	h.Int(c.op)
	h.Int(c.part)
	h.TS(c.start)
	c.bypass.Fingerprint(&h)
	c.statuses.fingerprint(&h)
	h.Uint(uint64(c.polls))
	h.Uint(uint64(c.beats))
	for _, flag := range []bool{c.late, c.canceled, c.mayBeUnknown, c.answered, c.relocked, c.retriedAmbiguous} {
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
		sum += c.items[i].fingerprint(h)
	}
	c.fingerprint = fold(c.fingerprint, sum)
	if same := x.clients[c.fingerprint]; same != nil {
		return same
	}
	if len(x.clients) == maxCachedClients {
		clear(x.clients)
		clear(x.edges)
	}
	x.lastClient++
	c.id = x.lastClient
	x.clients[c.fingerprint] = c
	return c
}

// hashMachines computes c.base, the hash of the client's state machines and session.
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

// awaits reports whether an item's state machine still waits for it.
func (c *client) awaits(it *item) bool {
	switch c.machineOf(it.job).(type) {
	case *txn.Acquire, *txn.KeepAlive: // after a failure these machines still wait for all replies
		return true
	}
	return hashedGen(c.base, it.tok.Gen)
}

// hashedGen reports whether h has already hashed a token generation, which means that the machine waits for that token.
func hashedGen(h sm.Hash, gen uint32) bool {
	unknown := h
	h.Gen(gen)
	unknown.Gen(math.MaxUint32)
	return h.Sum() != unknown.Sum()
}

// fingerprint returns the item's fingerprint. h is the hash of its client.
func (it *item) fingerprint(h sm.Hash) uint64 {
	h.Uint(uint64(it.kind))
	h.Uint(uint64(it.timer))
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

// removeItem removes and returns the i-th item.
func (c *client) removeItem(i int) item {
	it := c.items[i]
	c.items = slices.Delete(c.items, i, i+1)
	return it
}
