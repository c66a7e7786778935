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

// StaleTimestamp returns the newest timestamp at which all replicas can currently serve a [StaleRead]: the minimum of
// the stores' safe timestamps. It considers the stores in the zone of [WithZone] if that zone serves stale reads, and
// otherwise the whole cluster. It ignores a store that does not respond within half a second, lags more than a minute
// behind another store, or is behind the GC safe point. Other replicas serve the reads in place of that store.
//
// With TiKV's defaults the timestamp is about 30 seconds old. It stops advancing if all stores are held back, by an
// outage of PD or by a transaction's lock. The lock of a crashed client stays until a call meets it, or until
// [Admin.ResolveLocks] or garbage collection resolves it. If a store lags by more than a minute, the client logs a
// warning, at most every ten minutes.
//
// The call requests the store list from PD and then queries each store. If PD does not respond, it queries the stores
// that the client already knows. Applications that read often should call it about once a second, and use the result
// for all reads in between.
func (c *Client) StaleTimestamp(ctx context.Context) (_ ports.Timestamp, err error) {
	const op = "stale timestamp"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return 0, err
	}
	stores, fromPD, err := c.storesForSafeTS(ctx, op)
	if err != nil {
		return 0, err
	}
	var zone, all safeTimestamps
	if inZone := c.storesInZone(stores); len(inZone) > 0 {
		zone, _ = c.fetchSafeTS(ctx, op, inZone)
	}
	ts := zone.usable
	if ts == 0 || lags(ts, c.driver.Reached()) {
		all, err = c.fetchSafeTS(ctx, op, stores)
		if ts == 0 || lags(ts, all.usable) {
			ts = all.usable
		}
	}
	c.warnOfLag(ts, cmp.Or(all, zone))
	switch {
	case ts != 0 && fromPD:
		// Use the minimum of all stores: an ignored store may lead a region in which a commit at ts is still possible.
		storeMax(&c.resolved.zone, zone.oldest)
		storeMax(&c.resolved.cluster, all.oldest)
		return ts, nil
	case ts != 0:
		// PD is unresponsive, and a read above the client's newest timestamp would have to validate it with PD.
		return min(ts, cmp.Or(c.driver.Reached(), ts)), nil
	case all.oldest != 0:
		return 0, refused(op, ErrUnavailable, "", "all stores that answer are behind the GC safe point")
	case err == nil:
		err = refused(op, ErrUnavailable, "", "no replica serves stale reads yet")
	}
	return 0, err
}

const (
	// safeTSTimeout limits a store's response to StoreSafeTS, and PD's response with the store list if the client already
	// knows stores. Both respond from memory, so it is little more than a long-distance round trip.
	safeTSTimeout = 500 * time.Millisecond
	// maxSafeTSLag is the maximum tolerated lag of a safe timestamp: three times TiKV's default
	// resolved-ts.advance-ts-interval.
	maxSafeTSLag = time.Minute
	// lagWarningInterval is the minimum time between two warnings about a lagging store.
	lagWarningInterval = 10 * time.Minute
)

// lags reports whether ts is more than maxSafeTSLag behind other.
func lags(ts, other ports.Timestamp) bool {
	return other.Physical()-ts.Physical() > maxSafeTSLag.Milliseconds()
}

// storesForSafeTS returns the TiKV stores to query for safe timestamps. If PD does not respond, it returns the stores
// that the client already knows, and fromPD is false.
func (c *Client) storesForSafeTS(ctx context.Context, op string) (stores []ports.Store, fromPD bool, err error) {
	a, known := c.Admin(), c.knownStores()
	if len(known) > 0 {
		now := c.driver.Now()
		a.until = now.Add(min(safeTSTimeout, c.deadline(ctx).Sub(now)/2))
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

// knownStores returns the TiKV stores in the store cache, without tombstone and columnar stores. It adds the stores
// from PD's last list that are not cached.
func (c *Client) knownStores() []ports.Store {
	var known []ports.Store
	cache := c.driver.Views().Stores
	if list, ok := cache.(interface{ All() []*sm.Store }); ok {
		for _, s := range list.All() {
			if s.State != ports.StoreTombstone && !slices.ContainsFunc(s.Labels, route.Columnar) {
				known = append(known, s.Store)
			}
		}
	}
	if last := c.resolved.stores.Load(); last != nil {
		for _, s := range *last {
			if cache.Store(s.ID) == nil {
				known = append(known, s)
			}
		}
	}
	return known
}

// storesInZone filters stores by the client's zone.
func (c *Client) storesInZone(stores []ports.Store) []ports.Store {
	var inZone []ports.Store
	for _, s := range stores {
		if c.settings.zone != "" && slices.Contains(s.Labels, zoneLabel(c.settings.zone)) {
			inZone = append(inZone, s)
		}
	}
	return inZone
}

// safeTimestamps summarizes the safe timestamps of a set of stores. A store serves stale reads up to its safe
// timestamp. A field is 0 if no store has reported a value for it.
type safeTimestamps struct {
	// usable is the minimum over the stores that neither lag nor are behind the GC safe point. oldest and newest are the
	// minimum and maximum over all stores, and slowest is the store that reported oldest.
	usable, oldest, newest ports.Timestamp
	slowest                ports.StoreID
}

// fetchSafeTS requests the safe timestamps of stores. If a store does not respond, the error gives the cause.
func (c *Client) fetchSafeTS(ctx context.Context, op string, stores []ports.Store) (s safeTimestamps, err error) {
	var reported []ports.Timestamp
	spec := admin.StoresSpec{Verb: ports.VerbStoreSafeTS}
	err = c.Admin().on(ctx, op, stores, spec, safeTSTimeout, func(m *admin.Stores) {
		reported, s.oldest = m.SafeTSByStore(), m.SafeTS()
	})
	if s.oldest == 0 {
		return s, err
	}
	s.newest, s.slowest = slices.Max(reported), stores[slices.Index(reported, s.oldest)].ID
	for _, ts := range reported {
		if ts != 0 && ts >= c.driver.SafePoint() && !lags(ts, s.newest) {
			s.usable = min(ts, cmp.Or(s.usable, ts))
		}
	}
	return s, err
}

// warnOfLag logs a warning if a store is far behind. ts is the result of [Client.StaleTimestamp].
func (c *Client) warnOfLag(ts ports.Timestamp, s safeTimestamps) {
	current, now := max(c.driver.Reached(), s.newest), c.driver.Now()
	if c.settings.logger == nil || s.oldest == 0 || !lags(s.oldest, current) {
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
		slog.Uint64("store", uint64(s.slowest)), slog.Duration("behind", current.Time().Sub(s.oldest.Time())))
}

// TimestampBefore returns a timestamp that is d in the past, for a [StaleRead]. Replicas serve reads at it without
// contacting their leader if d exceeds 30 seconds, or if [Client.StaleTimestamp] has returned a newer timestamp. The
// result is computed from the last timestamp that the client received from PD; the call contacts PD only if there is
// none yet. d must not be negative.
func (c *Client) TimestampBefore(ctx context.Context, d time.Duration) (_ ports.Timestamp, err error) {
	const op = "timestamp before"
	defer c.observe(&ctx, &err, op, 0, nil).end(&err)
	if err := c.ready(ctx, op, anyKeys); err != nil {
		return 0, err
	}
	if d < 0 {
		return 0, misuse(op, "duration", "negative")
	}
	clock, now := c.driver.Views().Clock, c.driver.Now()
	if clock.TS == 0 {
		if clock.TS, err = c.timestamp(ctx, op, c.deadline(ctx)); err != nil {
			return 0, err
		}
		clock.At = now
	}
	past := clock.TS.Physical() + (now.Sub(clock.At) - d).Milliseconds()
	if past <= 0 {
		return 0, misuse(op, "duration", "longer than there are timestamps")
	}
	return min(ports.ComposeTimestamp(past, 0), c.driver.Reached()), nil
}
