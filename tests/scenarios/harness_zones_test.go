package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// zones is a cluster whose three stores lead its regions in turn. Its far clients have round trips of 2, 30 and 60 ms
// to the stores, and of 30 ms to PD.
type zones struct {
	*testing.T
	wall    *sim.Wall
	regions int
	// near is a client without distance.
	near *app.Client
	// mostInFlight is the peak of the far clients' concurrent requests to stores. The wall protects both.
	inFlight, mostInFlight int
}

func zoneRoundTrip(store ports.StoreID) time.Duration {
	return []time.Duration{2, 30, 60}[(store-1)%3] * time.Millisecond
}

// zoneRegions returns 10,000 if the environment asks for the full size, and small otherwise.
func zoneRegions(small int) int {
	if os.Getenv("TIKVX_FULL_SIZE") == "1" {
		return 10_000
	}
	return small
}

// zoneKey returns a key of the region with the given index. zoneRange contains all such keys.
func zoneKey(region int) []byte { return fmt.Appendf(nil, "k%07d", region) }

var zoneRange = app.PrefixRange([]byte("k"))

func runInZones(t *testing.T, regions int, test func(z *zones)) {
	var cfg sim.Config
	for i := 1; i < regions; i++ {
		cfg.Splits = append(cfg.Splits, zoneKey(i))
	}
	runInZonesWith(t, cfg, test)
}

// runInZonesWith is like [runInZones] with the regions of cfg.
func runInZonesWith(t *testing.T, cfg sim.Config, test func(z *zones)) {
	cfg.Chooser = sim.Boring{}
	synctest.Test(t, func(t *testing.T) {
		near, wall, err := embed.Open(cfg)
		require.NoError(t, err)
		defer near.Close(context.Background())
		z := &zones{T: t, wall: wall, regions: len(cfg.Splits) + 1, near: near}
		wall.Do(func(w *sim.World) {
			w.DelayPD("far", 30*time.Millisecond)
			intercept(w, "far", ports.VerbNone, func(x *sim.Exchange) {
				z.inFlight++
				z.mostInFlight = max(z.mostInFlight, z.inFlight)
				x.Delay(zoneRoundTrip(x.To.Store))
				w.After(w.Now().Add(zoneRoundTrip(x.To.Store)), func() { z.inFlight-- })
			})
		})
		test(z)
	})
}

// far opens a distant client, which the caller must close.
func (z *zones) far(opts ...app.ClientOption) *app.Client {
	c := z.wall.Client("far")
	db, err := app.New(app.Ports{Network: zoneNetwork{c}, Oracle: c, Placement: c, Timers: c, Close: c.Close}, opts...)
	require.NoError(z, err)
	return db
}

func (z *zones) peak() (n int) {
	z.wall.Do(func(*sim.World) { n = z.mostInFlight })
	return n
}

// zoneNetwork adds the round trip to the registrations of change feeds, which cannot be intercepted.
type zoneNetwork struct{ *sim.WallClient }

func (n zoneNetwork) OpenFeed(to ports.Endpoint) ports.Feed {
	return zoneFeed{n.WallClient.OpenFeed(to), zoneRoundTrip(to.Store)}
}

type zoneFeed struct {
	ports.Feed
	delay time.Duration
}

func (f zoneFeed) Register(r *ports.FeedRegistration) {
	late := *r
	late.Range = ports.KeyRange{Start: bytes.Clone(r.Range.Start), End: bytes.Clone(r.Range.End)}
	time.AfterFunc(f.delay, func() { f.Feed.Register(&late) })
}
