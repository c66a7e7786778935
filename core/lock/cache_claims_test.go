package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// claimModel is what the checks of one transaction have been told.
type claimModel struct {
	// grantedAt is the time of the latest claim, if held is set.
	grantedAt    ports.Instant
	held, cached bool
	waiting      map[ports.Waiter]ports.Instant
}

// A claim excludes others for claimTTL at least and maxClaimTTL at most. The outcome reaches every check that waits.
func TestClaimsAreExclusiveAndBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var cache Cache
		var models [3]claimModel
		for i := range models {
			models[i].waiting = map[ports.Waiter]ports.Instant{}
		}
		knobs, now, waiter := sm.DefaultKnobs(), ports.Instant(1), ports.Waiter{}
		step := func(ev ports.Event) (told []ports.Waiter) {
			var out sm.Effects
			ev.Now = now
			cache.Step(&sm.Env{Knobs: &knobs}, &ev, &out)
			for _, e := range out.List {
				told = append(told, e.Waiter)
			}
			return told
		}
		draw := func(t *rapid.T) (ports.Timestamp, *claimModel) {
			i := rapid.IntRange(0, len(models)-1).Draw(t, "transaction")
			return ports.Timestamp(i + 1), &models[i]
		}
		t.Repeat(map[string]func(*rapid.T){
			"claim": func(t *rapid.T) {
				startTS, m := draw(t)
				waiter.Op++
				ask := &ports.Ask{Waiter: waiter, Deadline: now.Add(claimInterval), Value: &claimRequest{startTS: startTS}}
				told, age := step(ports.Event{Kind: ports.EventAsk, Ask: ask}), now.Sub(m.grantedAt)
				if len(told) == 0 {
					require.True(t, !m.cached && m.held && age < maxClaimTTL, "waits for a claim of age %v", age)
					m.waiting[waiter] = ask.Deadline
					return
				}
				require.Equal(t, []ports.Waiter{waiter}, told)
				require.True(t, m.cached || !m.held || age >= claimTTL, "granted after %v", age)
				m.grantedAt, m.held = now, true
			},
			"release": func(t *rapid.T) {
				startTS, m := draw(t)
				m.held = false
				release := &ports.Fact{Value: &claimRelease{startTS: startTS}}
				require.Empty(t, step(ports.Event{Kind: ports.EventLearn, Fact: release}))
			},
			"outcome": func(t *rapid.T) {
				startTS, m := draw(t)
				told := step(txnFact(startTS, 0))
				for w, deadline := range m.waiting {
					if deadline > now && !m.cached {
						require.Contains(t, told, w)
					}
				}
				m.cached = true
			},
			"wait": func(t *rapid.T) {
				now = now.Add(rapid.SampledFrom([]time.Duration{claimInterval / 2, claimTTL, maxClaimTTL}).Draw(t, "time"))
				step(ports.Event{Kind: ports.EventSweep})
			},
		})
		now = now.Add(2*maxClaimTTL + 1)
		step(ports.Event{Kind: ports.EventSweep})
		require.Empty(t, cache.claims)
	})
}
