package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
)

const (
	// headStart is the time that a call gets to reach the point where it blocks.
	headStart = 500 * time.Millisecond
	// blockedAfter is the time after which a call counts as blocked. Close may take 3 s.
	blockedAfter = 7 * time.Second
)

// pending is a call in another goroutine. It delivers the call's result.
type pending chan string

func start(call func() any) pending {
	p := make(pending, 1)
	go func() { p <- describe(call()) }()
	return p
}

// within returns the call's result, or "blocks" if it has none after d.
func (p pending) within(d time.Duration) string {
	select {
	case result := <-p:
		p <- result
		return result
	case <-time.After(d):
		return "blocks"
	}
}

// cancelled returns a cancelled context. Whether client-go sends a request with such a context depends on goroutine
// scheduling, so neither the call's result nor its effect can be compared. The module's own tests cover both.
func cancelled() context.Context {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx
}

// returns discards the results of a call.
func returns(...any) any { return "returns" }

// scenario is a call to compare. If waiting is not nil, it is started first, and call is made while it blocks.
type scenario struct {
	label         string
	waiting, call func() any
	// ends is set if call may unblock waiting. The result of waiting is then printed too.
	ends bool
}

// play runs the scenarios concurrently, and prints which calls have returned.
func play(scenarios []scenario) {
	results := make([][2]string, len(scenarios))
	var all sync.WaitGroup
	for i, s := range scenarios {
		all.Go(func() {
			var waiting pending
			if s.waiting != nil {
				waiting = start(s.waiting)
				waiting.within(headStart)
			}
			deadline := time.Now().Add(blockedAfter)
			results[i][0] = start(s.call).within(blockedAfter)
			if s.ends {
				results[i][1] = waiting.within(max(time.Until(deadline), headStart))
			}
		})
	}
	all.Wait()
	for i, s := range scenarios {
		show(s.label, results[i][0])
		if s.ends {
			show(s.label+", the other call", results[i][1])
		}
	}
}

// txnCall is a call of a transaction that has written the key "own".
type txnCall = named[func(*txnkv.KVTxn) any]

// localCalls need no server.
var localCalls = []txnCall{
	{"get of a written key", func(txn *txnkv.KVTxn) any { return fmt.Sprint(get(txn, []byte("own"))) }},
	{"set", func(txn *txnkv.KVTxn) any {
		return fmt.Sprint(txn.Set([]byte("own2"), []byte("new")), describe(must(get(txn, []byte("own2")))))
	}},
	{"delete", func(txn *txnkv.KVTxn) any {
		ok(txn.Delete([]byte("own")))
		_, err := get(txn, []byte("own"))
		return err
	}},
	{"state", func(txn *txnkv.KVTxn) any {
		txn.SetEnable1PC(true)
		return fmt.Sprint(txn.Valid(), txn.IsReadOnly(), txn.IsPessimistic(), txn.Len(), txn.Size())
	}},
	{"rollback", func(txn *txnkv.KVTxn) any { return txn.Rollback() }},
}

// remoteCalls read keys that no transaction has locked.
var remoteCalls = []txnCall{
	{"get", func(txn *txnkv.KVTxn) any { return fmt.Sprint(get(txn, []byte("a"))) }},
	{"batch get", func(txn *txnkv.KVTxn) any { return must(batchGet(txn, [][]byte{[]byte("b"), []byte("own")})) }},
	{"iter", func(txn *txnkv.KVTxn) any {
		it, err := txn.Iter([]byte("a"), []byte("p"))
		return must(drain(it, err, 100))
	}},
}

func lockWait(txn *txnkv.KVTxn, ts uint64, key string) func() any {
	return func() any {
		return returns(txn.LockKeys(ctx, kv.NewLockCtx(ts, kv.LockAlwaysWait, time.Now()), []byte(key)))
	}
}

// runConcurrent makes calls while another call of the same transaction waits for a lock.
func runConcurrent(pd []string) {
	c := openTxn(pd)
	txnStore{c}.reset(baseline)
	holder := pessimistic(c)
	ok(holder.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("x/held")))
	var scenarios []scenario
	for _, call := range append(append(localCalls, remoteCalls...), txnCall{"commit", func(txn *txnkv.KVTxn) any {
		return returns(txn.Set([]byte("z"), []byte("z")), txn.Commit(cancelled()))
	}}) {
		txn := pessimistic(c, "own")
		scenarios = append(scenarios, scenario{
			label: call.name + " during a lock wait", waiting: lockWait(txn, now(c), "x/held"),
			call: func() any { return call.value(txn) },
		})
	}
	committing, closing := write(c, "x/held"), openTxn(pd)
	play(append(scenarios, scenario{
		label: "state during a commit", waiting: func() any { return committing.Commit(ctx) },
		call: func() any { return returns(committing.Valid(), committing.Len()) },
	}, scenario{
		label: "close during a lock wait", waiting: lockWait(pessimistic(closing), now(c), "x/held"),
		call: func() any { return closing.Close() },
	}))
	ok(holder.Rollback())
}

// outage returns the part that makes calls while all stores hang or have crashed, or while PD is frozen.
func outage(kind string) func(pd []string) {
	return func(pd []string) {
		c := openTxn(pd)
		txnStore{c}.reset(baseline)
		scenarios := append(outageCalls(c), outageCloses(pd)...)
		beginOutage(kind)
		play(scenarios)
	}
}

// outageCalls returns the scenarios that make transactional calls during an outage.
func outageCalls(c *txnkv.Client) (scenarios []scenario) {
	add := func(label string, call func() any) { scenarios = append(scenarios, scenario{label: label, call: call}) }
	ok(pessimistic(c).LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("x/held")))
	for _, call := range append(localCalls, remoteCalls[0]) {
		txn := pessimistic(c, "own")
		add(call.name, func() any { return call.value(txn) })
		locking := pessimistic(c, "own")
		scenarios = append(scenarios, scenario{
			label: call.name + " during a lock call", waiting: lockWait(locking, now(c), "x/held"),
			call: func() any { return call.value(locking) },
		})
	}
	briefly := func(label string, call func(context.Context, *txnkv.KVTxn) error) {
		txn := pessimistic(c, "y/"+label)
		add(label+" with a deadline", func() any {
			ctx, cancel := context.WithTimeout(ctx, headStart)
			defer cancel()
			return returns(call(ctx, txn), txn.Rollback())
		})
	}
	briefly("commit", func(ctx context.Context, txn *txnkv.KVTxn) error { return txn.Commit(ctx) })
	briefly("lock", func(ctx context.Context, txn *txnkv.KVTxn) error {
		return txn.LockKeys(ctx, kv.NewLockCtx(txn.StartTS(), kv.LockAlwaysWait, time.Now()), []byte("y/lock"))
	})
	unused, empty, locking := write(c), write(c), pessimistic(c)
	add("lock", lockWait(locking, now(c), "x/free"))
	add("first write", func() any { return unused.Set([]byte("a"), []byte("a")) })
	add("empty commit", func() any { return empty.Commit(ctx) })
	add("begin", func() any { return returns(c.Begin()) })
	return scenarios
}

// outageCloses returns the scenarios that close a client while one of its calls waits for the end of an outage.
func outageCloses(pd []string) (scenarios []scenario) {
	add := func(label string, c io.Closer, waiting func() any) {
		scenarios = append(scenarios, scenario{
			label: "close during " + label, waiting: waiting, call: func() any { return c.Close() }, ends: true,
		})
	}
	for _, call := range []txnCall{
		{"a get", func(txn *txnkv.KVTxn) any { return returns(get(txn, []byte("a"))) }},
		{"an iter", func(txn *txnkv.KVTxn) any { return returns(txn.Iter([]byte("a"), []byte("b"))) }},
		{"a commit", func(txn *txnkv.KVTxn) any { return returns(txn.Commit(ctx)) }},
		{"a lock call", func(txn *txnkv.KVTxn) any { return lockWait(txn, txn.StartTS(), "z/lock")() }},
		{"a transaction with a lock", func(*txnkv.KVTxn) any { return returns() }},
	} {
		c, key := openTxn(pd), "z/"+call.name
		txn := pessimistic(c, key)
		ok(txn.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte(key)))
		add(call.name, c, func() any { return call.value(txn) })
	}
	reader, writer := openRaw(pd), openRaw(pd)
	add("a raw scan", reader, func() any { return returns(reader.Scan(ctx, nil, nil, 10)) })
	add("a raw put", writer, func() any { return returns(writer.Put(ctx, []byte("a"), nil)) })
	return scenarios
}
