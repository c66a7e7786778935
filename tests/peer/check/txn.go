package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// txnChecks has the checks of the transactional client.
type txnChecks struct {
	*session
	c *txnkv.Client
}

// connectTxn opens the transactional client, and returns one pass of the checks.
func (s *session) connectTxn() func() {
	t := txnChecks{s, must(txnkv.NewClient(s.pd))}
	return func() {
		t.reads()
		t.commitModes()
		t.conflicts()
		t.pessimisticLocks()
		t.lockWaits()
		t.deadlock()
		t.lockedCounter()
		t.crashedClients()
		t.concurrentTransfers()
		t.lostCommit()
		t.administration()
		t.garbageCollection()
		t.unportedFunctions()
	}
}

// write begins a transaction with writes such as "a=1 b=2". An empty value deletes the key.
func (t txnChecks) write(writes string, opts ...tikv.TxnOption) *txnkv.KVTxn {
	txn := must(t.c.Begin(opts...))
	for pair := range strings.FieldsSeq(writes) {
		if key, value, _ := strings.Cut(pair, "="); value == "" {
			ok(txn.Delete([]byte(key)))
		} else {
			ok(txn.Set([]byte(key), []byte(value)))
		}
	}
	return txn
}

func (t txnChecks) now() uint64 { return must(t.c.GetTimestamp(t.ctx)) }

// drain returns the pairs of an iterator in the notation of write.
func drain(it tikv.Iterator, err error) string {
	ok(err)
	defer it.Close()
	var pairs []string
	for ; it.Valid(); ok(it.Next()) {
		pairs = append(pairs, fmt.Sprintf("%s=%s", it.Key(), it.Value()))
	}
	return strings.Join(pairs, " ")
}

// scan reads the current keys from start to end.
func (t txnChecks) scan(start, end string) string {
	return drain(t.c.GetSnapshot(t.now()).Iter([]byte(start), []byte(end)))
}

func (t txnChecks) reads() {
	t.check("an empty cluster", t.scan("", ""), "")
	ids := must(t.c.SplitRegions(t.ctx, list("c"), true, nil))
	t.check("split", len(ids), "1")
	ok(t.c.WaitScatterRegionFinish(t.ctx, ids[0], 0))
	t.post("split", `{"key": "e"}`)
	t.inject("busy verb=Prewrite")
	t.inject("transfer verb=Commit primary")
	ok(t.write("a=1 b=2 c=3 d=4 e=5").Commit(t.ctx))
	old := t.c.GetSnapshot(t.now())
	ok(t.write("a=9 d=").Commit(t.ctx))
	t.restartStores()

	t.check("scan", t.scan("", ""), "a=9 b=2 c=3 e=5")
	old.SetScanBatchSize(2)
	t.check("scan of an old snapshot", drain(old.Iter(nil, nil)), "a=1 b=2 c=3 d=4 e=5")
	t.check("reverse scan", drain(old.IterReverse([]byte("e"), []byte("b"))), "d=4 c=3 b=2")
	txn := t.write("b=7 c=")
	t.check("scan with the transaction's writes", drain(txn.Iter(nil, nil)), "a=9 b=7 e=5")
	found := must(txn.BatchGet(t.ctx, list("a d e")))
	t.check("batch get", fmt.Sprintf("%d %s %s", len(found), found["a"].Value, found["e"].Value), "2 9 5")
	_, err := txn.Get(t.ctx, []byte("d"))
	t.check("get of a deleted key", tikverr.IsErrNotFound(err), "true")
	ok(txn.Rollback())

	for i, from := range []kv.ReplicaReadType{kv.ReplicaReadMixed, kv.ReplicaReadPreferLeader, kv.ReplicaReadFollower} {
		ok(t.write(fmt.Sprint("b=", i)).Commit(t.ctx))
		replica := t.c.GetSnapshot(t.now())
		replica.SetReplicaRead(from)
		t.check("replica read of the last commit", string(must(replica.Get(t.ctx, []byte("b"))).Value), strconv.Itoa(i))
	}
	stale := t.c.GetSnapshot(t.now())
	stale.SetIsStalenessReadOnly(true)
	stale.SetReplicaRead(kv.ReplicaReadMixed)
	t.check("stale read", string(must(stale.Get(t.ctx, []byte("a"))).Value), "9")
}

func (t txnChecks) commitModes() {
	txn := t.write("a=async e=async")
	txn.SetEnableAsyncCommit(true)
	t.inject("merge verb=Prewrite")
	ok(txn.Commit(t.ctx))
	txn = t.write("b=1pc")
	txn.SetEnable1PC(true)
	ok(txn.Commit(t.ctx))
	txn = t.write("c=pipelined f=early", tikv.WithPipelinedMemDB())
	must(txn.GetMemBuffer().Flush(true))
	ok(txn.Set([]byte("f"), []byte("pipelined")))
	must(txn.GetMemBuffer().Flush(true))
	ok(txn.GetMemBuffer().FlushWait())
	t.check("read of a flushed key", string(must(txn.Get(t.ctx, []byte("c"))).Value), "pipelined")
	ok(txn.Commit(t.ctx))
	t.check("commit modes", t.scan("", ""), "a=async b=1pc c=pipelined e=async f=pipelined")
}

func (t txnChecks) conflicts() {
	late := t.write("g=late")
	ok(t.write("g=first").Commit(t.ctx))
	t.check("write conflict", tikverr.IsErrWriteConflict(late.Commit(t.ctx)), "true")
	insert := t.write("")
	ok(insert.GetMemBuffer().SetWithFlags([]byte("g"), []byte("again"), kv.SetPresumeKeyNotExists))
	t.check("insert of a key that exists", tikverr.IsErrKeyExist(insert.Commit(t.ctx)), "true")
	t.check("the key after conflicts", t.scan("g", "h"), "g=first")
}

func (t txnChecks) concurrentTransfers() {
	ok(t.write("p=100 q=0").Commit(t.ctx))
	t.post("split", `{"key": "q"}`)
	if t.faulty {
		t.post("faults", `{"on": ["split", "transfer", "merge", "duplicate", "stale-command", "stale-pd"]}`)
		defer t.post("faults", `{"off": ["all"]}`)
	}
	transfer := func(fast bool) error {
		txn := t.write("")
		txn.SetEnableAsyncCommit(fast)
		txn.SetEnable1PC(fast)
		values := must(txn.BatchGet(t.ctx, list("p q")))
		for key, change := range map[string]int{"p": -1, "q": 1} {
			ok(txn.Set([]byte(key), []byte(strconv.Itoa(must(strconv.Atoi(string(values[key].Value)))+change))))
		}
		return txn.Commit(t.ctx)
	}
	var workers sync.WaitGroup
	for worker := range 4 {
		workers.Go(func() {
			for done := 0; done < 10; {
				if err := transfer(worker%2 == 0); err == nil {
					done++
				} else if !tikverr.IsErrWriteConflict(err) && !errors.As(err, new(*tikverr.ErrRetryable)) {
					ok(err)
				}
			}
		})
	}
	workers.Wait()
	t.check("concurrent transfers", t.scan("p", "r"), "p=60 q=40")
}

func (t txnChecks) lostCommit() {
	if !t.faulty {
		return
	}
	t.inject("lose-reply verb=Commit primary")
	ctx, cancel := t.shortly()
	defer cancel()
	t.check("a commit whose response is lost fails", t.write("lost=1").Commit(ctx) != nil, "true")
	t.check("that commit was applied", t.scan("lost", "m"), "lost=1")
}
