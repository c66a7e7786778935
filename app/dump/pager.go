package dump

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

// scanFunc is [app.Snapshot.Scan] or [app.Raw.Scan].
type scanFunc func(context.Context, ...app.ScanOption) iter.Seq2[app.KV, error]

const (
	// pageBytes is the intended size of a page. The first page has firstPageKeys pairs, since their size is unknown.
	pageBytes     = 256 << 10
	firstPageKeys = 8
	maxPageKeys   = 1024
)

// pager reads a range page by page. It chooses the limit of each page itself, because the smallest default page of a
// scan takes too much memory if the values are large.
type pager struct {
	scan scanFunc
	// rest is the range that is not read yet, unless done is set.
	rest app.KeyRange
	done bool
	// limit is the maximum number of pairs in the next page.
	limit int
}

func newPager(scan scanFunc, r app.KeyRange) *pager {
	return &pager{scan: scan, rest: r, limit: firstPageKeys}
}

// next returns the next page, and the size of its keys and values. An empty page marks the end.
func (p *pager) next(ctx context.Context) (pairs []pair, size int, _ error) {
	if p.done || p.rest.Empty() {
		return nil, 0, nil
	}
	pairs = make([]pair, 0, p.limit)
	for kv, err := range p.scan(ctx, app.Range(p.rest.Start, p.rest.End), app.Limit(p.limit), app.PageSize(p.limit)) {
		if err != nil {
			return nil, 0, err
		}
		pairs, size = append(pairs, pair{key: kv.Key, value: kv.Value}), size+len(kv.Key)+len(kv.Value)
	}
	if p.done = len(pairs) < p.limit; !p.done {
		p.rest.Start = key.Next(pairs[len(pairs)-1].key)
		p.limit = min(max(pageBytes/(size/len(pairs)+1), 1), 16*p.limit, maxPageKeys)
	}
	return pairs, size, nil
}
