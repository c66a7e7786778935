package app

import (
	"context"
	"errors"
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
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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
	for seen := int64(-1); errors.Is(err, ErrTooOld) && s.seen > seen; { // a collection has overtaken a long scan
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
		for _, v := range unneeded(versions, now, keep) {
			g.Versions, g.Bytes = g.Versions+1, g.Bytes+int64(len(v.Key)+len(v.Value))
		}
	}
	scaled := func(n int64) int64 { return int64(float64(n) * float64(s.seen) / float64(len(s.keys))) }
	return Garbage{Keys: s.seen, Sampled: int64(len(s.keys)), Versions: scaled(g.Versions), Bytes: scaled(g.Bytes)}, nil
}

// keySample has garbageSample of the keys that were seen at most, each with the same probability.
type keySample struct {
	random sm.Rand
	keys   [][]byte
	seen   int64
	// rest is what is still to be scanned.
	rest KeyRange
}

// scan goes on with the keys that exist now.
func (s *keySample) scan(ctx context.Context, c *Client) error {
	present, err := c.Snapshot(ctx, ReadCommitted(), NotFillCache(), LowPriority())
	if err != nil {
		return err
	}
	r := cloneRange(s.rest)
	for kv, err := range present.Scan(ctx, Range(r.Start, r.End), KeysOnly()) {
		if err != nil {
			return err
		}
		place := uint64(s.seen)
		if s.seen++; place < garbageSample {
			s.keys = append(s.keys, nil)
		} else {
			place = s.random.Below(uint64(s.seen))
		}
		if place < garbageSample {
			s.keys[place] = append(s.keys[place][:0], kv.Key...)
		}
		s.rest.Start = append(append(s.rest.Start[:0], kv.Key...), 0)
	}
	return nil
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
