package app

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Garbage is an estimate of what garbage collection can reclaim; see [Admin.EstimateGarbage].
type Garbage struct {
	// Keys is the number of keys that exist, Sampled that of those whose versions were read.
	Keys, Sampled int64
	// Versions is the number of old versions that no snapshot needs. Bytes is the size of their keys and values, for
	// one replica and without compression.
	Versions, Bytes int64
}

// garbageSample is the number of keys of which an estimate reads the versions.
const garbageSample = 1000

// EstimateGarbage estimates how many old versions the stores have in a range that no snapshot of the last keep needs,
// whether a collection has passed them already or not. It changes nothing, and does not look at barriers.
//
// The call scans all keys of the range without their values, at low priority, and reads the versions of a random
// sample of 1,000. Versions of keys that are deleted now are not counted, and a sample can miss the few keys that
// have most versions: estimate the range of such keys by itself. There is no time limit but that of ctx.
func (a *Admin) EstimateGarbage(ctx context.Context, r KeyRange, keep time.Duration) (g Garbage, err error) {
	const op = "estimate garbage"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if keep < 0 {
		return g, misuse(op, "keep", "negative")
	}
	present, err := a.client.Snapshot(ctx, ReadCommitted(), NotFillCache(), LowPriority())
	if err != nil {
		return g, err
	}
	sample, keys, err := sampleKeys(ctx, present, r)
	if err != nil || keys == 0 {
		return g, err
	}
	for _, k := range sample {
		versions, err := a.Versions(ctx, k)
		if err != nil {
			return Garbage{}, err
		}
		for _, v := range unneeded(versions, present.ts, keep) {
			g.Versions, g.Bytes = g.Versions+1, g.Bytes+int64(len(v.Key)+len(v.Value))
		}
	}
	scaled := func(n int64) int64 { return int64(float64(n) * float64(keys) / float64(len(sample))) }
	return Garbage{Keys: keys, Sampled: int64(len(sample)), Versions: scaled(g.Versions), Bytes: scaled(g.Bytes)}, nil
}

// sampleKeys counts the keys of a range, and returns garbageSample of them at most, each with the same probability.
func sampleKeys(ctx context.Context, s *Snapshot, r KeyRange) (sample [][]byte, keys int64, err error) {
	random := sm.NewRand(s.client.driver.Draw())
	for kv, err := range s.Scan(ctx, Range(r.Start, r.End), KeysOnly()) {
		if err != nil {
			return nil, 0, err
		}
		place := uint64(keys)
		if keys++; place < garbageSample {
			sample = append(sample, nil)
		} else {
			place = random.Below(uint64(keys))
		}
		if place < garbageSample {
			sample[place] = append(sample[place][:0], kv.Key...)
		}
	}
	return sample, keys, nil
}

// unneeded returns those of a key's versions, which begin with the newest, that no snapshot since keep before now sees
// (tikv: src/storage/txn/actions/gc.rs).
func unneeded(versions []Version, now ports.Timestamp, keep time.Duration) []Version {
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
