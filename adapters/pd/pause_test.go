package pd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// After a process pause, the client reads the responses that waited in the socket and keeps the connection. It replaces
// the connection only if PD does not respond for another second.
func TestProcessPauseDoesNotTimeOutPD(t *testing.T) {
	for silence, replaced := range map[time.Duration]bool{500 * time.Millisecond: false, 1500 * time.Millisecond: true} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			p, clock := n.pd(t), dialtest.NewClock()
			client, err := pd.Open(t.Context(), pd.Config{Endpoints: []string{p.address}, Clock: clock}.WithDial(n.dial))
			require.NoError(t, err)
			defer client.Close()
			synctest.Wait()
			before := n.connections()
			p.silence()
			timestamp, region := make(porttest.Mailbox, 1), make(porttest.Mailbox, 1)
			client.Timestamp(clock.Now().Add(time.Hour), ports.Tok{}, timestamp)
			client.Ask(&ports.Query{Kind: ports.QueryRegion}, clock.Now().Add(time.Hour), ports.Tok{}, region)
			time.Sleep(time.Millisecond)
			clock.Pause(time.Minute)
			time.Sleep(silence)
			p.resume()
			require.Equal(t, ports.EventTimestamp, timestamp.Next(t).Kind)
			require.Equal(t, ports.EventPlaced, region.Next(t).Kind)
			require.Equal(t, replaced, n.connections() > before)
		})
	}
}
