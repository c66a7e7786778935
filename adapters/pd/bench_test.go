package pd_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
)

// signal is a sink that wakes one goroutine.
type signal chan struct{}

// Post implements [ports.Sink].
func (s signal) Post(ports.Event) { s <- struct{}{} }

// BenchmarkTimestamp measures a timestamp over loopback, with the fake PD in the same process.
func BenchmarkTimestamp(b *testing.B) {
	for _, callers := range []int{1, 32, 256} {
		b.Run(fmt.Sprintf("callers=%d", callers), func(b *testing.B) {
			p, clk := newFakePD(b), clock.New()
			defer clk.Close()
			c, err := pd.Open(b.Context(), pd.Config{Endpoints: []string{p.address}, Clock: clk})
			require.NoError(b, err)
			defer c.Close()
			b.ReportAllocs()
			b.ResetTimer()
			var all sync.WaitGroup
			for i := range callers {
				all.Go(func() {
					s := make(signal, 1)
					for range (b.N + i) / callers {
						c.Timestamp(clk.Now().Add(time.Minute), ports.Tok{}, s)
						<-s
					}
				})
			}
			all.Wait()
			b.StopTimer()
			p.do(func() { b.ReportMetric(float64(len(p.requests))/float64(b.N), "requests/op") })
		})
	}
}
