package sim_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// For any clients and demand, a group grants at most its saved tokens, plus the refill, plus loans for the periods that
// have started.
func TestGrantsStayWithinQuota(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const period = 5 * time.Second
		rate := float64(rapid.IntRange(1, 10_000).Draw(t, "rate"))
		burst := rate * float64(rapid.IntRange(1, 10).Draw(t, "burst"))
		n := rapid.IntRange(1, 4).Draw(t, "clients")
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		defer w.Close()
		w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: rate, BurstLimit: burst})
		c := w.Client("client")
		ask := func(client int, units float64) ports.TokenGrant {
			box := make(porttest.Mailbox, 1)
			c.Administer(&ports.AdminRequest{
				Kind: ports.AdminAcquireTokens, Name: "g",
				Tokens: ports.TokenRequest{Client: uint64(client), Units: units, Period: period},
			}, ports.Never, ports.Tok{}, box)
			for len(box) == 0 {
				w.Step()
			}
			return (<-box).Admin.Tokens
		}
		for client := range n {
			ask(client, 1) // discards the group's initial tokens
		}
		_, before := w.Consumed("g")
		rounds := rapid.IntRange(1, 10).Draw(t, "rounds")
		for range rounds {
			for client := range n {
				g := ask(client, float64(rapid.IntRange(0, 100_000).Draw(t, "units")))
				require.LessOrEqual(t, g.Over, period)
			}
			w.After(w.Now().Add(period), func() {})
			for until := w.Now().Add(period); w.Now() < until; {
				w.Step()
			}
		}
		_, after := w.Consumed("g")
		most := burst + rate*period.Seconds()*float64(rounds+2)
		require.LessOrEqual(t, after-before, most*1.01)
	})
}

func TestResourceGroupsCanBeUpdatedAndDeleted(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 5})
	c := w.Client("client")
	find := func(name string) *ports.AdminReply {
		box := make(porttest.Mailbox, 1)
		c.Administer(&ports.AdminRequest{Kind: ports.AdminResourceGroup, Name: name}, ports.Never, ports.Tok{}, box)
		for len(box) == 0 {
			w.Step()
		}
		return (<-box).Admin
	}
	require.Equal(t, ports.ResourceGroup{Name: "g", FillRate: 5, BurstLimit: 5}, find("g").Resources)
	w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 6, BurstLimit: -1})
	require.Equal(t, ports.ResourceGroup{Name: "g", FillRate: 6, BurstLimit: -1}, find("g").Resources)
	w.DeleteResourceGroup("g")
	require.Equal(t, ports.AdminRefusedNoGroup, find("g").Refusal)
	w.DeleteResourceGroup("default")
	require.Equal(t, "default", find("default").Resources.Name)
	used, granted := w.Consumed("g")
	require.Zero(t, used)
	require.Zero(t, granted)
}

// newTokenRequester returns a function that requests tokens of the group "g" from PD, and then advances time.
func newTokenRequester(
	t *testing.T, rule sim.QuotaRule, burst float64,
) func(uint64, float64, time.Duration) ports.TokenGrant {
	w, err := sim.New(sim.Config{Quotas: rule})
	require.NoError(t, err)
	t.Cleanup(w.Close)
	w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 100, BurstLimit: burst})
	c := w.Client("client")
	return func(client uint64, units float64, pause time.Duration) ports.TokenGrant {
		box := make(porttest.Mailbox, 1)
		c.Administer(&ports.AdminRequest{
			Kind: ports.AdminAcquireTokens, Name: "g",
			Tokens: ports.TokenRequest{Client: client, Units: units, Period: 5 * time.Second},
		}, ports.Never, ports.Tok{}, box)
		for len(box) == 0 {
			w.Step()
		}
		w.After(w.Now().Add(pause), func() {})
		for until := w.Now().Add(pause); w.Now() < until; {
			w.Step()
		}
		return (<-box).Admin.Tokens
	}
}

// A group without a burst limit is never refilled. Its loans level off at half of one period's tokens, divided among
// the clients that have a slot.
func TestLoansLevelOffWithoutBurstLimit(t *testing.T) {
	for _, rule := range []sim.QuotaRule{sim.QuotaByRequests, sim.QuotaByDemand} {
		ask := newTokenRequester(t, rule, 0)
		for _, units := range []float64{1000, 500, 250, 250} {
			require.Equal(t, ports.TokenGrant{Units: units, Over: 5 * time.Second}, ask(1, 1e6, time.Minute))
		}
		require.Equal(t, ports.TokenGrant{Units: 1, Over: 5 * time.Second}, ask(2, 1, 0))
		require.InDelta(t, 125, ask(1, 1e6, 0).Units, 0)
		require.Zero(t, ask(2, 0, 0))
		require.InDelta(t, 250, ask(1, 1e6, 0).Units, 0)
	}
}

// Two clients both request more than they can get. PD 8.5 gives a quarter of the quota to the client with the much
// higher demand. PD's master branch gives half to each.
func TestQuotaRuleDecidesShares(t *testing.T) {
	for rule, part := range map[sim.QuotaRule]float64{sim.QuotaByRequests: 0.25, sim.QuotaByDemand: 0.5} {
		ask := newTokenRequester(t, rule, 100)
		var greedy, modest float64
		for range 20 {
			greedy, modest = ask(1, 1e6, 2*time.Second).Units, ask(2, 1000, 2*time.Second).Units
		}
		require.InDelta(t, 400*part, greedy, 5)
		require.InDelta(t, 400*(1-part), modest, 5)
	}
	_, err := sim.New(sim.Config{Quotas: 9})
	require.ErrorIs(t, err, sim.ErrConfig)
}
