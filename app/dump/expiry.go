package dump

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/rangeread"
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

// ttlRequests is the number of TTL requests in flight for one page. At a round trip of 30 ms it allows 530 keys a
// second. The option Parallel of a dump or load raises that rate.
const ttlRequests = 16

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
