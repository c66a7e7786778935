package app

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Region is a part of the keys that one Raft group keeps. Range has its bounds as [Admin.Regions] returns them: in the
// keys of users.
type Region = ports.Region

// Store is a TiKV server, as PD knows it.
type Store = ports.Store

// decoded returns a region of PD with the bounds that users know.
func (a *Admin) decoded(r ports.Region) Region {
	codec := a.client.codecs[a.kind()]
	r.Range = KeyRange{Start: codec.UserBound(nil, r.Range.Start), End: codec.UserBound(nil, r.Range.End)}
	return r
}

// ClusterID returns the number that PD gave the cluster when it began, 0 if the ports of the client do not know it.
func (a *Admin) ClusterID() uint64 {
	if a.client.cluster == nil {
		return 0
	}
	return a.client.cluster.ClusterID()
}

// Stores returns the stores of the cluster, without those that were removed for good, how full their disks are, and
// when PD heard of them last: a store that has failed keeps its state. PD does not know how much of the data is
// garbage: stores find out when they compact it away.
func (a *Admin) Stores(ctx context.Context) (_ []Store, err error) {
	const op = "stores"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	stores, err := a.stores(ctx, op)
	if err != nil {
		return nil, err
	}
	stores = slices.Clone(stores) // an answer of PD is shared
	for i := range stores {
		reply, _, err := a.request(ctx, op, ports.AdminRequest{Kind: ports.AdminStoreSpace, Store: stores[i].ID})
		switch {
		case err == nil:
			stores[i].Space, stores[i].LastHeartbeat = reply.Space, reply.Heartbeat
		case errors.Is(err, ErrUnsupported) || errors.Is(err, ErrRejected):
			// It was removed in the meantime, or PD tells nothing about disks.
		default:
			return nil, err
		}
	}
	return stores, nil
}

// Regions returns the regions that have keys of a range, in the order of their keys, for a range loop. PD returns
// them page by page: one that is split or merged meanwhile can overlap with another. The loop gets at most one error,
// as its last element.
//
// Just after a split PD has no region for some keys. The loop waits for those, 10 seconds in all, or half of the time
// that ctx leaves if that is less; then it goes on with the others, and ends with [ErrUnavailable].
// [Admin.ForEachRegion] waits likewise, and then covers such keys, too.
func (a *Admin) Regions(ctx context.Context, r KeyRange) iter.Seq2[Region, error] {
	const op = "regions"
	return observeSeq(a.client, ctx, op, nil, func(ctx context.Context, yield func(Region, error) bool) {
		for list := a.list(op, r); ; {
			page, err := list.nextOrGap(ctx)
			if err != nil {
				yield(Region{}, err)
			}
			for i := range page {
				if !yield(page[i], nil) {
					return
				}
			}
			if len(page) == 0 {
				return
			}
		}
	})
}

// regionList reads the regions of a range from PD.
type regionList struct {
	admin *Admin
	op    string
	codec key.Codec
	// rest is what no page has told yet, from the bound at on in PD's key space, if more says that there is something.
	rest KeyRange
	at   []byte
	more bool
	// waiting is for keys of which PD has no region. gap: some were passed over.
	waiting reportWait
	gap     bool
	// divided: the buckets of the regions are wanted, too; those of the last page are in buckets, nil for a region of
	// which PD has none.
	divided bool
	buckets []*ports.Buckets
}

// list begins to read the regions of a range.
func (a *Admin) list(op string, r KeyRange) *regionList {
	codec := a.client.codecs[a.kind()]
	return &regionList{
		admin: a, op: op, codec: codec, rest: r, at: codec.RegionKey(nil, r.Start), more: !r.Empty(),
		waiting: reportWait{left: reportTimeout},
	}
}

// regionPage is the number of regions that PD is asked for at a time.
const regionPage = 512

// next returns further regions, with the bounds that users know, and none when there are no more.
func (l *regionList) next(ctx context.Context) ([]Region, error) {
	if err := l.admin.client.checkCall(ctx, l.op, anyKeys); err != nil {
		return nil, err
	}
	var page []Region
	l.buckets = l.buckets[:0]
	for end := l.codec.RegionBound(nil, l.rest.End); l.more && len(page) == 0; {
		told, buckets, err := l.admin.regions(ctx, l.op, ports.Query{
			Kind: ports.QueryRegions, Key: l.at, End: end, Limit: regionPage, Fresh: true, Buckets: l.divided,
		})
		if err != nil {
			return nil, err
		}
		if len(told) == 0 || bytes.Compare(told[0].Range.Start, l.at) > 0 {
			again, err := l.waiting.pause(ctx, l.admin.client)
			if err != nil {
				return nil, driverError(ctx, l.op, NotApplied, err)
			}
			if again {
				continue
			}
			l.gap = true
		}
		l.more = false
		for i, r := range told {
			if i > 0 && l.more && bytes.Compare(r.Range.Start, l.at) > 0 {
				break // the next page begins with this gap
			}
			if l.more = before(r.Range.End, end) && bytes.Compare(r.Range.End, l.at) > 0; l.more {
				l.at = r.Range.End
			}
			r = l.admin.decoded(r)
			if !r.Range.Empty() && l.rest.Overlaps(r.Range) { // otherwise no key lies in it, or an earlier region has all
				page = append(page, r)
				if l.divided {
					l.buckets = append(l.buckets, buckets[i])
				}
				l.rest.Start = r.Range.End
			}
		}
	}
	return page, nil
}

// nextOrGap is next, but ends with an error if keys were passed over.
func (l *regionList) nextOrGap(ctx context.Context) ([]Region, error) {
	page, err := l.next(ctx)
	if err == nil && len(page) == 0 && l.gap {
		return nil, newError(l.op, ErrUnavailable, "", "PD has no region for some keys of the range")
	}
	return page, err
}

// reportTimeout is how long a call waits until leaders have reported new regions to PD. That takes milliseconds, or an
// election timeout (10 s by default) if a new region's first election fails.
const reportTimeout = 10 * time.Second

// reportWait is the backoff between requests for regions that PD does not have yet.
type reportWait struct{ left, last time.Duration }

// pause waits before the next request. It returns false if no time is left. All pauses together take at most half of
// the time that ctx leaves at the first one, since the caller can go on without the regions.
func (w *reportWait) pause(ctx context.Context, c *Client) (again bool, _ error) {
	if _, limited := ctx.Deadline(); limited && w.last == 0 {
		w.left = min(w.left, c.deadline(ctx).Sub(c.driver.Now())/2)
	}
	if w.left <= 0 {
		return false, nil
	}
	w.last = min(max(2*w.last, 10*time.Millisecond), 500*time.Millisecond, w.left)
	w.left -= w.last
	return true, c.driver.Await(ctx, w.last)
}

// regions asks PD for regions, and their buckets if the query wants them.
func (a *Admin) regions(
	ctx context.Context, op string, q ports.Query,
) (regions []ports.Region, buckets []*ports.Buckets, err error) {
	err = a.query(ctx, op, q, func(m *admin.Request) { regions, buckets = m.Regions(), m.Buckets() })
	if len(buckets) < len(regions) { // PD knows none
		buckets = make([]*ports.Buckets, len(regions))
	}
	return regions, buckets, err
}

// stores asks PD for all stores.
func (a *Admin) stores(ctx context.Context, op string) (stores []ports.Store, err error) {
	err = a.query(ctx, op, ports.Query{Kind: ports.QueryStores}, func(m *admin.Request) { stores = m.Stores() })
	return stores, err
}

// query asks PD for regions or stores, and lets a function take the answer.
func (a *Admin) query(ctx context.Context, op string, q ports.Query, take func(*admin.Request)) error {
	c := a.client
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
		return err
	}
	o := poolsOf(c).pdRequests.Op()
	o.Machine.InitQuery(q, a.within(c.deadline(ctx)))
	o.Endable()
	run := o.Run(ctx)
	failure := *o.Machine.Failure()
	if run == nil && !failure.Failed() {
		take(&o.Machine)
	}
	run = closedInstead(ctx, run, &failure)
	o.Release()
	if run != nil || failure.Failed() {
		return opError(ctx, op, NotApplied, run, &failure)
	}
	return nil
}

// before reports whether a bound that ends a range lies before another one; an empty end is behind all keys.
func before(end, other []byte) bool {
	return len(end) > 0 && (len(other) == 0 || bytes.Compare(end, other) < 0)
}
