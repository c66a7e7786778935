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

// doubtTime is how long a client tries to remove the locks of a transaction whose outcome is unknown. They live for
// twenty seconds at most when they are not renewed.
const doubtTime = 30 * time.Second

// resolveLater removes the locks of a transaction in the background whose commit has ended with an unknown outcome, as
// soon as it is decided. Else they would stay until another transaction, or the garbage collector, meets them. Tests of
// users rest on what commits in two phases leave behind, so that only clients with [FastCommits] do it.
func (c *Client) resolveLater(t *Txn, primary []byte, locked [][]byte) {
	if !c.settings.fastCommits {
		return
	}
	keys := slices.Clone(locked)
	for i := range keys {
		keys[i] = bytes.Clone(keys[i])
	}
	p := lock.TxnResolverParams{
		StartTS: t.start, Primary: primary, Keys: keys, Attributes: t.snapshot.options.attributes,
		Deadline: c.driver.Now().Add(doubtTime),
	}
	// A client that is being closed leaves the locks to others.
	_, _ = poolsOf(c).doubts.Host(func(m *lock.TxnResolver) { m.Init(p) })
}

// inquire asks the cluster what became of a commit whose outcome is unknown, if its caller has time left. Tests of
// users rest on the answers of commits in two phases, so that only clients with [FastCommits] ask. It reports whether
// there is an answer.
func (t *Txn) inquire(ctx context.Context, primary []byte, deadline ports.Instant, o *txn.Outcome) bool {
	c := t.snapshot.client
	for attempt, pause := 1, inquiryPause; ; attempt, pause = attempt+1, 2*pause {
		left := deadline.Sub(c.driver.Now())
		if ctx.Err() != nil || left <= 0 {
			return false
		}
		commit, err := c.inquire(ctx, inquiry{"commit", c.idOf(t.start, primary), left, false})
		switch {
		case err == nil:
			*o = txn.Outcome{Kind: txn.Committed, CommitTS: commit.TS}
			return true
		case errors.Is(err, ErrTxnAborted):
			o.Kind, o.Failure.Code = txn.Aborted, sm.FailTxnAborted
			return true
		case errors.Is(err, ErrTooOld), attempt == maxInquiries:
			return false
		case c.sleep(ctx, "outcomeUnknown", min(pause, left)) != nil:
			return false
		}
	}
}

// An inquiry waits out outages by itself. It fails before the deadline only if a server rejects it or answers against
// the protocol, which may happen once, but mostly lasts. It is therefore made maxInquiries times at most, with a
// backoff that begins at inquiryPause.
const (
	maxInquiries = 5
	inquiryPause = 100 * time.Millisecond
)
