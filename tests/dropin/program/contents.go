package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

// store gives access to all raw or all transactional keys of the cluster.
type store interface {
	// contents maps the name of each pair to a summary of its value.
	contents() map[string]string
	// reset leaves only these keys, each with itself as the value.
	reset(keys []string)
}

// baseline lists the keys that exist before each call with extreme arguments. They include a key in each region, one at
// a region's start, a very low one and a very high one.
var baseline = []string{"\x00", "a", "b", "c", "d", "g", "h", "i", "\xff\xff\xff"}

// baselineContents caches the store's contents after a reset to the baseline. It is nil until they are first read.
var baselineContents map[string]string

// timeLimit returns the timeout of a call. Only the calls in which client-go hangs get a short one, so that a slow
// machine fails no other call.
func timeLimit(clientGoHangs bool) time.Duration {
	if clientGoHangs && *hangs {
		return 1500 * time.Millisecond
	}
	return time.Minute
}

// showChanges makes a call on the baseline, and prints its result and what it has changed.
func showChanges(s store, label string, limit time.Duration, call func(context.Context) error) {
	if baselineContents == nil {
		baselineContents = s.contents()
	}
	before := baselineContents
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	result := describe(call(ctx))
	after := s.contents()
	var changes []string
	for name := range before {
		if _, kept := after[name]; !kept {
			changes = append(changes, " -"+name)
		}
	}
	for name, value := range after {
		if before[name] != value {
			changes = append(changes, " +"+name+"="+value)
		}
	}
	slices.Sort(changes)
	fmt.Printf("%s: [%s] changes%s\n", label, result, strings.Join(changes, ""))
	if !maps.Equal(before, after) {
		s.reset(baseline)
	}
}

func pairName(key []byte) string { return fmt.Sprintf("%.4q/%d", key, len(key)) }

func summary(value []byte) string { return fmt.Sprintf("%x/%d", crc32.ChecksumIEEE(value), len(value)) }

type txnStore struct{ c *txnkv.Client }

// pairs returns all pairs as a flat list: key, value, key, value.
func (s txnStore) pairs() [][]byte {
	it, err := s.c.GetSnapshot(now(s.c)).Iter(nil, nil)
	return must(drain(it, err, math.MaxInt32))
}

func (s txnStore) contents() map[string]string {
	contents := map[string]string{}
	for pair := range slices.Chunk(s.pairs(), 2) {
		contents[pairName(pair[0])] = summary(pair[1])
	}
	return contents
}

// reset writes each key in a transaction of its own, so that none is a secondary. A secondary is committed in the
// background, so on TiKV it could outlive the next deletion of its range, or conflict with the next lock call.
func (s txnStore) reset(keys []string) {
	txn, intact := write(s.c), map[string]bool{}
	for pair := range slices.Chunk(s.pairs(), 2) {
		key := string(pair[0])
		intact[key] = key == string(pair[1])
		if !slices.Contains(keys, key) {
			ok(txn.Delete(pair[0]))
		}
	}
	ok(txn.Commit(ctx))
	for _, key := range keys {
		if !intact[key] {
			ok(write(s.c, key).Commit(ctx))
		}
	}
}

type rawStore struct{ c *rawkv.Client }

// families returns the column families that the program writes. A keyspace has only the unnamed one.
func families() []string {
	if *keyspace {
		return []string{""}
	}
	return []string{"default", "write"}
}

func (s rawStore) scan(family string) (keys, values [][]byte) {
	keys, values, err := s.c.Scan(ctx, nil, nil, rawkv.MaxRawKVScanLimit, rawkv.SetColumnFamily(family))
	ok(err)
	return keys, values
}

func (s rawStore) contents() map[string]string {
	contents := map[string]string{}
	for _, family := range families() {
		keys, values := s.scan(family)
		for i, key := range keys {
			value := summary(values[i])
			if string(key) != string(values[i]) && len(key) > 0 { // not of the baseline
				if ttl := must(s.c.GetKeyTTL(ctx, key, rawkv.SetColumnFamily(family))); *ttl > 0 {
					value += fmt.Sprintf("/expires-within-a-century=%t", *ttl < 100*365*24*3600)
				}
			}
			contents[family+pairName(key)] = value
		}
	}
	return contents
}

func (s rawStore) reset(keys []string) {
	var pairs [][]byte
	for _, key := range keys {
		pairs = append(pairs, []byte(key))
	}
	for _, family := range families() {
		if found, _ := s.scan(family); len(found) > 0 {
			ok(s.c.BatchDelete(ctx, found, rawkv.SetColumnFamily(family)))
		}
		ok(s.c.BatchPut(ctx, pairs, pairs, rawkv.SetColumnFamily(family)))
	}
}
