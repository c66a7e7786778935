package mvcc

import (
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// WaitLimit is how long a store lets a request wait for a lock that asks for no time of its own, and the longest that
// it lets any wait (src/server/lock_manager/config.rs: wait_for_lock_timeout).
const WaitLimit = time.Second

// Detector records which transactions wait for which, and finds cycles (src/server/lock_manager/deadlock.rs:
// DetectTable). A cluster has one that counts. The zero Detector is empty.
type Detector struct {
	// edges are the waits of each transaction, the oldest first.
	edges map[ports.Timestamp][]edge
}

// edge is a transaction that waits for locks of another (deadlock.rs: Locks). keys has at least one.
type edge struct {
	waiter, holder ports.Timestamp
	keys           []lockedKey
	reported       ports.Instant
	// tag is that of the request that has added the last key.
	tag []byte
}

type lockedKey struct {
	hash uint64
	key  []byte
}

func (e *edge) expired(now ports.Instant) bool { return now.Sub(e.reported) >= WaitLimit }

// report returns the edge in the form that errors have.
func (e *edge) report() ports.WaitFor {
	return ports.WaitFor{
		Txn: e.waiter, WaitForTxn: e.holder, KeyHash: e.keys[0].hash, Key: e.keys[0].key, ResourceGroupTag: e.tag,
	}
}

// Detect adds the wait of a transaction for another. When that closes a cycle, it returns the waits that make it, from
// the holder of the lock back to the waiter, the new one last, and forgets the new one; else it remembers it and
// returns nothing (DetectTable::detect). A wait between two transactions that is recorded already closes no cycle.
func (d *Detector) Detect(now ports.Instant, wait ports.WaitFor) []ports.WaitFor {
	if e := d.find(wait.Txn, wait.WaitForTxn); e != nil {
		e.add(wait)
		e.reported = now
		return nil
	}
	if chain := d.path(now, wait.WaitForTxn, wait.Txn); chain != nil {
		return append(chain, wait)
	}
	e := edge{waiter: wait.Txn, holder: wait.WaitForTxn, reported: now}
	e.add(wait)
	if d.edges == nil {
		d.edges = map[ports.Timestamp][]edge{}
	}
	d.edges[e.waiter] = append(d.edges[e.waiter], e)
	return nil
}

func (e *edge) add(wait ports.WaitFor) {
	if !slices.ContainsFunc(e.keys, func(k lockedKey) bool { return k.hash == wait.KeyHash }) {
		e.keys = append(e.keys, lockedKey{wait.KeyHash, slices.Clone(wait.Key)})
		e.tag = slices.Clone(wait.ResourceGroupTag)
	}
}

// path returns the waits that lead from one transaction to another, nil when none do. It drops what has expired on its
// way (DetectTable::do_detect).
func (d *Detector) path(now ports.Instant, from, to ports.Timestamp) []ports.WaitFor {
	// reached are the transactions that were found, each with the wait by which it was.
	type step struct {
		txn   ports.Timestamp
		wait  ports.WaitFor
		after int
	}
	reached := []step{{txn: from, after: -1}}
	for stack := []int{0}; len(stack) > 0; {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		txn := reached[at].txn
		d.drop(txn, func(e edge) bool { return e.expired(now) })
		for _, e := range d.edges[txn] {
			if e.holder == to {
				chain := []ports.WaitFor{e.report()}
				for ; reached[at].after >= 0; at = reached[at].after {
					chain = append(chain, reached[at].wait)
				}
				slices.Reverse(chain)
				return chain
			}
			if !slices.ContainsFunc(reached, func(s step) bool { return s.txn == e.holder }) {
				stack = append(stack, len(reached))
				reached = append(reached, step{txn: e.holder, wait: e.report(), after: at})
			}
		}
	}
	return nil
}

// Forget removes a wait that is over (DetectTable::clean_up_wait_for).
func (d *Detector) Forget(wait ports.WaitFor) {
	e := d.find(wait.Txn, wait.WaitForTxn)
	if e == nil {
		return
	}
	e.keys = slices.DeleteFunc(e.keys, func(k lockedKey) bool { return k.hash == wait.KeyHash })
	if len(e.keys) == 0 {
		d.drop(wait.Txn, func(o edge) bool { return o.holder == wait.WaitForTxn })
	}
}

// drop removes some waits of a transaction.
func (d *Detector) drop(waiter ports.Timestamp, which func(edge) bool) {
	if left := slices.DeleteFunc(d.edges[waiter], which); len(left) > 0 {
		d.edges[waiter] = left
	} else {
		delete(d.edges, waiter)
	}
}

// Clear forgets everything, as a detector does whose store begins or ends to lead, or that loses its process
// (Detector::reset).
func (d *Detector) Clear() { d.edges = nil }

// Waits returns every recorded wait, with one of its keys, in the order of the waiting transactions.
func (d *Detector) Waits() []ports.WaitFor {
	var list []ports.WaitFor
	for _, waiter := range slices.Sorted(maps.Keys(d.edges)) {
		for _, e := range d.edges[waiter] {
			list = append(list, e.report())
		}
	}
	return list
}

func (d *Detector) find(waiter, holder ports.Timestamp) *edge {
	edges := d.edges[waiter]
	i := slices.IndexFunc(edges, func(e edge) bool { return e.holder == holder })
	if i < 0 {
		return nil
	}
	return &edges[i]
}

// Deadlock is the error of a request whose wait would close a cycle. Its hash is that of the key for which the wait
// before the new one waits: the key of the transaction itself by which another can go on once it is let go
// (deadlock.rs: do_detect; src/storage/errors.rs: extract_key_error).
func Deadlock(chain []ports.WaitFor) *ports.KeyError {
	last := &chain[len(chain)-1]
	return &ports.KeyError{
		Kind: ports.KeyDeadlock, LockTS: last.WaitForTxn, Key: last.Key, WaitChain: chain,
		DeadlockKeyHash: chain[len(chain)-2].KeyHash,
	}
}
