package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
)

func pessimistic(c *txnkv.Client, keys ...string) *txnkv.KVTxn {
	txn := write(c, keys...)
	txn.SetPessimistic(true)
	return txn
}

// lock locks a key at a timestamp, and describes the result.
func lock(txn *txnkv.KVTxn, ts uint64, wait int64, key string, edit ...func(*kv.LockCtx)) string {
	call := kv.NewLockCtx(ts, wait, time.Now())
	call.InitReturnValues(1)
	for _, f := range edit {
		f(call)
	}
	if err := txn.LockKeys(ctx, call, []byte(key)); err != nil {
		return kind(err)
	}
	v := call.Values[key]
	return fmt.Sprint(describe(v.Value), " exists=", v.Exists, " already=", v.AlreadyLocked)
}

// locks tests pessimistic transactions that contend for locks.
func locks(c *txnkv.Client) {
	holder, other := pessimistic(c, "x/written"), pessimistic(c)
	ok(write(c, "x/1").Commit(ctx))
	show("lock at an old timestamp", lock(holder, holder.StartTS(), kv.LockNoWait, "x/1"))
	show("lock", lock(holder, now(c), kv.LockNoWait, "x/1"), holder.IsReadOnly())
	show("lock again", lock(holder, now(c), kv.LockNoWait, "x/1"))
	show("lock of an absent key", lock(holder, now(c), kv.LockNoWait, "x/2"))
	show("lock only if it exists", lock(holder, now(c), kv.LockNoWait, "x/3", func(l *kv.LockCtx) {
		l.LockOnlyIfExists = true
	}))
	value, err := get(holder, []byte("x/1"))
	show("read of a locked key", value, err)
	show("no wait", lock(other, now(c), kv.LockNoWait, "x/1"), lock(other, now(c), kv.LockNoWait, "x/3"))
	show("short wait", other.LockKeysWithWaitTime(ctx, 50, []byte("x/1")))
	show("unwrapped error of a held lock", errors.Unwrap(other.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("x/1"))))
	show("commit with locks", holder.Set([]byte("x/1"), []byte("locked")), holder.Commit(ctx))
	show("lock after the commit", lock(other, now(c), kv.LockAlwaysWait, "x/1"), other.Rollback())

	unlocked := pessimistic(c, "x/4")
	ok(write(c, "x/4").Commit(ctx))
	show("pessimistic commit without locks", unlocked.Commit(ctx))
	blind := pessimistic(c, "x/7")
	ok(write(c, "x/7").Commit(ctx))
	show("pessimistic write without a lock or a read", lock(blind, now(c), 1000, "x/8"), blind.Commit(ctx))
	partly := pessimistic(c)
	_, err = get(partly, []byte("x/5"))
	show("read before the write", err, partly.Set([]byte("x/5"), []byte("partly")))
	ok(write(c, "x/5").Commit(ctx))
	show("pessimistic write of a changed key without its lock", lock(partly, now(c), 1000, "x/6"), partly.Commit(ctx))

	early := now(c)
	ok(write(c, "x/early").Commit(ctx))
	late := pessimistic(c)
	show("lock before the start", lock(late, early, kv.LockNoWait, "x/1"),
		late.LockKeys(ctx, kv.NewLockCtx(early, kv.LockNoWait, time.Now()), []byte("x/early")) != nil, late.Commit(ctx))
	for _, changed := range []string{"x/other", "x/optimistic"} {
		mixed := write(c, "x/mixed")
		ok(mixed.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("x/optimistic")))
		mixed.SetPessimistic(true)
		show("pessimistic after an optimistic lock", lock(mixed, now(c), kv.LockNoWait, "x/mixed"),
			lock(mixed, now(c), kv.LockNoWait, "x/optimistic"), mixed.Len())
		ok(write(c, changed).Commit(ctx))
		show("commit with both kinds of lock after a write of "+changed, mixed.Commit(ctx) == nil)
	}

	victim := make(chan bool)
	txns := []*txnkv.KVTxn{pessimistic(c), pessimistic(c)}
	for i, txn := range txns {
		lock(txn, now(c), kv.LockNoWait, fmt.Sprint("x/cycle", i))
	}
	for i, txn := range txns {
		go func() {
			result := lock(txn, now(c), kv.LockAlwaysWait, fmt.Sprint("x/cycle", 1-i))
			ok(txn.Rollback())
			victim <- result == "deadlock"
		}()
	}
	first := <-victim
	show("one victim of a deadlock", first != <-victim)
}
