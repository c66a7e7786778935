package app

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// resolveUnknownTimeout is how long the client tries to resolve the locks of a transaction whose outcome is unknown.
// Without heartbeats their TTL expires within twenty seconds.
const resolveUnknownTimeout = 30 * time.Second

// resolveInBackground resolves the locks of a transaction whose commit outcome is unknown, as soon as the outcome is
// decided. Otherwise the locks would stay until another transaction or garbage collection meets them. Only clients with
// [FastCommits] do this, because users' tests depend on the locks that a two-phase commit leaves.
func (c *Client) resolveInBackground(t *Txn, primary []byte, locked [][]byte) {
	if !c.settings.fastCommits {
		return
	}
	keys := slices.Clone(locked)
	for i := range keys {
		keys[i] = bytes.Clone(keys[i])
	}
	p := lock.TxnResolverParams{
		StartTS: t.startTS, Primary: primary, Keys: keys, Attributes: t.snapshot.options.attributes,
		Deadline: c.driver.Now().Add(resolveUnknownTimeout),
	}
	// If the client is closing, other clients resolve the locks.
	_, _ = poolsOf(c).txnResolvers.Host(func(m *lock.TxnResolver) { m.Init(p) })
}

// resolveUnknown queries the status of a transaction whose commit outcome is unknown, until the caller's deadline. It
// reports whether it has determined the outcome, which it stores in o. Only clients with [FastCommits] call it, because
// users' tests depend on the results of two-phase commits.
func (t *Txn) resolveUnknown(ctx context.Context, primary []byte, deadline ports.Instant, o *txn.Outcome) bool {
	c := t.snapshot.client
	for attempt, backoff := 1, outcomeQueryBackoff; ; attempt, backoff = attempt+1, 2*backoff {
		remaining := deadline.Sub(c.driver.Now())
		if ctx.Err() != nil || remaining <= 0 {
			return false
		}
		commit, err := c.queryOutcome(ctx, outcomeQuery{"commit", c.newTxnID(t.startTS, primary), remaining, false})
		switch {
		case err == nil:
			*o = txn.Outcome{Kind: txn.Committed, CommitTS: commit.TS}
			return true
		case errors.Is(err, ErrTxnAborted):
			o.Kind, o.Failure.Code = txn.Aborted, sm.FailTxnAborted
			return true
		case errors.Is(err, ErrTooOld), attempt == maxOutcomeQueries:
			return false
		case c.sleep(ctx, "outcomeUnknown", min(backoff, remaining)) != nil:
			return false
		}
	}
}

// An outcome query retries through outages by itself. It fails before the deadline only if a server rejects it or
// violates the protocol, which can be transient but is usually permanent. The client therefore makes at most
// maxOutcomeQueries attempts, with a backoff that starts at outcomeQueryBackoff.
const (
	maxOutcomeQueries   = 5
	outcomeQueryBackoff = 100 * time.Millisecond
)
