package main

import (
	"bytes"
	"fmt"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
)

func runRaw(pd []string) {
	c := must(rawkv.NewClient(ctx, pd, config.DefaultConfig().Security))
	rawStore{c}.reset(nil)
	for seed := range *seeds {
		d, atomic := newDraws(seed), seed%2 == 0
		c.SetAtomicForCAS(atomic).SetColumnFamily([]string{"", "", "default", "write"}[d.IntN(4)])
		for step := range 20 {
			var opts []rawkv.RawOption
			if d.IntN(6) == 0 {
				opts = append(opts, rawkv.SetColumnFamily("default"))
			}
			if label := fmt.Sprintf("seed %d step %d", seed, step); d.IntN(2) == 0 {
				rawWrite(c, d, label, opts)
			} else {
				rawRead(c, d, label, opts)
			}
		}
	}
	rawMistakes(c)
	show("close", c.ClusterID() != 0, c.Close())
}

// rawValue is like value, but sometimes nil or empty.
func (d draws) rawValue() []byte {
	return [][]byte{nil, {}, []byte("0"), d.value(), d.value()}[d.IntN(5)]
}

// ordered returns a range whose end is not below its start. client-go v2.0.7 does not check the ranges that it deletes.
func (d draws) ordered() (start, end []byte) {
	if start, end = d.key(), d.key(); bytes.Compare(start, end) > 0 {
		return end, start
	}
	return start, end
}

func rawWrite(c *rawkv.Client, d draws, label string, opts []rawkv.RawOption) {
	switch d.IntN(10) {
	case 0, 1:
		show(label+" put", c.Put(ctx, d.key(), d.rawValue(), opts...))
	case 2:
		show(label+" put with a TTL", c.PutWithTTL(ctx, d.key(), d.rawValue(), uint64(d.IntN(2))*7200, opts...))
	case 3, 4:
		keys := d.keys(20)
		values, ttls := make([][]byte, len(keys)), make([]uint64, len(keys)*d.IntN(2))
		for i := range values {
			values[i] = d.rawValue()
		}
		for i := range ttls {
			ttls[i] = 7200
		}
		show(label+" batch put", c.BatchPutWithTTL(ctx, keys, values, ttls, opts...))
	case 5:
		show(label+" delete", c.Delete(ctx, d.key(), opts...))
	case 6:
		show(label+" batch delete", c.BatchDelete(ctx, append(d.keys(4), d.key()), opts...))
	case 7:
		start, end := d.ordered()
		show(label+" delete range", c.DeleteRange(ctx, start, end, opts...))
	default:
		previous, swapped, err := c.CompareAndSwap(ctx, d.key(), d.rawValue(), d.rawValue(), opts...)
		show(label+" swap", previous, swapped, err)
	}
}

func rawRead(c *rawkv.Client, d draws, label string, opts []rawkv.RawOption) {
	switch d.IntN(6) {
	case 0:
		value, err := c.Get(ctx, d.key(), opts...)
		show(label+" get", value, err)
	case 1:
		values, err := c.BatchGet(ctx, d.keys(10), opts...)
		show(label+" batch get", values, err)
	case 2:
		ttl, err := ttlOfExisting(c, d.key(), opts...)
		show(label+" TTL", ttl != nil, ttl != nil && *ttl > 3600, err)
	case 3:
		sum, err := c.Checksum(ctx, d.bound(), d.bound(), opts...)
		show(label+" checksum", sum, err)
	default:
		if d.IntN(3) == 0 {
			opts = append(opts, rawkv.ScanKeyOnly())
		}
		scan := c.Scan
		if d.IntN(2) == 0 {
			scan = c.ReverseScan
		}
		keys, values, err := scan(ctx, d.bound(), d.bound(), d.IntN(40)-2, opts...)
		show(label+" scan", keys, values, err)
	}
}

// ttlOfExisting is GetKeyTTL without one known difference: in a keyspace, client-go returns 0 for a deleted key.
func ttlOfExisting(c *rawkv.Client, key []byte, opts ...rawkv.RawOption) (*uint64, error) {
	ttl, err := c.GetKeyTTL(ctx, key, opts...)
	if *keyspace && ttl != nil && *ttl == 0 {
		if value, err := c.Get(ctx, key, opts...); value == nil {
			return nil, err
		}
	}
	return ttl, err
}
