package slowcluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// result is what one cell has measured. delayed means that the slowness has affected a request.
type result struct {
	err      error
	took     time.Duration
	locks    int
	requests map[string]int
	total    int
	delayed  bool
}

// measure runs one cell.
func measure(t *testing.T, o *operation, s *slowness, d time.Duration) (r result) {
	synctest.Test(t, func(t *testing.T) {
		cfg := sim.Config{Splits: [][]byte{[]byte("h"), []byte("q")}, RawKeys: o.raw}
		root, wall, err := embed.Open(cfg, app.FastCommits())
		require.NoError(t, err)
		c := &cluster{t: t, wall: wall}
		c.db, err = embed.Client(wall, "client", app.FastCommits(), app.WithSeed(1))
		require.NoError(t, err)
		c.other, err = embed.Client(wall, "other", app.FastCommits(), app.WithSeed(2))
		require.NoError(t, err)
		defer func() {
			ctx, cancel := context.WithTimeout(context.Background(), sec)
			defer cancel()
			_, _, _ = c.other.Close(ctx), c.db.Close(ctx), root.Close(ctx)
		}()
		ctx := t.Context()
		for _, db := range []*app.Client{c.other, c.db} {
			if o.raw {
				pairs := []app.KV{{Key: keys[0], Value: v}, {Key: keys[1], Value: v}, {Key: keys[2], Value: v}}
				require.NoError(t, db.Raw().BatchPut(ctx, pairs))
				continue
			}
			c.before, err = db.Timestamp(ctx)
			require.NoError(t, errors.Join(err, transact(ctx, db, keys, nil)))
			time.Sleep(100 * ms)
		}
		if o.prepare != nil {
			require.NoError(t, o.prepare(ctx, c))
		}
		began := time.Now()
		r.requests, r.delayed = map[string]int{}, s.pd
		wall.Do(func(w *sim.World) {
			if s.far {
				w.DelayPD("client", d)
			} else if s.pd {
				w.DelayPD("", d)
			}
			start, stores := w.Now(), slowStores{s, w, d, map[string]ports.Instant{}, map[string]bool{}}
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
				verb := x.Request.Verb()
				if x.Client == "client" {
					r.requests[verb.Command().Name]++
					r.total++
				}
				if *only == d {
					fmt.Printf("%10v %s: %s to store %d, limit %v, timeout %v\n", w.Now().Sub(start).Round(ms), x.Client,
						verb.Command().Name, x.To.Store, x.Header.MaxExecution.Round(ms), x.Deadline().Sub(w.Now()).Round(ms))
				}
				if s.selects(o, verb) && (!s.far || x.Client == "client") {
					r.delayed = true
					stores.apply(x)
				}
			})
		})
		ctx, cancel := context.WithTimeout(ctx, time.Hour)
		defer cancel()
		// A call that has not finished by now never will, and the rest of its hour would only cost CPU time.
		defer time.AfterFunc(o.idle+3*time.Minute+30*d, cancel).Stop()
		r.err = o.run(ctx, c)
		r.took = time.Since(began)
		time.Sleep(time.Minute + 10*d)
		wall.Do(func(w *sim.World) { r.locks = len(w.Locks()) })
	})
	return r
}
