package main

import (
	"fmt"
	"hash/crc64"
	"slices"

	"github.com/tikv/client-go/v2/rawkv"
)

// connectRaw opens the raw clients, and returns one pass of the checks.
func (s *session) connectRaw() func() {
	c := must(rawkv.NewClientWithOpts(s.ctx, s.pd))
	atomic := must(rawkv.NewClientWithOpts(s.ctx, s.pd)).SetAtomicForCAS(true)
	return func() {
		s.rawKeys(c)
		s.rawRanges(c)
		s.rawTTL(c)
		s.rawSwaps(atomic)
		s.unportedClaim(atomic)
	}
}

func pairs(keys, values [][]byte, err error) string {
	ok(err)
	return fmt.Sprintf("%s %s", keys, values)
}

func (s *session) rawKeys(c *rawkv.Client) {
	s.check("an empty cluster", pairs(c.Scan(s.ctx, nil, nil, 10)), "[] []")
	s.inject("busy verb=RawPut")
	ok(c.Put(s.ctx, []byte("a"), []byte("1")))
	s.check("get", string(must(c.Get(s.ctx, []byte("a")))), "1")
	s.check("get of a missing key", must(c.Get(s.ctx, []byte("none"))) == nil, "true")
	s.check("another column family", must(c.Get(s.ctx, []byte("a"), rawkv.SetColumnFamily("write"))) == nil, "true")

	split := must(c.GetPDClient().SplitRegions(s.ctx, list("c")))
	s.check("split by PD", []any{len(split.RegionsId), split.FinishedPercentage}, "[1 100]")
	s.post("split", `{"key": "e"}`)
	s.inject("transfer verb=RawBatchPut")
	ok(c.BatchPut(s.ctx, list("b c d e f"), list("2 3 4 5 6")))
	s.restartStores()
	s.check("batch get", fmt.Sprintf("%s", must(c.BatchGet(s.ctx, list("f none a c")))), "[6  1 3]")
}

func (s *session) rawRanges(c *rawkv.Client) {
	s.inject("merge verb=RawScan")
	s.check("scan", pairs(c.Scan(s.ctx, []byte("b"), []byte("f"), 10)), "[b c d e] [2 3 4 5]")
	s.check("scan with a limit", pairs(c.Scan(s.ctx, nil, nil, 3)), "[a b c] [1 2 3]")
	s.check("scan of keys", pairs(c.Scan(s.ctx, []byte("e"), nil, 10, rawkv.ScanKeyOnly())), "[e f] [ ]")
	s.check("reverse scan", pairs(c.ReverseScan(s.ctx, []byte("f"), []byte("b"), 3)), "[e d c] [5 4 3]")

	table := crc64.MakeTable(crc64.ECMA)
	want := rawkv.RawChecksum{
		Crc64Xor: crc64.Checksum([]byte("b2"), table) ^ crc64.Checksum([]byte("c3"), table), TotalKvs: 2, TotalBytes: 4,
	}
	s.check("checksum", must(c.Checksum(s.ctx, []byte("b"), []byte("d"))), fmt.Sprint(want))

	s.inject("crash verb=RawDelete")
	ok(c.Delete(s.ctx, []byte("a")))
	s.restartStores()
	ok(c.BatchDelete(s.ctx, list("b none")))
	ok(c.DeleteRange(s.ctx, []byte("d"), []byte("f")))
	s.check("the keys after deletions", pairs(c.Scan(s.ctx, nil, nil, 10)), "[c f] [3 6]")
}

func (s *session) rawTTL(c *rawkv.Client) {
	ok(c.PutWithTTL(s.ctx, []byte("hour"), []byte("v"), 3600))
	ttl := *must(c.GetKeyTTL(s.ctx, []byte("hour")))
	s.check("a TTL", 3000 < ttl && ttl <= 3600, "true")
	s.check("no TTL", *must(c.GetKeyTTL(s.ctx, []byte("c"))), "0")
	s.check("the TTL of a missing key", must(c.GetKeyTTL(s.ctx, []byte("none"))) == nil, "true")
	ok(c.BatchPutWithTTL(s.ctx, list("t1 t2"), list("v v"), []uint64{1, 3600}))
	for must(c.Get(s.ctx, []byte("t1"))) != nil { // until the key expires
	}
	s.check("the keys that outlive another", pairs(c.Scan(s.ctx, []byte("t"), nil, 10)), "[t2] [v]")
}

func (s *session) rawSwaps(c *rawkv.Client) {
	swap := func(old []byte, value string) string {
		found, swapped, err := c.CompareAndSwap(s.ctx, []byte("swap"), old, []byte(value))
		ok(err)
		return fmt.Sprintf("%q %t", found, swapped)
	}
	s.inject("busy verb=RawCompareAndSwap")
	s.check("swap of a missing key", swap(nil, "1"), `"" true`)
	s.check("swap of a key that exists", swap(nil, "2"), `"1" false`)
	s.check("swap with the wrong value", swap([]byte("0"), "2"), `"1" false`)
	s.check("swap", swap([]byte("1"), "2"), `"1" true`)
	large := slices.Repeat([]byte{0, 0xFF}, 1<<19)
	ok(c.Put(s.ctx, []byte("large"), large))
	s.check("a value of 1 MiB", slices.Equal(must(c.Get(s.ctx, []byte("large"))), large), "true")
}
