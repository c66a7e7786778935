package dump

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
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
func readExpiry(
	ctx context.Context, op string, db *app.Client, raw *app.Raw, clock *clusterClock, pairs []dumpfile.Pair,
	inFlight int, retry func(context.Context, func() error) error,
) error {
	ctx, fail := rangeread.WithFailure(ctx)
	defer fail(nil)
	var tasks sync.WaitGroup
	for share := range slices.Chunk(pairs, len(pairs)/inFlight+1) {
		rangeread.AccessOf(db).Driver().Go(&tasks, func() {
			for i := range share {
				if !share[i].FitsDump() {
					continue
				}
				var ttl time.Duration
				err := retry(ctx, func() (err error) {
					ttl, err = raw.TTL(ctx, share[i].Key)
					return err
				})
				switch {
				case errors.Is(err, app.ErrNotFound):
					share[i].Expires = dumpfile.Gone
				case err != nil:
					fail(err)
					return
				case ttl > 0:
					share[i].Expires = clock.now() + int64(ttl/time.Second)
				}
			}
		})
	}
	tasks.Wait()
	return rangeread.ContextError(ctx, op)
}
