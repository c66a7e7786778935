package pd_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// net/http keeps dialing after a request is cancelled, unless its transport is told to stop. The dial must end when the
// call ends.
func TestDialForKeyspaceCreationEndsWithTheCall(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		var hang atomic.Bool
		var begun, ended atomic.Int32
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			if !hang.Load() {
				return n.dial(ctx, address)
			}
			begun.Add(1)
			defer ended.Add(1)
			select {
			case <-ctx.Done():
			case <-t.Context().Done():
			}
			return nil, context.Canceled
		}
		r := &fixture{t: t, pd: n.pd(t), clock: clock.New()}
		defer r.clock.Close()
		var err error
		r.client, err = pd.Open(t.Context(), pd.Config{Endpoints: []string{r.pd.address}, Clock: r.clock}.WithDial(dial))
		require.NoError(t, err)

		hang.Store(true)
		box := make(porttest.Mailbox, 1)
		create := &ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: "app"}
		r.client.Administer(create, r.clock.Now().Add(time.Second), ports.Tok{}, box)
		require.Equal(t, ports.EventRefused, box.Next(t).Kind)
		r.close()
		synctest.Wait()
		require.Positive(t, begun.Load())
		require.Equal(t, begun.Load(), ended.Load())
	})
}
