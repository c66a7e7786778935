package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// claimInterval is the time after which a waiting check repeats its claim; see cache_claims.go.
const claimInterval = 100 * time.Millisecond

// checkClaim is the state of a check's claim.
type checkClaim struct {
	// gen is the generation of the lookup and the timer that the claiming state waits for.
	gen uint32
	// waited is how long the check has waited for another one, up to claimTTL.
	waited time.Duration
	// held means that the check must release the claim.
	held bool
}

// requestClaim asks the [Cache] for the claim of the transaction, and waits until it is time to ask again.
func (c *statusCheck) requestClaim(env *sm.Env, now ports.Instant, out *sm.Effects) {
	tok, until := env.Token(), min(now.Add(claimInterval), c.query.deadline)
	c.state, c.claim.gen = checkClaiming, tok.Gen
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskValue, Waiter: ports.Waiter{Tok: tok}, Deadline: until,
		Value: &claimRequest{c.query.startTS, c.query.attributes.Priority, c.query.deadline},
	})
	pause := backoff.TxnLock.String()
	if c.claim.waited == 0 {
		pause = "" // most claims are granted at once, and observers must not count a backoff
	}
	out.Arm(tok, until, pause)
}

func (c *statusCheck) onClaiming(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		c.claim.gen = 0
		c.fail(sm.Failure{Code: sm.FailCancelled})
		return
	}
	if ev.Tok.Gen != c.claim.gen || ev.Kind != ports.EventTell && ev.Kind != ports.EventTimer {
		return
	}
	c.claim.gen = 0
	switch status, known := env.Txns.Status(c.query.startTS); {
	case known:
		c.secondaries, c.fromCache = secondaries{}, true
		c.finish(statusFromCache(status))
	case ev.Kind == ports.EventTell:
		c.claim.held = true
		c.startSurvey(env, ev.Now, out)
	case ev.Now >= c.query.deadline:
		c.fail(sm.Failure{Code: sm.FailDeadline})
	case c.query.waitDeadline != 0 && ev.Now >= c.query.waitDeadline && c.claim.waited == claimTTL:
		c.startSurvey(env, ev.Now, out) // a lock call has no time for a longer claim
	default:
		c.claim.waited = min(c.claim.waited+claimInterval, claimTTL)
		c.requestClaim(env, ev.Now, out)
	}
}

// releaseClaim lets another check take over from one whose caller has stopped. After any other end, all waiting checks
// continue, because they would end in the same way one after the other. A claim that is still being requested may have
// been granted already; it then expires.
func (c *statusCheck) releaseClaim(out *sm.Effects) {
	if !c.claim.held {
		return
	}
	c.claim.held = false
	stopped := !c.Done() || c.failure.Code == sm.FailCancelled || c.failure.Code == sm.FailDeadline
	out.Learn(&ports.Fact{
		Kind: ports.FactValue, Value: &claimRelease{c.query.startTS, c.query.attributes.Priority, !stopped},
	})
}

func (c *checkClaim) fingerprint(h *sm.Hash) {
	h.Gen(c.gen)
	h.Uint(uint64(c.waited))
	h.Bool(c.held)
}
