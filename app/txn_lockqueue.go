package app

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// lockQueues let the transactions of a client request the same keys one after the other. A store wakes all requests
// that wait for a lock when it is released; all but one would begin to wait again, so that the requests grow with the
// square of the waiters. It also serves them in the order in which their transactions began, not in that of the calls.
//
// A transaction that holds no locks cannot be part of a deadlock. Those that hold locks have a queue of their own, so
// that they do not keep these locks behind all the others. A wait in that queue may be part of a deadlock, which only
// the stores can find: if it stands still for stillTime, its calls leave it and ask the store. Statements that hold
// locks, and calls for shared locks, wait at the store, which grants the lock to them.
//
// A call queues only behind calls that need exactly its keys and its resource group, so that it waits for nothing that
// it would not wait for itself. A call that must find the version that the transaction reads does not queue: the longer
// it waits, the likelier it fails. Nor does one that waits for less than a second, whose time would pass in the queue,
// nor a commit whose wait is brief.
type lockQueues struct {
	mu     sync.Mutex
	queues map[queueID]*queue
}

// queueID names a queue.
type queueID struct {
	// keys has each key behind its length.
	keys string
	// group is the resource group whose quota limits the calls, "" for none.
	group string
	// holders: the transactions hold other locks.
	holders bool
}

func queueOf(p *txn.AcquireParams) queueID {
	var keys []byte
	for _, k := range p.Keys {
		keys = append(binary.AppendUvarint(keys, uint64(len(k))), k...)
	}
	id := queueID{keys: string(keys), holders: !p.First}
	if !p.Attributes.Unlimited {
		id.group = p.Attributes.ResourceGroup
	}
	return id
}

// queue has the transactions that are to lock the same keys.
type queue struct {
	// asking has its turn since began. heard is that instant, or when a request of it was last answered.
	asking       *queuePlace
	began, heard ports.Instant
	// waiting are the others, in the order in which they came.
	waiting []*queuePlace
}

// queuePlace is the place of one call, which waits until its turn has come.
type queuePlace struct {
	all  *lockQueues
	id   queueID
	nap  *drive.Nap
	come bool
}

const (
	// turnTime is how long one transaction keeps the others waiting without an answer, since its request may be lost.
	// Stores answer sooner while the key is held ([txn.LockWait]).
	turnTime = time.Second
	// stillTime is how much later a deadlock is found in which a transaction waits for its turn.
	stillTime = 100 * time.Millisecond
	// early is the part of the time to wait that is left for a request of the transaction itself, which finds out whose
	// lock is in the way.
	early = 10
)

// enterQueue waits for the turn of a transaction that is about to lock keys, as a statement or not. It returns nil if
// the transaction has no turn, or has waited for too long and asks the store nevertheless.
func (c *Client) enterQueue(ctx context.Context, p *txn.AcquireParams, statement bool) *queuePlace {
	now := c.driver.Now()
	if !p.First && (statement || p.Shared) || !p.Move || p.Brief || p.Patience < now.Add(turnTime) {
		return nil
	}
	end := p.Patience.Add(-max(p.Patience.Sub(now)/early, time.Millisecond))
	all := &c.lockQueues
	t := &queuePlace{all: all, id: queueOf(p), nap: &drive.Nap{}}
	all.join(t, now)
	stays := false
	defer c.rested(ctx, "txnTurn", now)
	defer func() {
		if !stays { // also when the context panics
			c.leaveQueue(t)
		}
	}()
	for {
		nap, until := all.next(t, now, end)
		if nap == nil {
			stays = true
			return t
		}
		if until <= now {
			return nil
		}
		woken := c.driver.Nap(ctx, nap, until)
		now = c.driver.Now()
		if now >= end || !woken && now < until { // the context or the client has ended
			return nil
		}
	}
}

// join puts a transaction into the queue for its keys; if there is none, its turn has come.
func (all *lockQueues) join(t *queuePlace, now ports.Instant) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if q := all.queues[t.id]; q != nil {
		q.waiting = append(q.waiting, t)
		return
	}
	if all.queues == nil {
		all.queues = map[queueID]*queue{}
	}
	t.come = true
	all.queues[t.id] = &queue{asking: t, began: now, heard: now}
}

// next returns how, and until when, a transaction waits; no nap if its turn has come.
func (all *lockQueues) next(t *queuePlace, now, end ports.Instant) (*drive.Nap, ports.Instant) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if t.come {
		return nil, 0
	}
	q := all.queues[t.id]
	until := now.Add(turnTime)
	if q.waiting[0] == t {
		if until = q.heard.Add(turnTime); until <= now {
			q.begin(now)
			return nil, 0
		}
		if t.id.holders {
			until = min(until, q.began.Add(stillTime))
		}
	}
	t.nap = &drive.Nap{}
	return t.nap, min(until, end)
}

// begin gives the first one that waits its turn.
func (q *queue) begin(now ports.Instant) *queuePlace {
	q.asking, q.waiting, q.began, q.heard = q.waiting[0], q.waiting[1:], now, now
	q.asking.come = true
	q.wakeFirst()
	return q.asking
}

// wakeFirst lets a transaction that holds locks notice that it has become the first one that waits. The first one alone
// looks whether the queue stands still, and wakes the next one when it leaves.
func (q *queue) wakeFirst() {
	if len(q.waiting) > 0 && q.waiting[0].id.holders {
		q.waiting[0].nap.Wake()
	}
}

// leaveQueue takes a transaction out of the queue. If it has its turn, that goes to the next one, unless it was passed
// on before.
func (c *Client) leaveQueue(t *queuePlace) {
	all := t.all
	all.mu.Lock()
	defer all.mu.Unlock()
	switch q := all.queues[t.id]; {
	case q == nil:
	case !t.come && q.waiting[0] == t:
		q.waiting = q.waiting[1:]
		q.wakeFirst()
	case !t.come:
		q.waiting = slices.DeleteFunc(q.waiting, func(other *queuePlace) bool { return other == t })
	case q.asking != t:
	case len(q.waiting) > 0:
		q.begin(c.driver.Now()).nap.Wake()
	default:
		delete(all.queues, t.id)
	}
}

// answered notes that a request of the transaction that has its turn was answered: it is not lost.
func (t *queuePlace) answered(now ports.Instant) {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	if q := t.all.queues[t.id]; q != nil && q.asking == t {
		q.heard = max(q.heard, now)
	}
}
