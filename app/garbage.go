package app

import (
	"context"
	"errors"
	"time"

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
// estimate the range of such keys separately. Only ctx limits the call's duration.
func (a *Admin) EstimateGarbage(ctx context.Context, r KeyRange, keep time.Duration) (g Garbage, err error) {
	const op = "estimate garbage"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := a.checkTxnCall(ctx, op); err != nil {
		return g, err
	}
	if keep < 0 {
		return g, misuse(op, "keep", "negative")
	}
	now, err := a.client.Timestamp(ctx)
	if err != nil {
		return g, err
	}
	s := keySample{random: sm.NewRand(a.client.driver.Draw()), rest: cloneRange(r)}
	err = s.scan(ctx, a.client)
	for seen := int64(-1); errors.Is(err, ErrTooOld) && s.seen > seen; { // GC has overtaken a long scan
		seen = s.seen
		err = s.scan(ctx, a.client)
	}
	if err != nil || s.seen == 0 {
		return g, err
	}
	for _, k := range s.keys {
		versions, err := a.Versions(ctx, k)
		if err != nil {
			return Garbage{}, err
		}
		for _, v := range collectableVersions(versions, now, keep) {
			g.Versions, g.Bytes = g.Versions+1, g.Bytes+int64(len(v.Key)+len(v.Value))
		}
	}
	scaled := func(n int64) int64 { return int64(float64(n) * float64(s.seen) / float64(len(s.keys))) }
	return Garbage{Keys: s.seen, Sampled: int64(len(s.keys)), Versions: scaled(g.Versions), Bytes: scaled(g.Bytes)}, nil
}

// keySample is a reservoir sample of up to garbageSampleSize of the scanned keys.
type keySample struct {
	random sm.Rand
	keys   [][]byte
	seen   int64
	// rest is the range that remains to be scanned.
	rest KeyRange
}

// scan samples the keys of the remaining range, using a new snapshot.
func (s *keySample) scan(ctx context.Context, c *Client) error {
	snapshot, err := c.Snapshot(ctx, ReadCommitted(), NotFillCache(), LowPriority())
	if err != nil {
		return err
	}
	r := cloneRange(s.rest)
	for kv, err := range snapshot.Scan(ctx, Range(r.Start, r.End), KeysOnly()) {
		if err != nil {
			return err
		}
		slot := uint64(s.seen)
		if s.seen++; slot < garbageSampleSize {
			s.keys = append(s.keys, nil)
		} else {
			slot = s.random.Below(uint64(s.seen))
		}
		if slot < garbageSampleSize {
			s.keys[slot] = append(s.keys[slot][:0], kv.Key...)
		}
		s.rest.Start = append(append(s.rest.Start[:0], kv.Key...), 0)
	}
	return nil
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
