package app

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/internal/lifetime"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Garbage is an estimate of the data that GC can reclaim; see [Admin.EstimateGarbage].
type Garbage struct {
	// Keys is the number of existing keys. Sampled is the number of keys whose versions were read.
	Keys, Sampled int64
	// Versions is the number of old versions that no snapshot needs. Bytes is the uncompressed size of their keys and
	// values, for one replica.
	Versions, Bytes int64
}

// garbageSampleSize is the number of keys whose versions EstimateGarbage reads.
const garbageSampleSize = 1000

// EstimateGarbage estimates how many versions in a range no snapshot younger than keep can see, including versions that
// GC has passed but the stores have not dropped yet. It changes nothing, and ignores barriers.
//
// The call scans all keys of the range without their values, at low priority, and reads the versions of 1,000 random
// keys. Versions of deleted keys are not counted. The sample can miss a few keys that have most of the versions, so
// estimate the range of such keys separately. Only ctx limits the call's duration. The call sends one request at a
// time, unless [Admin.WithParallel] is set.
func (a *Admin) EstimateGarbage(ctx context.Context, r KeyRange, keep time.Duration) (g Garbage, err error) {
	const op = "estimate garbage"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return g, err
	}
	if problem := lifetime.Problem(keep); problem != "" {
		return g, misuse(op, "keep", problem)
	}
	if err := checkParallel(op, a.parallel); err != nil {
		return g, err
	}
	now, err := a.client.Timestamp(ctx)
	if err != nil {
		return g, err
	}
	s := keySample{random: sm.NewRand(a.client.driver.Draw())}
	scan := func(ctx context.Context, part KeyRange) error { return s.scan(ctx, a.client, part) }
	if a.parallel > 1 {
		_, err = a.ForEachRegion(ctx, r, scan)
	} else {
		err = scan(ctx, r)
	}
	if err != nil || s.seen == 0 {
		return g, err
	}
	if g, err = a.garbageOf(ctx, s.keys, now, keep); err != nil {
		return Garbage{}, err
	}
	scaled := func(n int64) int64 { return int64(float64(n) * float64(s.seen) / float64(len(s.keys))) }
	return Garbage{Keys: s.seen, Sampled: int64(len(s.keys)), Versions: scaled(g.Versions), Bytes: scaled(g.Bytes)}, nil
}

// garbageOf sums the collectable versions of keys, and reads a.parallel keys at a time.
func (a *Admin) garbageOf(
	ctx context.Context, keys [][]byte, now ports.Timestamp, keep time.Duration,
) (g Garbage, _ error) {
	for batch := range slices.Chunk(keys, max(a.parallel, 1)) {
		versions, errs := make([][]Version, len(batch)), make([]error, len(batch))
		// The read is not exact: an overwritten long value takes up space, too.
		read := func(i int) { versions[i], errs[i] = a.versions(ctx, "versions", batch[i], false) }
		var others sync.WaitGroup
		for i := 1; i < len(batch); i++ {
			a.client.driver.Go(&others, func() { read(i) })
		}
		read(0)
		a.client.driver.AwaitTurn() // else the race detector misses that the read precedes a simulation's next turn
		others.Wait()
		if err := cmp.Or(errs...); err != nil {
			return g, err
		}
		for i := range batch {
			for _, v := range collectableVersions(versions[i], now, keep) {
				g.Versions++
				g.Bytes += int64(len(v.Key) + len(v.Value))
			}
		}
	}
	return g, nil
}

// keySample is a reservoir sample of up to garbageSampleSize of the scanned keys. Scans may run concurrently.
type keySample struct {
	mu     sync.Mutex
	random sm.Rand
	keys   [][]byte
	seen   int64
}

// scan samples the keys of a range. If GC overtakes the scan, it continues with a new snapshot.
func (s *keySample) scan(ctx context.Context, c *Client, r KeyRange) error {
	for first := true; ; first = false {
		next, err := s.scanSnapshot(ctx, c, r)
		if !errors.Is(err, ErrTooOld) || next == nil && !first {
			return err
		}
		if next != nil {
			r.Start = next
		}
	}
}

// scanSnapshot samples the keys of a range in a new snapshot. next follows the last key, or is nil if there was none.
func (s *keySample) scanSnapshot(ctx context.Context, c *Client, r KeyRange) (next []byte, _ error) {
	snapshot, err := c.Snapshot(ctx, ReadCommitted(), NotFillCache(), LowPriority())
	if err != nil {
		return nil, err
	}
	for kv, err := range snapshot.Scan(ctx, Range(r.Start, r.End), KeysOnly()) {
		if err != nil {
			return next, err
		}
		s.add(kv.Key)
		next = append(append(next[:0], kv.Key...), 0)
	}
	return next, nil
}

func (s *keySample) add(key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	slot := uint64(s.seen)
	s.seen++
	if slot < garbageSampleSize {
		s.keys = append(s.keys, nil)
	} else {
		slot = s.random.Below(uint64(s.seen))
	}
	if slot < garbageSampleSize {
		s.keys[slot] = append(s.keys[slot][:0], key...)
	}
}

// collectableVersions returns the versions that no snapshot younger than keep can see (tikv:
// src/storage/txn/actions/gc.rs). versions must be ordered newest first.
func collectableVersions(versions []Version, now ports.Timestamp, keep time.Duration) []Version {
	for i, v := range versions {
		switch {
		case v.TS > now || now.Time().Sub(v.TS.Time()) < keep:
		case v.Deleted:
			return versions[i:]
		default:
			return versions[i+1:]
		}
	}
	return nil
}
