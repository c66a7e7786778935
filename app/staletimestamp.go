package app

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// StaleTimestamp returns the newest timestamp at which all replicas serve a [StaleRead] now: those in the client's zone
// if [WithZone] names one that serves stale reads, and otherwise those of the whole cluster. A store does not count if
// it does not answer within half a second, or is more than a minute behind another one, or behind the GC safe point.
// Other replicas serve the reads in its place.
//
// The timestamp is about 30 seconds old with TiKV's defaults. It stands still if all stores are held back: while PD is
// away, or by the lock of a transaction. That of a dead client stays until a call meets it, or until
// [Admin.ResolveLocks] or the garbage collector removes it. The client logs a warning, at most every ten minutes, if a
// store is more than a minute behind.
//
// It asks PD for the stores, and then each store; if PD does not answer, it asks those that the client knows. Programs
// that read often ask once a second or so, and use the timestamp for all reads until then.
func (c *Client) StaleTimestamp(ctx context.Context) (_ ports.Timestamp, err error) {
	const op = "stale timestamp"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return 0, err
	}
	stores, listed, err := c.staleStores(ctx, op)
	if err != nil {
		return 0, err
	}
	var near, all safeTimestamps
	if inZone := c.inZone(stores); len(inZone) > 0 {
		near, _ = c.safeTimestamps(ctx, op, inZone)
	}
	ts := near.counted
	if ts == 0 || lags(ts, c.driver.Reached()) {
		all, err = c.safeTimestamps(ctx, op, stores)
		if ts == 0 || lags(ts, all.counted) {
			ts = all.counted
		}
	}
	c.warnOfLag(ts, cmp.Or(all, near))
	switch {
	case ts != 0 && listed:
		// A store that does not count may lead a region in which commits at ts are still possible.
		raise(&c.resolved.near, near.least)
		raise(&c.resolved.everywhere, all.least)
		return ts, nil
	case ts != 0:
		// A read at a newer timestamp would have to ask PD whether it has been reached.
		return min(ts, cmp.Or(c.driver.Reached(), ts)), nil
	case all.least != 0:
		return 0, refused(op, ErrUnavailable, "", "all stores that answer are behind the GC safe point")
	case err == nil:
		err = refused(op, ErrUnavailable, "", "no replica serves stale reads yet")
	}
	return 0, err
}

const (
	// safeTSTime is how long a store may take to report its safe timestamp, and PD to list the stores if the client
	// knows them. Both answer from memory, so that this is little more than a distant round trip.
	safeTSTime = 500 * time.Millisecond
	// maxSafeTSLag is how far a safe timestamp may be behind: three times TiKV's default of
	// resolved-ts.advance-ts-interval.
	maxSafeTSLag = time.Minute
	// lagWarningInterval is the least time between two warnings about that.
	lagWarningInterval = 10 * time.Minute
)

// lags reports whether a timestamp is more than maxSafeTSLag behind another one.
func lags(ts, other ports.Timestamp) bool {
	return other.Physical()-ts.Physical() > maxSafeTSLag.Milliseconds()
}

// staleStores returns the stores that have keys. listed is false if PD has not answered, and they are those that the
// client knew before.
func (c *Client) staleStores(ctx context.Context, op string) (stores []ports.Store, listed bool, err error) {
	a, known := c.Admin(), c.knownStores()
	if len(known) > 0 {
		now := c.driver.Now()
		a.until = now.Add(min(safeTSTime, c.deadline(ctx).Sub(now)/2))
	}
	switch stores, err := a.rowStores(ctx, op); {
	case err == nil:
		c.resolved.stores.Store(&stores)
		return stores, true, nil
	case len(known) == 0 || ctx.Err() != nil:
		return nil, false, err
	}
	return known, false, nil
}

// knownStores returns the stores with keys that the store table has, and the others that PD has listed last.
func (c *Client) knownStores() []ports.Store {
	var known []ports.Store
	table := c.driver.Views().Stores
	if list, ok := table.(interface{ All() []*sm.Store }); ok {
		for _, s := range list.All() {
			if s.State != ports.StoreTombstone && !slices.ContainsFunc(s.Labels, route.Columnar) {
				known = append(known, s.Store)
			}
		}
	}
	if last := c.resolved.stores.Load(); last != nil {
		for _, s := range *last {
			if table.Store(s.ID) == nil {
				known = append(known, s)
			}
		}
	}
	return known
}

// inZone returns those of the stores that are in the client's zone.
func (c *Client) inZone(stores []ports.Store) []ports.Store {
	var near []ports.Store
	for _, s := range stores {
		if c.settings.zone != "" && slices.Contains(s.Labels, zoneLabel(c.settings.zone)) {
			near = append(near, s)
		}
	}
	return near
}

// safeTimestamps sums up the timestamps up to which some stores serve stale reads. A timestamp is 0 if there is none.
type safeTimestamps struct {
	// counted is the least one of the stores that count, least that of all, which the store slowest has reported.
	counted, least, newest ports.Timestamp
	slowest                ports.StoreID
}

// safeTimestamps asks some stores. The error says why one of them has not answered.
func (c *Client) safeTimestamps(ctx context.Context, op string, stores []ports.Store) (s safeTimestamps, err error) {
	var reported []ports.Timestamp
	spec := admin.StoresSpec{Verb: ports.VerbStoreSafeTS}
	err = c.Admin().on(ctx, op, stores, spec, safeTSTime, func(m *admin.Stores) {
		reported, s.least = m.SafeTSByStore(), m.SafeTS()
	})
	if s.least == 0 {
		return s, err
	}
	s.newest, s.slowest = slices.Max(reported), stores[slices.Index(reported, s.least)].ID
	for _, ts := range reported {
		if ts != 0 && ts >= c.driver.SafePoint() && !lags(ts, s.newest) {
			s.counted = min(ts, cmp.Or(s.counted, ts))
		}
	}
	return s, err
}

// warnOfLag logs a warning if a store is far behind. ts is the result of [Client.StaleTimestamp].
func (c *Client) warnOfLag(ts ports.Timestamp, s safeTimestamps) {
	current, now := max(c.driver.Reached(), s.newest), c.driver.Now()
	if c.settings.logger == nil || s.least == 0 || !lags(s.least, current) {
		return
	}
	due := c.resolved.nextWarning.Load()
	if int64(now) < due || !c.resolved.nextWarning.CompareAndSwap(due, int64(now.Add(lagWarningInterval))) {
		return
	}
	text := "a store is far behind, and does not count for the stale timestamp"
	if lags(ts, current) {
		text = "the stale timestamp stands still"
	}
	c.settings.logger.Warn(text+": a store may be cut off, or an old lock is left, which ResolveLocks removes",
		slog.Uint64("store", uint64(s.slowest)), slog.Duration("behind", current.Time().Sub(s.least.Time())))
}

// TimestampBefore returns the timestamp of some time ago, for a [StaleRead]. Replicas serve that without their leader
// if d is more than 30 seconds, or if [Client.StaleTimestamp] has returned a newer timestamp. It rests on the last
// timestamp that PD has given to the client, and asks PD only if there was none yet. d must not be negative.
func (c *Client) TimestampBefore(ctx context.Context, d time.Duration) (_ ports.Timestamp, err error) {
	const op = "timestamp before"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.ready(ctx, op, anyKeys); err != nil {
		return 0, err
	}
	if d < 0 {
		return 0, misuse(op, "duration", "negative")
	}
	known, now := c.driver.Views().Clock, c.driver.Now()
	if known.TS == 0 {
		if known.TS, err = c.timestamp(ctx, op, c.deadline(ctx)); err != nil {
			return 0, err
		}
		known.At = now
	}
	past := known.TS.Physical() + (now.Sub(known.At) - d).Milliseconds()
	if past <= 0 {
		return 0, misuse(op, "duration", "longer than there are timestamps")
	}
	return min(ports.ComposeTimestamp(past, 0), c.driver.Reached()), nil
}
