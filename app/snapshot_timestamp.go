package app

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// TimestampBefore returns a timestamp that is d in the past, for a [StaleRead]. Replicas serve reads at it without
// contacting their leader if d exceeds 30 seconds, or if [Client.StaleTimestamp] has returned a newer timestamp. d must
// not be negative.
//
// The result is computed from the last timestamp that the client received from PD, and is never newer than that
// timestamp. An idle client refreshes it every two seconds by default. The call contacts PD if the client has no
// timestamp yet. It also does so if the timestamp is older than d and its refresh is three seconds overdue, as after
// the process was frozen. It then waits for at most a second, or half the time until its deadline. If PD does not
// respond in that time, the result is older than d, and further calls do not wait until a timestamp has arrived.
//
// The local clock may not count a machine's sleep. The result is then too old by that sleep, until the next refresh.
func (c *Client) TimestampBefore(ctx context.Context, d time.Duration) (_ ports.Timestamp, err error) {
	const op = "timestamp before"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
		return 0, err
	}
	if d < 0 {
		return 0, misuse(op, "duration", "must not be negative")
	}
	clock, now := c.driver.Clock(), c.driver.Now()
	fresh, err := c.timestampIfOutdated(ctx, op, clock, d)
	if err != nil {
		return 0, err
	}
	if fresh != 0 {
		clock.TS, clock.At = fresh, now
	}
	past := clock.TS.Physical() + (now.Sub(clock.At) - d).Milliseconds()
	if past <= 0 {
		return 0, misuse(op, "duration", "it reaches back before the first timestamp; pass a shorter duration")
	}
	return min(ports.ComposeTimestamp(past, 0), c.driver.Reached()), nil
}

const (
	// refreshOverdue is how late the periodic refresh of the client's timestamp must be before TimestampBefore contacts
	// PD. It leaves time for a slow response to that refresh.
	refreshOverdue = 3 * time.Second
	// refreshTimeout is how long TimestampBefore waits for PD if it can also answer from the cached timestamp.
	refreshTimeout = time.Second
)

// timestampIfOutdated requests a timestamp from PD if the client has none, or if its newest one is older than maxAge
// and overdue for its refresh. It returns 0 if the caller must use the clock.
func (c *Client) timestampIfOutdated(
	ctx context.Context, op string, clock sm.Clock, maxAge time.Duration,
) (ports.Timestamp, error) {
	if clock.TS == 0 {
		return c.timestamp(ctx, op, c.deadline(ctx))
	}
	// The clock is updated asynchronously, so the newest timestamp may be younger than the clock's.
	newest := c.driver.Reached()
	age := c.driver.Now().Sub(clock.At) - newest.Time().Sub(clock.TS.Time())
	if age <= max(maxAge, c.settings.knobs.ClockInterval+refreshOverdue) {
		return 0, nil
	}
	return c.refreshTimestamp(ctx, op, newest)
}

// refreshTimestamp requests a timestamp to replace outdated, the client's newest one. It returns 0 if PD does not
// provide one in time, and an error only if ctx is cancelled or the client is closed.
func (c *Client) refreshTimestamp(ctx context.Context, op string, outdated ports.Timestamp) (ports.Timestamp, error) {
	deadline := c.deadline(ctx)
	now := c.driver.Now()
	until := c.refreshWindow.open(outdated, now)
	if until <= now {
		return 0, nil
	}
	ts, err := c.timestamp(ctx, op, min(until, now.Add(deadline.Sub(now)/2)))
	if err == nil || errors.Is(ctx.Err(), context.Canceled) || errors.Is(err, ErrClosed) {
		return ts, err
	}
	c.refreshWindow.close(outdated)
	return 0, nil
}

// refreshWindow is the period in which calls of TimestampBefore may wait for PD. There is one such period for each
// outdated timestamp, which all calls share, so an outage of PD delays calls only once. Safe for concurrent use.
type refreshWindow struct {
	mu       sync.Mutex
	outdated ports.Timestamp
	until    ports.Instant
}

// open returns the end of the period for an outdated timestamp. The first call for that timestamp starts the period.
func (w *refreshWindow) open(outdated ports.Timestamp, now ports.Instant) ports.Instant {
	w.mu.Lock()
	defer w.mu.Unlock()
	if outdated > w.outdated {
		w.outdated = outdated
		w.until = now.Add(refreshTimeout)
	}
	return w.until
}

// close ends the period for an outdated timestamp, after a request has failed.
func (w *refreshWindow) close(outdated ports.Timestamp) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if outdated == w.outdated {
		w.until = 0
	}
}
