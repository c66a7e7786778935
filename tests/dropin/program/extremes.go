package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

// named is an argument, with its name in labels.
type named[T any] struct {
	name  string
	value T
}

var (
	extremeKeys = []named[[]byte]{
		{"nil", nil}, {"empty", []byte{}}, {"least", []byte{0}}, {"bound", []byte("c")},
		{"greatest", []byte("\xff\xff\xff")}, {"long", bytes.Repeat([]byte("e"), 7275)},
		{"overlong", bytes.Repeat([]byte("e"), 9000)},
	}
	extremeValues = []named[[]byte]{{"nil", nil}, {"empty", []byte{}}, {"other", []byte("other")}}
)

// span is the two bounds of a range.
type span struct {
	name       string
	start, end []byte
}

// extremeSpans returns all pairs of extreme bounds. b is in the first region, and h in the last.
func extremeSpans() []span {
	spans := []span{
		{"empty-empty", []byte{}, []byte{}}, {"nil-least", nil, []byte{0}}, {"whole regions", []byte("c"), []byte("g")},
		{"one key", []byte("c"), []byte("c\x00")},
	}
	bounds := []named[[]byte]{{"nil", nil}, {"b", []byte("b")}, {"h", []byte("h")}, {"max", []byte("\xff\xff\xff\xff")}}
	for _, start := range bounds {
		for _, end := range bounds {
			spans = append(spans, span{start.name + "-" + end.name, start.value, end.value})
		}
	}
	return spans
}

func (s span) reversed() bool { return len(s.end) > 0 && bytes.Compare(s.start, s.end) > 0 }

// runRawExtremes makes each raw call with each extreme of its arguments.
func runRawExtremes(pd []string) {
	c := openRaw(pd).SetAtomicForCAS(true)
	s := rawStore{c}
	s.reset(baseline)
	try := func(label string, call func(context.Context) error) {
		showChanges(s, "raw "+label, timeLimit(false), call)
	}
	for _, k := range extremeKeys {
		rawKeyExtremes(c, k, try)
	}
	d, e := []byte("d"), []byte("e")
	for _, ttl := range []uint64{0, math.MaxInt64, math.MaxUint64} {
		try(fmt.Sprint("put with the TTL ", ttl), func(ctx context.Context) error { return c.PutWithTTL(ctx, d, e, ttl) })
		try(fmt.Sprint("batch put of one key twice with the TTL ", ttl), func(ctx context.Context) error {
			return c.BatchPutWithTTL(ctx, [][]byte{e, e}, [][]byte{e, d}, []uint64{7200, ttl})
		})
	}
	try("batch put of nothing", func(ctx context.Context) error { return c.BatchPutWithTTL(ctx, nil, nil, []uint64{}) })
	try("batch delete of nothing", func(ctx context.Context) error { return c.BatchDelete(ctx, nil) })
	for _, names := range [][2]string{{"write", ""}, {"", "write"}, {"", "unknown"}} {
		opts := []rawkv.RawOption{rawkv.SetColumnFamily(names[0]), rawkv.SetColumnFamily(names[1])}
		try(fmt.Sprintf("delete in the families %q", names), func(ctx context.Context) error {
			return c.Delete(ctx, d, opts...)
		})
		try(fmt.Sprintf("delete range in the families %q", names), func(ctx context.Context) error {
			return c.DeleteRange(ctx, d, e, opts...)
		})
		keys, _, err := c.Scan(ctx, nil, nil, 1, opts...)
		show(fmt.Sprintf("raw scan in the families %q", names), len(keys), err)
	}
	for _, r := range extremeSpans() {
		for _, limit := range []int{math.MinInt, 0, rawkv.MaxRawKVScanLimit, math.MaxInt} {
			keys, _, err := c.Scan(ctx, r.start, r.end, limit)
			backward, _, backwardErr := c.ReverseScan(ctx, r.start, r.end, limit)
			show(fmt.Sprint("raw scans ", r.name, " limit ", limit), keys, err, backward, backwardErr)
		}
		sum, err := c.Checksum(ctx, r.start, r.end)
		show("raw checksum "+r.name, sum, err)
		limit := timeLimit(r.reversed() || string(r.start) == "b" && len(r.end) == 0)
		showChanges(s, "raw delete range "+r.name, limit, func(ctx context.Context) error {
			return c.DeleteRange(ctx, r.start, r.end)
		})
	}
	regions, err := c.GetPDClient().ScanRegions(ctx, []byte("cc"), []byte("g"), -1)
	for _, r := range regions {
		show("raw region", string(r.Meta.StartKey), string(r.Meta.EndKey), r.Leader != nil)
	}
	show("raw regions", len(regions), err, new(rawkv.Client).SetAtomicForCAS(true).Close())
}

func rawKeyExtremes(c *rawkv.Client, k named[[]byte], try func(string, func(context.Context) error)) {
	key, d := k.value, []byte("d")
	value, err := c.Get(ctx, key)
	values, batchErr := c.BatchGet(ctx, [][]byte{key, d, key})
	show("raw gets of key "+k.name, value, err, values, batchErr)
	ttl, err := ttlOfExisting(c, key)
	show("raw TTL of key "+k.name, ttl != nil, err)
	try("delete key "+k.name, func(ctx context.Context) error { return c.Delete(ctx, key) })
	try("batch delete key "+k.name, func(ctx context.Context) error { return c.BatchDelete(ctx, [][]byte{key, key}) })
	for _, v := range extremeValues {
		pair := " key " + k.name + " value " + v.name
		try("put"+pair, func(ctx context.Context) error { return c.Put(ctx, key, v.value) })
		try("batch put"+pair, func(ctx context.Context) error {
			return c.BatchPut(ctx, [][]byte{key, key}, [][]byte{d, v.value})
		})
		for _, previous := range []named[[]byte]{{"nil", nil}, {"empty", []byte{}}, {"equal", key}} {
			try("swap"+pair+" previous "+previous.name, func(ctx context.Context) error {
				_, _, err := c.CompareAndSwap(ctx, key, previous.value, v.value)
				return err
			})
		}
	}
}

// runTxnExtremes makes each transactional call with each extreme of its arguments.
func runTxnExtremes(pd []string) {
	c := openTxn(pd)
	s := txnStore{c}
	s.reset(baseline)
	for _, r := range extremeSpans() {
		txnSpanExtremes(c, r)
	}
	for _, concurrency := range []int{0, 1000} {
		showChanges(s, fmt.Sprint("delete range with the concurrency ", concurrency), timeLimit(concurrency == 0),
			func(ctx context.Context) error {
				_, err := c.DeleteRange(ctx, []byte("b"), []byte("h"), concurrency)
				return err
			})
	}
	try := func(label string, call func(context.Context) error) { showChanges(s, label, timeLimit(false), call) }
	txnTimestampExtremes(c, try)
	for _, k := range extremeKeys {
		txnKeyExtremes(c, k, try)
	}
	for _, limit := range []int{-1, 0, 1} {
		regions, err := c.GetPDClient().ScanRegions(ctx, []byte("cc"), []byte("g"), limit)
		for _, r := range regions {
			show("region", string(r.Meta.StartKey), string(r.Meta.EndKey), r.Leader != nil)
		}
		show(fmt.Sprint("regions up to ", limit), len(regions), err)
	}
	for _, safePoint := range []uint64{0, math.MaxUint64} {
		if safePoint == 0 || !*spare {
			_, err := c.GC(ctx, safePoint)
			show(fmt.Sprint("GC up to ", safePoint), err)
		}
	}
}

func txnSpanExtremes(c *txnkv.Client, r span) {
	txn := write(c, "e")
	it, err := txn.Iter(r.start, r.end)
	pairs, err := drain(it, err, 100)
	show("iter "+r.name, pairs, err, txn.Rollback())
	limit := timeLimit(len(r.end) == 0 && !*keyspace)
	showChanges(txnStore{c}, "delete range "+r.name, limit, func(ctx context.Context) error {
		_, err := c.DeleteRange(ctx, r.start, r.end, 1)
		return err
	})
	// TiKV asserts that both bounds exist (src/server/service/kv.rs: unsafe_destroy_range), and does not check
	// their order.
	if *spare && (r.reversed() || !*keyspace && (len(r.start) == 0 || len(r.end) == 0)) {
		return
	}
	showChanges(txnStore{c}, "destroy range "+r.name, timeLimit(false), func(ctx context.Context) error {
		return c.UnsafeDestroyRange(ctx, r.start, r.end)
	})
}

func txnTimestampExtremes(c *txnkv.Client, try func(string, func(context.Context) error)) {
	d := []byte("d")
	for _, startTS := range []uint64{0, 1, math.MaxUint64} {
		try(fmt.Sprint("write at the start timestamp ", startTS), func(ctx context.Context) error {
			txn := must(c.Begin(tikv.WithStartTS(startTS)))
			return cmp.Or(txn.Delete(d), txn.Commit(ctx))
		})
	}
	earlier := func() uint64 { return now(c) }
	for _, at := range []named[func() uint64]{{"0", func() uint64 { return 0 }}, {"before the start", earlier}} {
		for _, wait := range []int64{math.MinInt64, kv.LockNoWait, 0, kv.LockAlwaysWait} {
			try(fmt.Sprint("lock at ", at.name, " with the wait ", wait), func(ctx context.Context) error {
				call, txn := kv.NewLockCtx(at.value(), wait, time.Time{}), pessimistic(c)
				return cmp.Or(txn.LockKeys(ctx, call), txn.LockKeys(ctx, call, d, d), txn.Delete(d), txn.Commit(ctx))
			})
		}
	}
	for _, forUpdateTS := range []uint64{1, math.MaxUint64} {
		if txn := pessimistic(c); forUpdateTS == 1 || !*spare {
			err := txn.LockKeys(ctx, kv.NewLockCtx(forUpdateTS, kv.LockNoWait, time.Now()), []byte("a"))
			show(fmt.Sprint("lock at the timestamp ", forUpdateTS), err != nil, txn.Rollback())
		}
	}
}

func txnKeyExtremes(c *txnkv.Client, k named[[]byte], try func(string, func(context.Context) error)) {
	key := k.value
	value, err := get(write(c), key)
	values, batchErr := batchGet(write(c), [][]byte{key, []byte("d"), key})
	show("gets of key "+k.name, value, err, values, batchErr)
	// commit makes a call in a transaction that also has an ordinary write. It ignores the call's error, as many programs
	// do, and commits the transaction.
	commit := func(label string, call func(*txnkv.KVTxn) error) {
		try(label, func(ctx context.Context) error {
			txn := write(c, "f")
			_ = call(txn)
			return txn.Commit(ctx)
		})
	}
	commit("delete key "+k.name, func(txn *txnkv.KVTxn) error { return txn.Delete(key) })
	commit("lock key "+k.name, func(txn *txnkv.KVTxn) error { return txn.LockKeysWithWaitTime(ctx, 0, key) })
	for _, v := range extremeValues {
		commit("set key "+k.name+" value "+v.name, func(txn *txnkv.KVTxn) error { return txn.Set(key, v.value) })
	}
}
