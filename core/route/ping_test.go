package route

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// newPing returns a runner for a ping. The script command "stores" is PD's store list, in which "gone" is a tombstone
// and "tiflash" a TiFlash store.
func newPing(p *Ping) *smtest.Runner {
	p.Init(ports.Never)
	r := smtest.NewRunner(p)
	r.Commands = map[string]func([]string) (ports.Event, error){"stores": func(args []string) (ports.Event, error) {
		ev := ports.Event{Kind: ports.EventPlaced}
		for _, arg := range args {
			switch arg {
			case "gone":
				ev.Stores = append(ev.Stores, ports.Store{ID: 9, Address: "s9", State: ports.StoreTombstone})
				continue
			case "tiflash":
				labels := []ports.Label{{Key: "engine", Value: "tiflash"}}
				ev.Stores = append(ev.Stores, ports.Store{ID: 8, Address: "s8", Labels: labels})
				continue
			}
			id, err := strconv.Atoi(arg)
			if err != nil {
				return ev, err
			}
			ev.Stores = append(ev.Stores, storeMeta(ports.StoreID(id)))
		}
		return ev, nil
	}}
	return r
}

// Each script must leave the ping in the expected state, with the expected failure.
func TestPingReportsTheFailedStep(t *testing.T) {
	const listed = "start\ntimestamp #1 5\nstores #2 "
	for _, c := range []struct{ script, state, failure string }{
		{"", "idle", ""},
		{"start", "fetching", ""},
		{"start\ntimestamp #1 5", "listing", ""},
		{listed + "1 2", "probing", ""},
		{listed + "1 2\nprobed #3 timeout", "probing", ""},
		{listed + "1 2\nprobed #3", "finished", ""},
		{listed + "1 2\nprobed #3 timeout\nprobed #4", "finished", ""},
		{listed + "1 2\nprobed #3 timeout\nprobed #4 connection", "finished", "no store is healthy after 2"},
		{listed + "gone tiflash", "finished", "PD lists no store after 0"},
		{"start\nrefused #1 connection", "finished", "PD gives no timestamps after 0"},
		{"start\ntimestamp #1 5\nrefused #2 timeout", "finished", "PD does not list the stores after 0"},
		{"start\ncancel", "finished", " after 0, without a timestamp"},
		{"start\ntimestamp #1 5\ncancel", "finished", " after 0, without the list of stores"},
		{listed + "1 2\ncancel", "finished", " after 1"},
	} {
		var p Ping
		r := newPing(&p)
		text := r.Play(c.script)
		require.NotContains(t, text, "error")
		require.Equal(t, "route.Ping "+c.state, p.String(), text)
		require.Equal(t, c.state == "finished", p.Done())
		failure := ""
		if f := p.Failure(); f.Failed() {
			failure = fmt.Sprintf("%s after %d", f.Text, f.History.Count)
			if f.Wait.PD != "" {
				failure += ", without " + f.Wait.PD
			}
		}
		require.Equal(t, c.failure, failure, text)

		// Events with an unknown token must have no effect.
		for _, ev := range everyEvent(ports.Tok{Gen: 1 << 30}) {
			if ev.Kind != ports.EventStart && ev.Kind != ports.EventCancel {
				r.Feed(ev)
				require.Equal(t, "route.Ping "+c.state, p.String())
				require.Empty(t, r.Effects)
			}
		}
	}
}

// Each probe takes a second. A store that is still connecting is probed again, but not for ever.
func TestPingWaitsForAConnectionInProgress(t *testing.T) {
	for _, c := range []struct {
		stores string
		setup  time.Duration
		probes int
		failed bool
	}{
		{"1", 1200 * time.Millisecond, 2, false},
		{"1 2 3", 2300 * time.Millisecond, 4, false},
		{"1 2 3 4 5 6 7 8 9 10 11 12", 9500 * time.Millisecond, 11, false},
		{"1 2 3", time.Hour, 13, true},
	} {
		var p Ping
		r := newPing(&p)
		r.Play("start\ntimestamp #1 5\nstores #2 " + c.stores)
		probes, readyAt := 0, map[ports.StoreID]ports.Instant{}
		for ; !p.Done(); probes++ {
			sent, _ := r.Sent(r.Pending())
			if readyAt[p.stores[0].Store] == 0 {
				readyAt[p.stores[0].Store] = r.Now.Add(c.setup)
			}
			r.Now = r.Now.Add(time.Second)
			ev := ports.Event{Kind: ports.EventProbed, Tok: sent.Tok, Now: r.Now}
			if r.Now < readyAt[p.stores[0].Store] {
				ev.Cause.Kind, ev.Connecting = ports.CauseTimeout, true
			}
			r.Feed(ev)
		}
		require.Equal(t, c.probes, probes, c.stores)
		require.Equal(t, c.failed, p.Failure().Failed(), c.stores)
	}
}

// Any kind of event with the awaited token leaves the ping finished, idle or waiting for a pending effect.
func TestPingAcceptsAnyEvent(t *testing.T) {
	for _, script := range []string{"", "start", "start\ntimestamp #1 5", "start\ntimestamp #1 5\nstores #2 1 2"} {
		for i := range everyEvent(ports.Tok{}) {
			var p Ping
			r := newPing(&p)
			r.Play(script)
			var tok ports.Tok
			if sent, ok := r.Sent(r.Pending()); ok {
				tok = sent.Tok
			}
			r.Feed(everyEvent(tok)[i])
			require.True(t, p.Done() || p.state == pingIdle || r.Pending() > 0)
		}
	}
}
