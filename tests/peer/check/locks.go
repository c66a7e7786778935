package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

func (t txnChecks) pessimistic() *txnkv.KVTxn {
	txn := t.write("")
	txn.SetPessimistic(true)
	return txn
}

// lock locks keys, and returns their values.
func (t txnChecks) lock(txn *txnkv.KVTxn, wait int64, keys string) (map[string]kv.ReturnedValue, error) {
	call := kv.NewLockCtx(t.now(), wait, time.Now())
	call.InitReturnValues(2)
	return call.Values, txn.LockKeys(t.ctx, call, list(keys)...)
}

func (t txnChecks) pessimisticLocks() {
	holder, other := t.pessimistic(), t.pessimistic()
	t.inject("busy verb=PessimisticLock")
	t.check("the value of a lock", string(must(t.lock(holder, kv.LockNoWait, "g"))["g"].Value), "first")
	_, err := t.lock(other, kv.LockNoWait, "g")
	t.check("lock without waiting", errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet), "true")
	_, err = t.lock(other, 50, "g")
	t.check("lock wait timeout", errors.Is(err, tikverr.ErrLockWaitTimeout), "true")
	t.check("read of a locked key", t.scan("g", "h"), "g=first")
	ok(holder.Set([]byte("g"), []byte("locked")))
	ok(holder.Commit(t.ctx))
	t.check("lock after the commit", string(must(t.lock(other, kv.LockAlwaysWait, "g"))["g"].Value), "locked")
	ok(other.Rollback())
}

// lockLatest waits for the lock of a key, and returns its value. It retries a write conflict with a newer
// for_update_ts.
func (t txnChecks) lockLatest(txn *txnkv.KVTxn, key string) (string, error) {
	for {
		if values, err := t.lock(txn, kv.LockAlwaysWait, key); !tikverr.IsErrWriteConflict(err) {
			return string(values[key].Value), err
		}
	}
}

// lockWaits checks that a waiter gets the lock and the holder's value, with and without fair locking.
func (t txnChecks) lockWaits() {
	for _, fair := range []bool{false, true} {
		holder, waiter := t.pessimistic(), t.pessimistic()
		must(t.lockLatest(holder, "h"))
		if fair {
			waiter.StartAggressiveLocking()
		}
		value := make(chan string)
		go func() { value <- must(t.lockLatest(waiter, "h")) }()
		ok(holder.Set([]byte("h"), fmt.Append(nil, fair)))
		ok(holder.Commit(t.ctx))
		t.check("the value after a lock wait", <-value, fmt.Sprint(fair))
		if fair {
			waiter.DoneAggressiveLocking(t.ctx)
		}
		ok(waiter.Rollback())
	}
}

// deadlock makes two transactions wait for each other. One gets a deadlock error, and the other its lock.
func (t txnChecks) deadlock() {
	keys := []string{"i/left", "i/right"}
	txns := []*txnkv.KVTxn{t.pessimistic(), t.pessimistic()}
	for i, txn := range txns {
		must(t.lockLatest(txn, keys[i]))
	}
	var both sync.WaitGroup
	var victims atomic.Int32
	for i, txn := range txns {
		both.Go(func() {
			if _, err := t.lockLatest(txn, keys[1-i]); errors.As(err, new(*tikverr.ErrDeadlock)) {
				victims.Add(1)
			} else {
				ok(err)
			}
			ok(txn.Rollback())
		})
	}
	both.Wait()
	t.check("victims of a deadlock", victims.Load(), "1")
}

// lockedCounter increments a locked counter from four goroutines.
func (t txnChecks) lockedCounter() {
	ok(t.write("j=0").Commit(t.ctx))
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for range 8 {
				txn := t.pessimistic()
				ok(txn.Set([]byte("j"), fmt.Append(nil, must(strconv.Atoi(must(t.lockLatest(txn, "j"))))+1)))
				ok(txn.Commit(t.ctx))
			}
		})
	}
	workers.Wait()
	t.check("a locked counter", t.scan("j", "k"), "j=32")
}

// crashedClients abandons transactions that have locks. Other transactions resolve the locks once they have expired.
func (t txnChecks) crashedClients() {
	for _, async := range []bool{false, true} {
		committer := must(transaction.TxnProbe{KVTxn: t.write("b/crash=1 k/crash=2")}.NewCommitter(1))
		want := ""
		if async {
			committer.SetUseAsyncCommit()
			want = "b/crash=1 k/crash=2"
		}
		committer.SetLockTTL(10)
		ok(committer.PrewriteAllMutations(t.ctx))
		committer.CloseTTLManager()
		t.check("the keys of a client that crashed after its prewrites",
			strings.TrimSpace(t.scan("b/", "b0")+" "+t.scan("k/", "k0")), want)
	}
	defer atomic.StoreUint64(&transaction.ManagedLockTTL, atomic.SwapUint64(&transaction.ManagedLockTTL, 300))
	crashed, next := t.pessimistic(), t.pessimistic()
	must(t.lockLatest(crashed, "k/crash"))
	transaction.TxnProbe{KVTxn: crashed}.GetCommitter().CloseTTLManager()
	t.check("the value of a key that a crashed client had locked", must(t.lockLatest(next, "k/crash")), "2")
	ok(next.Rollback())
}
