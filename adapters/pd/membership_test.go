package pd_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// balancer is a network with a load balancer, which routes stableAddress to one PD member.
type balancer struct {
	*network
	mu      sync.Mutex
	backend string
	// dials counts the attempts to connect, by address.
	dials map[string]int
}

const stableAddress = "pd:2379"

func (b *balancer) dial(ctx context.Context, address string) (net.Conn, error) {
	b.mu.Lock()
	b.dials[address]++
	if address == stableAddress {
		address = b.backend
	}
	b.mu.Unlock()
	return b.network.dial(ctx, address)
}

func (b *balancer) routeTo(p *fakePD) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.backend = p.address
}

// dialsDuring sleeps for d, and returns the connection attempts made in that time, by address.
func (b *balancer) dialsDuring(d time.Duration) map[string]int {
	b.mu.Lock()
	clear(b.dials)
	b.mu.Unlock()
	time.Sleep(d)
	b.mu.Lock()
	defer b.mu.Unlock()
	seen := b.dials
	b.dials = map[string]int{}
	return seen
}

// openBalanced opens a client with the stable address.
func openBalanced(t *testing.T, n *network, p *fakePD) (*fixture, *balancer) {
	b := &balancer{network: n, backend: p.address, dials: map[string]int{}}
	r := &fixture{t: t, pd: p, clock: clock.New()}
	var err error
	r.client, err = pd.Open(t.Context(), pd.Config{Endpoints: []string{stableAddress}, Clock: r.clock}.WithDial(b.dial))
	require.NoError(t, err)
	t.Cleanup(func() {
		r.close()
		r.clock.Close()
	})
	r.requireServed(r.requestAll(time.Minute))
	return r, b
}

func TestEndpointsAreAskedAgainWhenAllMembersAreReplaced(t *testing.T) {
	for name, remove := range map[string]func(*fakePD){
		"stopped": (*fakePD).stop,
		"silent":  func(p *fakePD) { p.do(func() { p.silent, p.silentMembers = true, true }) },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				first, second := n.pair(t)
				r, b := openBalanced(t, n, first)
				next := n.pd(t)
				next.do(func() { next.physical += 1000 })
				b.routeTo(next)
				remove(first)
				remove(second)
				removed := r.clock.Now()
				require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
				require.Less(t, r.clock.Now().Sub(removed), 8*time.Second)
				r.requireServed(r.requestAll(time.Minute))

				time.Sleep(time.Minute)
				require.Empty(t, b.dialsDuring(5*time.Minute), "former members are forgotten")
			})
		})
	}
}

func TestEndpointThatLeadsToAnotherClusterIsIgnored(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		own, other := n.pd(t), n.pd(t)
		other.do(func() { other.cluster = 99 })
		r, b := openBalanced(t, n, own)
		b.routeTo(other)
		own.stop()
		box := make(porttest.Mailbox, 1)
		r.client.Timestamp(r.clock.Now().Add(5*time.Second), ports.Tok{}, box)
		require.Equal(t, ports.EventRefused, box.Next(t).Kind)
		require.Empty(t, other.batchSizes())
		require.NotContains(t, b.dialsDuring(time.Minute), other.address)
	})
}

func TestFollowerThatIsDownIsDialledRarely(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		r, b := openBalanced(t, n, first)
		second.stop()
		time.Sleep(2 * time.Minute)
		require.LessOrEqual(t, b.dialsDuring(10 * time.Minute)[second.address], 10)
		r.requireServed(r.requestAll(time.Minute))
	})
}
