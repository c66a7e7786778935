package main

import (
	"math"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// txnMistakes makes the calls at the edges of the transactional API.
func txnMistakes(c *txnkv.Client) {
	key := []byte("y/key")
	ok(write(c, "y/key", "y/other").Commit(ctx))
	txn := write(c)
	show("empty value", txn.Set(key, nil), txn.Set(key, []byte{}), txn.IsReadOnly())
	value, err := get(txn, nil)
	show("get of the empty key", value, err)
	values, err := batchGet(txn, [][]byte{nil, key, key})
	show("batch get with the empty key and a repeated one", values, err)
	it := must(txn.Iter(key, nil))
	ok(txn.Rollback())
	pairs, err := drain(it, nil, 5)
	show("iterator after a rollback", pairs, err)
	value, err = get(txn, key)
	show("read after a rollback", value, err)
	show("write after a rollback", txn.Set(key, key))
	show("write of the empty key", write(c).Set(nil, key))

	it = must(c.GetSnapshot(now(c)).Iter([]byte("z"), nil))
	show("step beyond the end", it.Valid(), it.Next())
	value, err = get(c.GetSnapshot(0), key)
	show("read at timestamp 0", value, err)
	partial := write(c, "y/partial")
	_ = partial.Set(append([]byte("y/"), make([]byte, 9000)...), key)
	show("commit after an unchecked write of a long key", partial.IsReadOnly(), partial.Commit(ctx))
	locker := write(c, "y/a")
	ok(locker.LockKeysWithWaitTime(ctx, kv.LockNoWait, []byte("y/a"), []byte("y/b"), key))
	show("length with locked keys", locker.Set(key, key), locker.Len(), locker.Size(), locker.Rollback())
	large := write(c)
	show("value of 7 MiB", large.Set([]byte("y/large"), make([]byte, 7<<20)), large.Len(), large.Size(), large.Commit(ctx))

	newest := must(c.Begin(tikv.WithStartTS(math.MaxUint64)))
	values, err = batchGet(newest, [][]byte{key})
	show("batch get of the newest versions", values, err)
	it, err = newest.Iter(key, kv.NextKey(key))
	pairs, err = drain(it, err, 5)
	show("scan of the newest versions", pairs, err)
	show("write at the newest versions", newest.Set(key, key), newest.IsReadOnly(), newest.Commit(ctx))
	labelled := pessimistic(c, "y/labelled")
	labelled.SetResourceGroupName("no such group")
	labelled.SetResourceGroupTag([]byte("\xff"))
	show("no request source", labelled.GetRequestSource())
	labelled.SetRequestSourceInternal(true)
	labelled.SetRequestSourceType("dropin")
	show("request source", labelled.GetRequestSource())
	if !*spare { // TiKV cannot decode an unknown priority, and client-go keeps sending it
		labelled.SetPriority(7)
	}
	value, err = get(labelled, key)
	show("labels", value, err, lock(labelled, now(c), kv.LockNoWait, "y/labelled"), labelled.Commit(ctx))
	ts := now(c)
	for range 2 {
		value, err = get(must(c.Begin(tikv.WithStartTS(ts))), key)
		show("readers at one timestamp", value, err)
	}

	for _, r := range [][2]string{{"y/o", "y/p"}, {"y/p", "y/a"}, {"y/a", "y/a"}} {
		regions, err := c.DeleteRange(ctx, []byte(r[0]), []byte(r[1]), 1)
		show("delete range", regions, err)
	}
	values, err = batchGet(c.GetSnapshot(now(c)), [][]byte{key, []byte("y/other")})
	show("keys after the mistakes", values, err)
	at := time.UnixMilli(1_700_000_000_123)
	show("timestamps", oracle.GoTimeToTS(at), oracle.ComposeTS(5, 7), oracle.GetTimeFromTS(oracle.GoTimeToTS(at)) == at)
	show("next keys", kv.NextKey(nil), kv.PrefixNextKey([]byte("a\xff")), kv.PrefixNextKey([]byte("\xff")),
		kv.PrefixNextKey(nil))
}

// rawMistakes makes the calls at the edges of the raw API.
func rawMistakes(c *rawkv.Client) {
	key := []byte("y/key")
	show("more keys than values", c.BatchPut(ctx, [][]byte{key}, nil))
	show("more TTLs than keys", c.BatchPutWithTTL(ctx, [][]byte{key}, [][]byte{key}, []uint64{1, 2}))
	_, _, err := c.Scan(ctx, nil, nil, rawkv.MaxRawKVScanLimit+1)
	show("scan above the limit", err, err.Error())
	_, _, err = c.SetAtomicForCAS(false).CompareAndSwap(ctx, key, nil, key)
	show("swap without the atomic mode", err, err.Error())
	show("unknown column family", c.Put(ctx, key, key, rawkv.SetColumnFamily("unknown")))
	value, err := c.Get(ctx, nil)
	show("raw get of the empty key", value, err)
	values, err := c.BatchGet(ctx, [][]byte{key, nil})
	show("raw batch get with the empty key", values, err)
	show("raw put of the empty key", c.Put(ctx, nil, key))
	_ = c.Delete(ctx, nil) // clean up after client-go: a later run of the module cannot delete the empty key
}
