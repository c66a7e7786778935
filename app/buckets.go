package app

import (
	"bytes"
	"context"
	"iter"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Bucket is a part of a region.
type Bucket struct {
	Region Region
	// Range has the keys of the bucket, which all lie in the region.
	Range KeyRange
}

// Buckets returns the buckets that have keys of a range, in the order of their keys, for a range loop. TiKV divides
// large regions into buckets of about the same size (coprocessor.enable-region-bucket), so that what reads very much
// can read the parts of a region side by side. A region without buckets is one. PD returns them as [Admin.Regions].
func (a *Admin) Buckets(ctx context.Context, r KeyRange) iter.Seq2[Bucket, error] {
	const op = "buckets"
	return observeSeq(a.client, ctx, op, nil, func(ctx context.Context, yield func(Bucket, error) bool) {
		list := a.list(op, r)
		for list.divided = true; ; {
			page, err := list.nextOrGap(ctx)
			if err != nil {
				yield(Bucket{}, err)
			}
			for i := range page {
				for _, part := range divide(page[i].Range, list.buckets[i], list.codec) {
					if part.Overlaps(r) && !yield(Bucket{Region: page[i], Range: part}, nil) {
						return
					}
				}
			}
			if len(page) == 0 {
				return
			}
		}
	})
}

// divide cuts the keys of a region, as users know them, at the bounds of its buckets. The region may have been split or
// merged since its leader has reported them: bounds outside are of no use, and the last bucket ends where the region
// does.
func divide(region KeyRange, b *ports.Buckets, codec key.Codec) (parts []KeyRange) {
	if b != nil {
		for _, k := range b.Keys {
			cut := codec.UserBound(nil, k)
			if bytes.Compare(cut, region.Start) > 0 && before(cut, region.End) {
				parts = append(parts, KeyRange{Start: region.Start, End: cut})
				region.Start = cut
			}
		}
	}
	return append(parts, region)
}
