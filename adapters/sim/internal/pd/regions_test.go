package pd_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/internal/pd"
	"github.com/tikvx/tikvx/ports"
)

// model is the reference implementation of pd.Regions: a plain list.
type model []ports.Region

func (m model) report(reported []ports.Region) model {
	next := slices.Clone(reported)
	for _, old := range m {
		if !slices.ContainsFunc(reported, func(r ports.Region) bool { return r.Range.Overlaps(old.Range) }) {
			next = append(next, old)
		}
	}
	slices.SortFunc(next, func(a, b ports.Region) int { return bytes.Compare(a.Range.Start, b.Range.Start) })
	return next
}

func (m model) first(is func(r ports.KeyRange) bool) []ports.Region {
	i := slices.IndexFunc(m, func(r ports.Region) bool { return is(r.Range) })
	if i < 0 {
		return nil
	}
	return m[i : i+1]
}

func (m model) scan(key, end []byte, limit int) []ports.Region {
	var list []ports.Region
	for _, r := range m {
		behind := len(r.Range.End) == 0 || bytes.Compare(key, r.Range.End) < 0
		if behind && (len(end) == 0 || bytes.Compare(r.Range.Start, end) < 0) && len(list) < limit {
			list = append(list, r)
		}
	}
	return list
}

// Regions behaves like a plain list, and updates never change earlier snapshots.
func TestRegionsMatchPlainList(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.Custom(func(t *rapid.T) []byte {
			if n := rapid.IntRange(0, 200).Draw(t, "key"); n > 0 {
				return fmt.Appendf(nil, "%03d", n)
			}
			return nil
		})
		var now pd.Regions
		var m model
		id := ports.RegionID(0)
		var earlier []pd.Regions
		var lists []model
		for range 20 {
			bounds := rapid.SliceOfDistinct(key, func(k []byte) string { return string(k) }).Draw(t, "bounds")
			slices.SortFunc(bounds, bytes.Compare)
			var reported []ports.Region
			for i, start := range bounds {
				if rapid.IntRange(0, 3).Draw(t, "gap") == 0 {
					continue
				}
				id++
				r := ports.Region{Range: ports.KeyRange{Start: start},
					ID: id}
				if i+1 < len(bounds) {
					r.Range.End = bounds[i+1]
				}
				reported = append(reported, r)
			}
			before := m
			earlier, lists = append(earlier, now), append(lists, m)
			var gone []ports.RegionID
			now, gone = now.Report(reported)
			m = m.report(reported)
			require.Equal(t, len(before)+len(reported)-len(gone), len(m))
			for i := range earlier {
				require.True(t, slices.EqualFunc(lists[i], earlier[i].All(), sameID), "state %d", i)
			}
			for range 5 {
				k, end, limit := key.Draw(t, "key"), key.Draw(t, "end"), rapid.IntRange(0, 50).Draw(t, "limit")
				require.Equal(t, m.first(func(r ports.KeyRange) bool { return r.Contains(k) }), now.Find(k))
				require.Equal(t, m.first(func(r ports.KeyRange) bool {
					if len(k) == 0 {
						return len(r.End) == 0
					}
					return bytes.Compare(r.Start, k) < 0 && (len(r.End) == 0 || bytes.Compare(k, r.End) <= 0)
				}), now.FindByEnd(k))
				require.Equal(t, m.scan(k, end, limit), now.Scan(k, end, limit))
			}
		}
	})
}

func sameID(a, b ports.Region) bool { return a.ID == b.ID }

// In a large report, split regions keep their records, and regions that were merged away are returned as gone.
func TestLargeReportRemovesOnlyMergedRegions(t *testing.T) {
	const regions = 30_000
	region := func(id, start, end int) (r ports.Region) {
		r.ID = ports.RegionID(id)
		r.Range = ports.KeyRange{Start: fmt.Appendf(nil, "%06d", start), End: fmt.Appendf(nil, "%06d", end)}
		return r
	}
	var whole, halves []ports.Region
	var lower []ports.RegionID
	for i := range regions {
		whole = append(whole, region(1+i, 2*i, 2*i+2))
		halves = append(halves, region(1+regions+i, 2*i, 2*i+1), region(1+i, 2*i+1, 2*i+2))
		lower = append(lower, ports.RegionID(1+regions+i))
	}
	known, _ := pd.Regions{}.Report(whole)
	known, gone := known.Report(halves)
	require.Empty(t, gone)
	_, gone = known.Report(whole)
	require.Equal(t, lower, gone)
}
