package serve_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
)

// slowScans makes a feed's scan take 160 ms, and injects no fault.
type slowScans struct{}

func (slowScans) Choose(site sim.Site, n int) int {
	if site == sim.SiteExecute && n == 13 {
		return 12
	}
	return 0
}

// The first region of the watch also holds "room/1". Each write of that key ends the region's registration with
// RegionNotFound, before its scan has sent a row.
func TestRightStoreKeepsItsFeed(t *testing.T) {
	for name, c := range map[string]struct {
		healthy  int
		interval time.Duration
	}{"other regions": {20, time.Second}, "rare progress": {20, 3 * time.Second}, "no other region": {0, time.Second}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				world, err := sim.New(sim.Config{Stores: 1, FeedInterval: c.interval})
				require.NoError(t, err)
				memory := new(dialtest.Network)
				cluster := serve.StartOn(world, []net.Listener{memory.Listen(), memory.Listen()})
				defer cluster.Close()
				connect := func(ctx context.Context, to string) (net.Conn, error) { return memory.DialContext(ctx, "tcp", to) }
				var log strings.Builder
				db, err := tikvx.Open(t.Context(), []string{cluster.PD()}, tikvx.WithDialer(connect),
					tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				require.NoError(t, err)
				var healthyProbes atomic.Int64
				cluster.Do(func(w *sim.World) {
					for i := range c.healthy {
						w.Split(fmt.Appendf(nil, "user/%02d", i))
					}
					w.Intercept(ports.VerbRawScan, func(x *sim.Exchange) {
						if len(x.Request.(*ports.RawScanRequest).Range.Start) > 0 {
							healthyProbes.Add(1)
						}
					})
					w.SetFaults(1<<sim.FaultSlow, slowScans{})
				})
				now, err := db.Timestamp(t.Context())
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
				defer cancel()
				var writer sync.WaitGroup
				writer.Go(func() {
					dial.Sleep(ctx, 2*time.Second)
					healthyProbes.Store(0)
					for ; ctx.Err() == nil; dial.Sleep(ctx, 50*time.Millisecond) {
						_ = db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
							return tx.Put([]byte("room/1"), []byte("x"))
						})
					}
				})
				for range db.Watch(ctx, tikvx.PrefixRange([]byte("user/")), now) {
				}
				writer.Wait()
				require.NoError(t, db.Close(t.Context()))
				require.Zero(t, healthyProbes.Load(), "healthy regions were registered again")
				require.NotContains(t, log.String(), "denies its regions")
				require.Contains(t, log.String(), "tikvx split r s")
			})
		})
	}
}

// The wrong store has no peer of the only watched region, so it sends the same error as the right store above. It
// belongs to a second world with the same cluster ID, where the split that creates that region has not happened.
func TestFeedLeavesAStoreWithoutAPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, sim.Config{})
		s.Do(func(w *sim.World) { w.Split([]byte("e")) })
		unsplit, err := sim.New(sim.Config{Stores: 1, Epoch: s.collected.Physical()})
		require.NoError(t, err)
		wrong := s.listen("wrong")
		t.Cleanup(serve.StartOn(unsplit, []net.Listener{s.listen("unused"), wrong}).Close)
		a := startApplication(t, s.open(t))
		s.redirect(s.stores[0], redirect{to: wrong, dials: 1})
		s.connsOf(s.stores[0])[1].reset()
		time.Sleep(time.Second)
		require.Len(t, s.connsOf(wrong), 1)
		a.requireProgress(12 * time.Second)
	})
}

// The wrong store leads the first region of the watch, and has no peer of the second. If that region can hold keys
// that begin with "r", the right store could send the same errors.
func TestFeedLeavesAWrongStoreThatServesAnotherRegion(t *testing.T) {
	for _, end := range []string{"e", "t"} {
		t.Run("region ends at "+end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, sim.Config{})
				s.Do(func(w *sim.World) {
					w.Split([]byte("d2"))
					w.Split([]byte(end))
				})
				other, err := sim.New(sim.Config{Epoch: time.Now().UnixMilli()})
				require.NoError(t, err)
				other.Split([]byte("d2"))
				wrong := s.listen("wrong")
				listeners := []net.Listener{s.listen("unused"), wrong, s.listen("unused"), s.listen("unused")}
				t.Cleanup(serve.StartOn(other, listeners).Close)
				db := s.open(t)
				require.NoError(t, newApplication(t, db).commit(t.Context(), db))
				now, err := db.Timestamp(t.Context())
				require.NoError(t, err)

				s.redirect(s.stores[0], redirect{to: wrong, dials: 1})
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				began := time.Now()
				for batch, err := range db.Watch(ctx, dataRange(), now) {
					require.NoError(t, err)
					if batch.Through > now {
						break
					}
				}
				require.Greater(t, time.Since(began), 10*time.Second, "the wrong store has served no region")
				require.Empty(t, s.connsOf(wrong))
			})
		})
	}
}
