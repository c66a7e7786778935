package rangeread

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
)

// ScanFunc is [app.Snapshot.Scan] or [app.Raw.Scan].
type ScanFunc func(context.Context, ...app.ScanOption) iter.Seq2[app.KV, error]

const (
	// PageBytes is the intended size of a page. The first page has FirstPageKeys pairs, since their size is unknown.
	PageBytes     = 256 << 10
	FirstPageKeys = 8
	maxPageKeys   = 1024
)

// Pager reads a range page by page. It chooses the limit of each page itself, because the smallest default page of a
// scan takes too much memory if the values are large.
type Pager struct {
	scan ScanFunc
	// rest is the range that is not read yet, unless done is set.
	rest app.KeyRange
	done bool
	// limit is the maximum number of pairs in the next page.
	limit int
}

func NewPager(scan ScanFunc, r app.KeyRange) *Pager {
	return &Pager{scan: scan, rest: r, limit: FirstPageKeys}
}

// Next returns the next page, and the size of its keys and values. An empty page marks the end.
func (p *Pager) Next(ctx context.Context) (pairs []dumpfile.Pair, size int, _ error) {
	if p.done || p.rest.Empty() {
		return nil, 0, nil
	}
	pairs = make([]dumpfile.Pair, 0, p.limit)
	for kv, err := range p.scan(ctx, app.Range(p.rest.Start, p.rest.End), app.Limit(p.limit), app.PageSize(p.limit)) {
		if err != nil {
			return nil, 0, err
		}
		pairs, size = append(pairs, dumpfile.Pair{Key: kv.Key, Value: kv.Value}), size+len(kv.Key)+len(kv.Value)
	}
	if p.done = len(pairs) < p.limit; !p.done {
		p.rest.Start = key.Next(pairs[len(pairs)-1].Key)
		p.limit = min(max(PageBytes/(size/len(pairs)+1), 1), 16*p.limit, maxPageKeys)
	}
	return pairs, size, nil
}
