package app

import (
	"bytes"
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// SplitLargeWrites splits a region before a commit that writes more than 32 MiB into it, and has PD scatter the new
// regions over the stores. Otherwise one store would handle all the writes, and TiKV would split the region only
// afterwards. The commit proceeds even if a split fails. Splitting takes at most ten seconds, and at most a quarter of
// the time until the commit's deadline.
//
// The option suits an ordinary transaction that fills a new range. A [Pipelined] transaction writes little at a time,
// and ignores it.
func SplitLargeWrites() TxnOption { return splitLargeWrites{} }

type splitLargeWrites struct{}

func (splitLargeWrites) applyTxn(t *Txn) { t.commitOpts.splitRegions = true }

// splitTimeout is the maximum time by which region splits may delay a commit.
const splitTimeout = 10 * time.Second

// splitRegions implements [SplitLargeWrites]: it splits and scatters the regions that will receive large writes.
func (t *Txn) splitRegions(ctx context.Context, op string, deadline ports.Instant) {
	c := t.snapshot.client
	if !t.commitOpts.splitRegions || t.buffer.Size() <= c.settings.knobs.SplitBytes {
		return
	}
	begin := c.driver.Now()
	a := &Admin{client: c, until: begin.Add(min(splitTimeout, deadline.Sub(begin)/4))}
	keys, err := t.splitKeys(ctx, op, a)
	if err == nil && len(keys) > 0 {
		var regions []Region
		if regions, err = a.split(ctx, op, keys); err == nil {
			err = a.scatter(ctx, op, regions, false)
		}
	}
	if err != nil || len(keys) > 0 {
		c.notifyWork(ctx, ports.Background{
			Job: "split regions", Items: len(keys), Elapsed: c.driver.Now().Sub(begin), Err: err,
		})
	}
}

// splitKeys returns the keys at which to split. It cuts the sorted writes into chunks of SplitBytes, and returns the
// first key of each chunk that is in the same region as the whole previous chunk.
func (t *Txn) splitKeys(ctx context.Context, op string, a *Admin) (keys [][]byte, err error) {
	codec := a.client.codecs[a.kind()]
	view := t.buffer.View()
	size, first := 0, []byte(nil)
	for at := view.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		if size >= a.client.settings.knobs.SplitBytes {
			found, _, err := a.regions(ctx, op, ports.Query{
				Kind: ports.QueryRegions, Key: codec.RegionKey(nil, at.Key()), Limit: 1, Fresh: true,
			})
			if err != nil {
				return nil, err
			}
			if len(found) == 1 && bytes.Compare(a.decoded(found[0]).Range.Start, first) <= 0 {
				keys = append(keys, at.Key())
			}
			size = 0
		}
		if size == 0 {
			first = at.Key()
		}
		size += len(at.Key()) + len(at.Value())
	}
	return keys, nil
}
