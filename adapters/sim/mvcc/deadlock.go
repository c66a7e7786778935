package mvcc

import (
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// WaitLimit is a store's default and maximum lock wait timeout (src/server/lock_manager/config.rs:
// wait_for_lock_timeout).
const WaitLimit = time.Second

// Detector is a deadlock detector: it keeps the wait-for graph and finds cycles in it
// (src/server/lock_manager/deadlock.rs: DetectTable). A cluster has one active detector. The zero Detector is empty.
type Detector struct {
	// edges maps a waiting transaction's start_ts to its outgoing edges, oldest first.
	edges map[ports.Timestamp][]edge
}

// edge records that one transaction waits for the locks of another (deadlock.rs: Locks). keys is never empty.
type edge struct {
	waiter, holder ports.Timestamp
	keys           []lockedKey
	reportedAt     ports.Instant
	// tag is the resource group tag of the request that added the last key.
	tag []byte
}

type lockedKey struct {
	hash uint64
	key  []byte
}

func (e *edge) expired(now ports.Instant) bool { return now.Sub(e.reportedAt) >= WaitLimit }

// waitFor returns the edge as an entry of a deadlock error's wait chain.
func (e *edge) waitFor() ports.WaitFor {
	return ports.WaitFor{
		Txn: e.waiter, WaitForTxn: e.holder, KeyHash: e.keys[0].hash, Key: e.keys[0].key, ResourceGroupTag: e.tag,
	}
}

// Detect adds a wait to the graph and returns nil, unless the wait would close a cycle (DetectTable::detect). In that
// case it does not add the wait, and returns the cycle: from the lock holder back to the waiter, with the new wait
// last. A wait between two transactions that already have an edge is not checked for a cycle.
func (d *Detector) Detect(now ports.Instant, wait ports.WaitFor) []ports.WaitFor {
	if e := d.find(wait.Txn, wait.WaitForTxn); e != nil {
		e.add(wait)
		e.reportedAt = now
		return nil
	}
	if chain := d.path(now, wait.WaitForTxn, wait.Txn); chain != nil {
		return append(chain, wait)
	}
	e := edge{waiter: wait.Txn, holder: wait.WaitForTxn, reportedAt: now}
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

// path returns a chain of waits from one transaction to another, or nil. It drops the expired edges that it visits
// (DetectTable::do_detect).
func (d *Detector) path(now ports.Instant, from, to ports.Timestamp) []ports.WaitFor {
	// A step is a visited transaction, the wait that led to it, and the index of the previous step.
	type step struct {
		txn  ports.Timestamp
		wait ports.WaitFor
		prev int
	}
	reached := []step{{txn: from, prev: -1}}
	for stack := []int{0}; len(stack) > 0; {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		txn := reached[at].txn
		d.drop(txn, func(e edge) bool { return e.expired(now) })
		for _, e := range d.edges[txn] {
			if e.holder == to {
				chain := []ports.WaitFor{e.waitFor()}
				for ; reached[at].prev >= 0; at = reached[at].prev {
					chain = append(chain, reached[at].wait)
				}
				slices.Reverse(chain)
				return chain
			}
			if !slices.ContainsFunc(reached, func(s step) bool { return s.txn == e.holder }) {
				stack = append(stack, len(reached))
				reached = append(reached, step{txn: e.holder, wait: e.waitFor(), prev: at})
			}
		}
	}
	return nil
}

// Forget removes a finished wait (DetectTable::clean_up_wait_for).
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

// drop removes the edges of waiter for which match returns true.
func (d *Detector) drop(waiter ports.Timestamp, match func(edge) bool) {
	if left := slices.DeleteFunc(d.edges[waiter], match); len(left) > 0 {
		d.edges[waiter] = left
	} else {
		delete(d.edges, waiter)
	}
}

// DropExpired removes the expired waits, including those that no search visits (DetectTable::active_expire).
func (d *Detector) DropExpired(now ports.Instant) {
	for waiter := range d.edges {
		d.drop(waiter, func(e edge) bool { return e.expired(now) })
	}
}

// Clear removes all waits, as when the detector's store gains or loses leadership, or crashes (Detector::reset).
func (d *Detector) Clear() { d.edges = nil }

// Waits returns every recorded wait, with one of its keys, in the order of the waiting transactions.
func (d *Detector) Waits() []ports.WaitFor {
	var list []ports.WaitFor
	for _, waiter := range slices.Sorted(maps.Keys(d.edges)) {
		for _, e := range d.edges[waiter] {
			list = append(list, e.waitFor())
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

// Deadlock returns the error for a request whose wait would close a cycle. The deadlock key hash comes from the second
// to last wait in chain. The hash identifies the key that the requesting transaction must release to unblock another
// transaction (deadlock.rs: do_detect; src/storage/errors.rs: extract_key_error).
func Deadlock(chain []ports.WaitFor) *ports.KeyError {
	last := &chain[len(chain)-1]
	return &ports.KeyError{
		Kind: ports.KeyDeadlock, LockTS: last.WaitForTxn, Key: last.Key, WaitChain: chain,
		DeadlockKeyHash: chain[len(chain)-2].KeyHash,
	}
}
