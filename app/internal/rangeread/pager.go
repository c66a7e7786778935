package rangeread

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/rows"
)

// ScanFunc is [app.Snapshot.Scan] or [app.Raw.Scan].
type ScanFunc func(context.Context, ...app.ScanOption) iter.Seq2[app.KV, error]

const (
	// FirstPageKeys is the limit of the first page, for which the size of the pairs is unknown. The limit then grows by at
	// most pageGrowth times a page.
	FirstPageKeys = 8
	pageGrowth    = 16
	// maxPageKeys bounds the page in which large values follow small ones. At a round trip of 30 ms it allows 68,000
	// pairs a second for each reader of [Regions].
	maxPageKeys = 2048
)

// pager reads a range page by page, and can repeat a page that has failed. It sizes pages by the same rule as a scan,
// but begins with a smaller one, because many pagers may start at once.
type pager struct {
	scan ScanFunc
	// rest is the range that is not read yet, unless done is set.
	rest app.KeyRange
	done bool
	// limit is the maximum number of pairs in the next page.
	limit int
}

func newPager(scan ScanFunc, r app.KeyRange) *pager {
	return &pager{scan: scan, rest: r, limit: FirstPageKeys}
}

// next returns the next page. An empty page marks the end.
func (p *pager) next(ctx context.Context) ([]dumpfile.Pair, error) {
	if p.done || p.rest.Empty() {
		return nil, nil
	}
	pairs, size := make([]dumpfile.Pair, 0, p.limit), 0
	page := p.scan(ctx, app.Within(p.rest), app.Limit(p.limit), app.PageSize(p.limit), app.Access{}.LongPages())
	for kv, err := range page {
		if err != nil {
			return nil, err
		}
		pairs, size = append(pairs, dumpfile.Pair{Key: kv.Key, Value: kv.Value}), size+len(kv.Key)+len(kv.Value)
	}
	if p.done = len(pairs) < p.limit; !p.done {
		p.rest.Start = key.Next(pairs[len(pairs)-1].Key)
		p.limit = rows.PageLimit(len(pairs), size, min(pageGrowth*p.limit, maxPageKeys))
	}
	return pairs, nil
}
