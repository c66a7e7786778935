package route

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// tokenEffects returns the token claims and consumption reports of the last step.
func (b *harness) tokenEffects() (claims []limit.Claim, spent []limit.Spent) {
	for _, e := range b.out.List {
		if e.Ask != nil && e.Ask.Kind == ports.AskValue {
			claims = append(claims, *e.Ask.Value.(*limit.Claim))
		}
		if e.Fact == nil {
			continue
		}
		if s, ok := e.Fact.Value.(*limit.Spent); ok {
			spent = append(spent, *s)
		}
	}
	return claims, spent
}

// A call claims tokens only before its first attempt. Every attempt is charged, including the cost that its reply
// shows.
func TestTokensAreClaimedOnce(t *testing.T) {
	b := callIn(callPaying)
	claims, spent := b.tokenEffects()
	require.Equal(t, []limit.Claim{{Group: "g", Units: 0.475}}, claims)
	require.Empty(t, spent)
	b.feed(ports.Event{Kind: ports.EventTell, Tok: b.lastToken()})
	require.True(t, b.m.(*parent).call.Sending())
	claims, spent = b.tokenEffects()
	require.Empty(t, claims)
	known := limit.CostsOf(&b.env).Known(ports.VerbGet, 0, 3)
	require.Equal(t, []limit.Spent{{Group: "g", Used: known, Paid: 0.475, Store: 1}}, spent)
	require.InDelta(t, 0.475, b.env.Units, 1e-9)

	fault := &ports.RegionFault{Kind: ports.FaultNotLeader, Leader: ports.Peer{ID: 22, Store: 2}}
	b.feed(ports.Event{Kind: ports.EventReply, Tok: b.lastToken(), Reply: &ports.GetReply{
		Fault: fault,
	}})
	require.True(t, b.m.(*parent).call.Sending())
	claims, spent = b.tokenEffects()
	require.Empty(t, claims)
	require.Equal(t, []limit.Spent{{Group: "g", Store: 1}, {Group: "g", Used: known, Store: 2}}, spent)

	b.feed(ports.Event{Kind: ports.EventLost, Tok: b.lastToken(), Cause: ports.Cause{Kind: ports.CauseConnection}})
	claims, spent = b.tokenEffects()
	require.Empty(t, claims)
	for _, s := range spent {
		require.Equal(t, known, s.Used, "an attempt without an answer costs what was known before")
	}
}

func TestCallFailsWithoutTokens(t *testing.T) {
	for cause, want := range map[ports.CauseKind]sm.FailureCode{
		ports.CauseTimeout: sm.FailThrottled, ports.CauseNotFound: sm.FailRejected,
	} {
		b := callIn(callPaying)
		b.feed(ports.Event{Kind: ports.EventTell, Tok: b.lastToken(), Cause: ports.Cause{Kind: cause}})
		c := &b.m.(*parent).call
		require.Equal(t, want, c.Result().Failure.Code)
		require.Zero(t, c.Result().Failure.History.Count)
		require.False(t, slices.ContainsFunc(b.out.List, func(e sm.Effect) bool { return e.Kind == sm.EffectSend }))
	}
	b := callIn(callPaying)
	b.now = ports.Instant(time.Minute)
	b.feed(ports.Event{Kind: ports.EventCancel})
	require.Equal(t, sm.FailThrottled, b.m.(*parent).call.Result().Failure.Code)
}

// Background requests, commits and unlimited requests are charged, but never wait for tokens.
func TestOnlyForegroundRequestsWaitForTokens(t *testing.T) {
	for verb := range ports.Verb(ports.Verbs) {
		for _, unlimited := range []bool{false, true} {
			p := &parent{spec: Spec{Key: []byte("k"), Deadline: ports.Never, Verb: verb}}
			p.spec.Attributes.ResourceGroup, p.spec.Attributes.Unlimited = "g", unlimited
			b := newHarness(p)
			b.enableLimits(callIn(callReady).env.Regions.(smtest.Regions))
			b.feed(ports.Event{Kind: ports.EventStart})
			claims, spent := b.tokenEffects()
			waits := !unlimited && !verb.Upkeep() && verb != ports.VerbCommit
			require.Equal(t, waits, len(claims) == 1, verb.Command().Name)
			require.Equal(t, !waits, len(spent) == 1, verb.Command().Name)
		}
	}
}
