package sim_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// cluster returns a cluster of many regions with ten keys each.
func cluster(b *testing.B, regions int) *sim.World {
	config := sim.Config{Chooser: sim.Boring{}, Stores: 5}
	for i := 1; i < regions; i++ {
		config.Splits = append(config.Splits, keyIn(i, 0))
	}
	w, err := sim.New(config)
	require.NoError(b, err)
	b.Cleanup(w.Close)
	for i := range 10 * regions {
		key := keyIn(i/10, i%10)
		w.Engine().Prewrite(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: key, Value: key}}, Primary: key, StartTS: 1,
		}, &ports.PrewriteReply{})
		w.Engine().Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: 1, CommitTS: 2}, &ports.CommitReply{})
	}
	return w
}

func keyIn(region, i int) []byte { return fmt.Appendf(nil, "%05d/%d", region, i) }

// discardSink drops all events.
type discardSink struct{}

func (discardSink) Post(ports.Event) {}

// BenchmarkSize measures how the cost of a region lookup, a leader transfer and a store partition depends on the number
// of regions.
func BenchmarkSize(b *testing.B) {
	for _, regions := range []int{10, 100, 1000} {
		run := func(name string, f func(w *sim.World, c *sim.Client, i int)) {
			b.Run(fmt.Sprintf("%s/regions=%d", name, regions), func(b *testing.B) {
				w := cluster(b, regions)
				c := w.Client("c")
				b.ReportAllocs()
				b.ResetTimer()
				for i := range b.N {
					f(w, c, i)
					w.Run(w.Now().Add(50*time.Millisecond), nil)
				}
			})
		}
		run("lookup", func(_ *sim.World, c *sim.Client, i int) {
			query := ports.Query{Kind: ports.QueryRegion, Key: keyIn(i*37%regions, 5)}
			c.Ask(&query, ports.Never, ports.Tok{}, discardSink{})
		})
		run("report", func(w *sim.World, _ *sim.Client, i int) {
			// Region and peer IDs are allocated after the five store IDs.
			r, _ := w.Region(ports.RegionID(6 + 4*(i*37%regions)))
			w.Transfer(r.ID, r.Peers[i%3].Store)
		})
		run("partition", func(w *sim.World, _ *sim.Client, _ int) {
			w.Isolate(3)
			w.Run(w.Now().Add(50*time.Millisecond), nil)
			w.Rejoin(3)
		})
	}
}
