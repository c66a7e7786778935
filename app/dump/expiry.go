package dump

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// clusterClock estimates PD's time, from one PD timestamp and the local time that has elapsed since. TTLs are converted
// to and from times of expiry with it, so a wrong local clock does no harm.
type clusterClock struct{ cluster, local time.Time }

// newClock returns a clock that starts at now, a timestamp that PD has just issued.
func newClock(now ports.Timestamp) clusterClock {
	return clusterClock{cluster: now.Time(), local: time.Now()}
}

// now returns the current time in seconds since 1970.
func (c *clusterClock) now() int64 { return c.cluster.Add(time.Since(c.local)).Unix() }

// A store's clock is taken to be at most storeLag behind a clusterClock, and at most storeLead ahead of it. The lead is
// greater, because PD advances its timestamps only every 50 ms, and because they take time to arrive.
const (
	storeLag  = 20 * time.Millisecond
	storeLead = 100 * time.Millisecond
)

// storeSeconds returns the earliest and the latest second that a store's clock may show. They differ around the turn of
// a second, where a TTL, which counts from the store's current second, does not identify a time of expiry.
func (c *clusterClock) storeSeconds() (earliest, latest int64) {
	now := c.cluster.Add(time.Since(c.local))
	return now.Add(-storeLag).Unix(), now.Add(storeLead).Unix()
}

// awaitSecond waits until every store's clock has reached the given second, or ctx is done.
func (c *clusterClock) awaitSecond(ctx context.Context, db *app.Client, second int64) {
	wait := time.Unix(second, 0).Add(storeLag).Sub(c.cluster) - time.Since(c.local)
	if wait > 0 {
		_ = clientaccess.Of(db).Driver().Sleep(ctx, wait) // the next request fails for the same reason
	}
}

// expiryOf returns the time of expiry of a raw key, or 0 if it has none. If the store's second may have changed during
// the request, it asks once more. If that happens again, the result can be late, but not early.
func (c *clusterClock) expiryOf(ctx context.Context, db *app.Client, raw *app.Raw, k []byte) (int64, error) {
	for attempt := 1; ; attempt++ {
		earliest, _ := c.storeSeconds()
		ttl, err := raw.TTL(ctx, k)
		if err != nil || ttl == 0 {
			return 0, err
		}
		_, latest := c.storeSeconds()
		if earliest == latest || attempt == 2 {
			return latest + int64(ttl/time.Second), nil
		}
		c.awaitSecond(ctx, db, latest)
	}
}

// hasTTLs reports whether the stores have enable-ttl. It asks for the TTL of a key near the start of r, which is
// neither empty nor too long for a store.
func hasTTLs(ctx context.Context, raw *app.Raw, r app.KeyRange) (bool, error) {
	_, err := raw.TTL(ctx, key.Next(r.Start[:min(len(r.Start), key.DefaultLongest/2)]))
	switch {
	case err == nil || errors.Is(err, app.ErrNotFound):
		return true, nil
	case errors.Is(err, app.ErrRejected) && strings.Contains(err.Error(), "ttl is not enabled"):
		return false, nil // TiKV reports this only as text (src/storage/errors.rs: TtlNotEnabled)
	}
	return false, err
}

// ttlRequests is the number of TTL requests in flight for one page. At a round trip of 30 ms it allows about 3,700 keys
// a second for each region that a dump reads.
const ttlRequests = 128

// readExpiry reads the TTLs of raw pairs, and sets each pair's time of expiry. A key that no longer exists gets the
// time [dumpfile.Gone]. Pairs that a dump cannot hold are skipped. retry repeats a request that has failed.
//
// In a keyspace, TiKV says that a deleted key never expires. One batch get therefore confirms the pairs without an
// expiry. A key with another value may have been deleted and written again, so its TTL is read once more.
func readExpiry(
	ctx context.Context, op string, db *app.Client, raw *app.Raw, clock *clusterClock, pairs []dumpfile.Pair,
	inFlight int, retry func(context.Context, func() error) error,
) error {
	var held []*dumpfile.Pair
	for i := range pairs {
		if pairs[i].FitsDump() {
			held = append(held, &pairs[i])
		}
	}
	err := askExpiry(ctx, op, db, raw, clock, held, inFlight, retry)
	if err != nil || clientaccess.Of(db).Codec(key.Raw).Keyspace == nil {
		return err
	}
	var changed []*dumpfile.Pair
	permanent := slices.DeleteFunc(held, func(p *dumpfile.Pair) bool { return p.Expires != 0 })
	if err := retry(ctx, func() (err error) {
		changed, err = readAgain(ctx, raw, permanent)
		return err
	}); err != nil {
		return err
	}
	return askExpiry(ctx, op, db, raw, clock, changed, inFlight, retry)
}

// readAgain marks the pairs whose keys no longer exist as [dumpfile.Gone], and returns those with another value.
func readAgain(ctx context.Context, raw *app.Raw, pairs []*dumpfile.Pair) (changed []*dumpfile.Pair, _ error) {
	keys := make([][]byte, len(pairs))
	for i, p := range pairs {
		keys[i] = p.Key
	}
	stored, err := raw.BatchGet(ctx, keys)
	if err != nil {
		return nil, err
	}
	for _, p := range pairs {
		switch value, err := stored.Get(p.Key); {
		case err != nil:
			p.Expires = dumpfile.Gone
		case !bytes.Equal(value, p.Value):
			changed = append(changed, p)
		}
	}
	return changed, nil
}

// askExpiry sets the time of expiry of each pair to what its store reports.
func askExpiry(
	ctx context.Context, op string, db *app.Client, raw *app.Raw, clock *clusterClock, pairs []*dumpfile.Pair,
	inFlight int, retry func(context.Context, func() error) error,
) error {
	ctx, fail := callerr.WithFailure(ctx)
	defer fail(nil)
	var tasks sync.WaitGroup
	for share := range slices.Chunk(pairs, len(pairs)/inFlight+1) {
		clientaccess.Of(db).Driver().Go(&tasks, func() {
			for _, p := range share {
				var expires int64
				err := retry(ctx, func() (err error) {
					expires, err = clock.expiryOf(ctx, db, raw, p.Key)
					return err
				})
				switch {
				case errors.Is(err, app.ErrNotFound):
					p.Expires = dumpfile.Gone
				case err != nil:
					fail(err)
					return
				case expires > 0:
					p.Expires = expires
				}
			}
		})
	}
	tasks.Wait()
	return callerr.ContextError(ctx, op)
}
