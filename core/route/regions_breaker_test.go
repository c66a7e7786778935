package route

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestBreakerOpensAtItsShareOfRecentQueries(t *testing.T) {
	for _, c := range []struct {
		breakAt float64
		// results has "+" for a response, "-" for a failure and " " for a pause of one window.
		results string
		open    bool
	}{
		{0, "--------------------", false},
		{0.5, "---------", false},
		{0.5, "+++++-----", true},
		{0.5, "++++++-----", false},
		{0.5, "--------- ---------", false},
		{0.5, "++++++++++++++++++++ ----------", true},
		{1, "+---------------", false},
		{1, "----------", true},
	} {
		var b breaker
		ev := ports.Event{Now: ports.Instant(time.Hour), Tok: ports.Tok{Gen: 1}}
		for _, r := range c.results {
			if r == ' ' {
				ev.Now = ev.Now.Add(breakerWindow)
				continue
			}
			ev.Kind = map[rune]ports.EventKind{'+': ports.EventPlaced, '-': ports.EventRefused}[r]
			b.record(c.breakAt, &ev)
		}
		require.Equal(t, c.open, b.isOpen(), "%v", c)
	}
}

// An open breaker lets one query pass in each pause. All lookups are served soon after such a query has succeeded.
func TestOpenBreakerSendsOneQueryInEachPause(t *testing.T) {
	p := newFakePD(adjacentRegions(100))
	p.env.Knobs.BreakAt, p.unresponsive = 0.5, true
	for i := range 100 {
		p.ask(i, ports.Ask{Key: fmt.Appendf(nil, "k%04d", i)})
	}
	for !p.table.breaker.isOpen() {
		p.advance()
	}
	opened, before := p.now, p.queries
	for p.now.Sub(opened) < 2*breakerPause+time.Second {
		p.advance()
	}
	require.Equal(t, 3, p.queries-before, "two trials have failed, and the third is in flight")
	require.Contains(t, p.table.Trouble().Text, "circuit breaker")

	p.unresponsive = false
	for recovered := p.now; len(p.results) < 100; p.advance() {
		require.Less(t, p.now.Sub(recovered), time.Second)
	}
	for _, cause := range p.results {
		require.Equal(t, ports.CauseNone, cause)
	}
	require.Zero(t, p.table.Trouble())
}
