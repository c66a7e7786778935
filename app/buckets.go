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
	// Range is the bucket's key range, which lies within the region.
	Range KeyRange
}

// Buckets iterates over the buckets that overlap a range, in key order. TiKV divides large regions into buckets of
// about equal size (coprocessor.enable-region-bucket), so that large scans can read a region's parts concurrently. A
// region without buckets is returned as one bucket. Paging and errors are as in [Admin.Regions].
func (a *Admin) Buckets(ctx context.Context, r KeyRange) iter.Seq2[Bucket, error] {
	const op = "buckets"
	return observeSeq(a.client, ctx, op, nil, func(ctx context.Context, yield func(Bucket, error) bool) {
		pager := a.newRegionPager(op, r)
		for pager.withBuckets = true; ; {
			page, err := pager.nextOrGap(ctx)
			if err != nil {
				yield(Bucket{}, err)
			}
			for i := range page {
				for _, part := range bucketRanges(page[i].Range, pager.buckets[i], pager.codec) {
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

// bucketRanges splits a region's range of user keys at its bucket boundaries. The region may have split or merged since
// its leader reported the buckets, so boundaries outside the region are ignored, and the last bucket ends at the
// region's end.
func bucketRanges(region KeyRange, b *ports.Buckets, codec key.Codec) (parts []KeyRange) {
	if b != nil {
		for _, k := range b.Keys {
			cut := codec.UserBound(nil, k)
			if bytes.Compare(cut, region.Start) > 0 && endsBefore(cut, region.End) {
				parts = append(parts, KeyRange{Start: region.Start, End: cut})
				region.Start = cut
			}
		}
	}
	return append(parts, region)
}
