package suite

import (
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"iter"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
)

// RawStores describes the optional RawKV features that the stores support. An unsupported command must fail with the
// documented error.
type RawStores struct {
	// TTL is storage.enable-ttl. CompareAndDelete exists from TiKV 9.0 on.
	TTL, CompareAndDelete bool
}

// RunRaw runs the RawKV checks.
func RunRaw(ctx context.Context, pd string, s RawStores, progress func(name string), opts ...tikvx.ClientOption) error {
	ttl := check{"a TTL is rejected by stores without enable-ttl", rawTTLRejected}
	if s.TTL {
		ttl = check{"a raw key expires after its TTL", rawExpiry}
	}
	deletion := check{"compare-and-delete is unsupported by stores before 9.0", rawCompareAndDeleteUnsupported}
	if s.CompareAndDelete {
		deletion = check{"a raw key is deleted only if it has the expected value", rawCompareAndDelete}
	}
	return run(ctx, pd, Kind{Name: "raw"}, []check{
		{"a raw key is written, read and deleted", rawPoint},
		{"raw batches, scans, checksums and deleted ranges span regions", rawRanges},
		{"every increment by compare-and-swap counts", rawSwaps},
		deletion, ttl,
	}, progress, opts...)
}

func rawPoint(ctx context.Context, db *tikvx.Client, prefix string) error {
	raw, key := db.Raw(), []byte(prefix+"k")
	for _, value := range []string{"v", ""} {
		if err := raw.Put(ctx, key, []byte(value)); err != nil {
			return err
		}
		if err := expectRaw(ctx, raw, key, value); err != nil {
			return err
		}
	}
	if err := raw.Delete(ctx, key); err != nil {
		return err
	}
	_, err := raw.Get(ctx, key)
	return expectError(err, tikvx.ErrNotFound)
}

func expectRaw(ctx context.Context, raw *tikvx.Raw, key []byte, want string) error {
	value, err := raw.Get(ctx, key)
	if err == nil && string(value) != want {
		err = fmt.Errorf("read %q instead of %q", value, want)
	}
	return err
}

// rawRanges checks batches, scans, checksums and DeleteRange on 300 keys in three regions. Each value equals its key.
func rawRanges(ctx context.Context, db *tikvx.Client, prefix string) error {
	raw, all := db.Raw(), tikvx.Prefix([]byte(prefix))
	var keys [][]byte
	var pairs []tikvx.KV
	for i := range 300 {
		key := fmt.Appendf(nil, "%s%03d", prefix, i)
		keys, pairs = append(keys, key), append(pairs, tikvx.KV{Key: key, Value: key})
	}
	if _, err := db.Admin().Raw().SplitRegions(ctx, [][]byte{keys[100], keys[200]}); err != nil {
		return err
	}
	if err := raw.BatchPut(ctx, pairs); err != nil {
		return err
	}
	if found, err := raw.BatchGet(ctx, keys); err != nil || len(found) != len(keys) {
		return errors.Join(err, fmt.Errorf("%d of %d keys are there", len(found), len(keys)))
	}
	reversed := slices.Clone(keys)
	slices.Reverse(reversed)
	ranges := []tikvx.KeyRange{{Start: keys[199], End: keys[250]}, {Start: keys[0], End: keys[1]}}
	err := errors.Join(
		expectKeys(raw.Scan(ctx, all, tikvx.PageSize(64)), keys),
		expectKeys(raw.Scan(ctx, all, tikvx.PageSize(64), tikvx.Reverse()), reversed),
		expectKeys(raw.ScanRanges(ctx, ranges, tikvx.Limit(2)), [][]byte{keys[199], keys[200], keys[0]}),
		expectChecksum(ctx, raw, prefix, keys),
	)
	if err != nil {
		return err
	}
	if err := errors.Join(raw.DeleteRange(ctx, keys[50], keys[250]), raw.BatchDelete(ctx, keys[:49])); err != nil {
		return err
	}
	return expectKeys(raw.Scan(ctx, all), slices.Concat(keys[49:50], keys[250:]))
}

// expectKeys checks that scan returns the keys want in order, each with its key as the value.
func expectKeys(scan iter.Seq2[tikvx.KV, error], want [][]byte) error {
	n := 0
	for kv, err := range scan {
		if err != nil {
			return err
		}
		if n >= len(want) || string(kv.Key) != string(want[n]) || string(kv.Value) != string(kv.Key) {
			return fmt.Errorf("pair %d of a scan is %q=%q", n, kv.Key, kv.Value)
		}
		n++
	}
	if n != len(want) {
		return fmt.Errorf("scanned %d pairs instead of %d", n, len(want))
	}
	return nil
}

// expectChecksum compares the stores' checksum with a locally computed one. In a keyspace, the stores include the
// keyspace prefix in each key. The prefix cancels out for an even number of pairs of equal length, because the CRC is
// linear.
func expectChecksum(ctx context.Context, raw *tikvx.Raw, prefix string, keys [][]byte) error {
	var want tikvx.Checksum
	table := crc64.MakeTable(crc64.ECMA)
	for _, key := range keys {
		want.XOR ^= crc64.Checksum(slices.Concat(key, key), table)
		want.Pairs++
		want.Bytes += 2 * uint64(len(key))
	}
	sum, err := raw.Checksum(ctx, tikvx.PrefixRange([]byte(prefix)))
	if err == nil && sum != want {
		err = fmt.Errorf("the checksum is %+v instead of %+v", sum, want)
	}
	return err
}

func rawSwaps(ctx context.Context, db *tikvx.Client, prefix string) error {
	const workers, each = 4, 5
	raw, key := db.Raw(tikvx.Atomic()), []byte(prefix+"n")
	err := runConcurrently(workers, func(int) error {
		if _, err := raw.PutIfAbsent(ctx, key, []byte("0")); err != nil {
			return err
		}
		for done, n := 0, 0; done < each; {
			swap, err := raw.CompareAndSwap(ctx, key, []byte(strconv.Itoa(n)), []byte(strconv.Itoa(n+1)))
			if err != nil {
				return err
			}
			if swap.Swapped {
				done, n = done+1, n+1
			} else if n, err = strconv.Atoi(string(swap.Previous)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return expectRaw(ctx, raw, key, strconv.Itoa(workers*each))
}

func rawCompareAndDelete(ctx context.Context, db *tikvx.Client, prefix string) error {
	raw, key := db.Raw(tikvx.Atomic()), []byte(prefix+"k")
	if err := raw.Put(ctx, key, []byte("v")); err != nil {
		return err
	}
	for _, old := range []string{"other", "v"} {
		swap, err := raw.CompareAndDelete(ctx, key, []byte(old))
		if err != nil {
			return err
		}
		if swap.Swapped != (old == "v") || string(swap.Previous) != "v" {
			return fmt.Errorf("compared with %q: deleted %v, previous value %q", old, swap.Swapped, swap.Previous)
		}
	}
	_, err := raw.Get(ctx, key)
	return expectError(err, tikvx.ErrNotFound)
}

func rawCompareAndDeleteUnsupported(ctx context.Context, db *tikvx.Client, prefix string) error {
	return expectError(rawCompareAndDelete(ctx, db, prefix), tikvx.ErrUnsupported)
}

func rawExpiry(ctx context.Context, db *tikvx.Client, prefix string) error {
	raw, long, short := db.Raw(), []byte(prefix+"long"), []byte(prefix+"short")
	err := raw.BatchPut(ctx, []tikvx.KV{
		{Key: long, Value: []byte("v"), TTL: time.Hour}, {Key: short, Value: []byte("v"), TTL: time.Second},
	})
	for err == nil {
		if err = sleep(ctx, 100*time.Millisecond); err == nil {
			_, err = raw.Get(ctx, short)
		}
	}
	if err := expectError(err, tikvx.ErrNotFound); err != nil {
		return err
	}
	left, err := raw.TTL(ctx, long)
	if err == nil && (left < time.Hour-checkTimeout || left > time.Hour+time.Second) {
		err = fmt.Errorf("%v are left of an hour", left)
	}
	return err
}

func rawTTLRejected(ctx context.Context, db *tikvx.Client, prefix string) error {
	return expectError(db.Raw().Put(ctx, []byte(prefix+"k"), []byte("v"), tikvx.TTL(time.Hour)), tikvx.ErrRejected)
}
