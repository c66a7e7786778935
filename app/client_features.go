package app

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// patchFeatures are the features that were added in a patch release. A store can lose them, because PD lets a store
// restart with an older patch release of the same minor version. The client therefore relies on PD's report of these
// features only for versionTTL.
const (
	patchFeatures = ports.FeatureSharedLocks
	versionTTL    = time.Second
)

// versionReport records that all stores had the patchFeatures. It is valid until expires, and only while the store
// cache is unchanged: a store that fails or comes back may have another version.
type versionReport struct {
	expires ports.Instant
	stores  sm.StoreView
}

// knowsFeatures reports whether all stores are known to support the features f.
func (c *Client) knowsFeatures(f ports.Features) bool {
	if uint32(f)&^c.knownFeatures.Load() != 0 {
		return false
	}
	if f&patchFeatures == 0 {
		return true
	}
	r := c.versionReport.Load()
	return r != nil && c.driver.Now() < r.expires && r.stores == c.driver.Views().Stores
}

// checkFeatures returns ErrUnsupported if a store is too old for the features f, since such a store would execute the
// write with other semantics, or crash. A positive result is cached; for the patchFeatures, see [versionReport].
func (c *Client) checkFeatures(ctx context.Context, op string, f ports.Features) error {
	if c.knowsFeatures(f) {
		return nil
	}
	report := &versionReport{expires: c.driver.Now().Add(versionTTL), stores: c.driver.Views().Stores}
	ctx, cancel := c.settings.limitToDefault(ctx, c.settings.timeout)
	defer cancel()
	lacking, err := c.placement.Lacking(ctx, f)
	switch {
	case lacking != "":
		e := newError(op, ErrUnsupported, "", lacking)
		e.Cause = ports.CauseUnimplemented
		return e
	case err == nil:
		if f&patchFeatures != 0 {
			c.versionReport.Store(report)
		}
		c.knownFeatures.Or(uint32(f))
		return nil
	case ctx.Err() == nil:
		return newError(op, ErrClosed, "", "")
	}
	e := newError(op, ErrUnavailable, "", "")
	e.setContextError(ctx)
	e.Text += ": PD did not report the stores' versions"
	return e
}

// versionTimeout is how long the first commit, or the first lock of a statement, waits for the stores' versions.
const versionTimeout = time.Second

// canFastCommit reports whether a commit may use async commit or one-phase commit: they must be enabled, and all stores
// must be known to support them. They are unsafe with PD's timestamp service: reads of another keyspace group can raise
// a store's max_ts above this group's timestamps, and the store would choose a commit_ts that later reads miss.
func (c *Client) canFastCommit(ctx context.Context) bool {
	return c.settings.fastCommits && !c.oracle.HasTimestampService() &&
		c.hasFeature(ctx, ports.FeatureFastCommits, &c.noFastCommits)
}

// canForceLock reports whether a statement may lock with WakeUpModeForceLock, which succeeds despite a write conflict.
// Without that mode, other transactions can overtake a waiting statement.
func (c *Client) canForceLock(ctx context.Context) bool {
	return c.hasFeature(ctx, ports.FeatureForcedLocks, &c.noForceLock)
}

// hasFeature reports whether all stores are known to support an optional feature. lacking caches a negative result.
func (c *Client) hasFeature(ctx context.Context, f ports.Features, lacking *atomic.Bool) bool {
	if lacking.Load() {
		return false
	}
	if c.knowsFeatures(f) {
		return true
	}
	ctx, cancel := c.settings.limitToDefault(ctx, versionTimeout)
	defer cancel()
	err := c.checkFeatures(ctx, "", f)
	lacking.Store(errors.Is(err, ErrUnsupported))
	return err == nil
}

// checkTimestampService rejects settings that are unsafe with PD's timestamp service. It fetches one timestamp to find
// the keyspace group. If that request fails, or the host cannot block, the client opens anyway: the driver applies the
// same check to every timestamp.
func checkTimestampService(ctx context.Context, p *Ports, s *clientSettings) error {
	const op = "open"
	switch {
	case !p.Oracle.HasTimestampService():
		return nil
	case s.knobs.FromTiDB:
		return misuse(op, "WithTiDBOrigin",
			"the option relaxes the stores' check of timestamps, which is unsafe with PD's timestamp service; omit it")
	case !s.hasKeyspace || p.Keyspace != nil:
		return nil
	}
	ev, err := awaitEvent(ctx, &s.host, func(sink ports.Sink) {
		p.Oracle.Timestamp(p.Timers.Now().Add(s.knobs.PDTimeout), ports.Tok{Gen: 1}, sink)
	})
	switch {
	case err != nil:
		return pdUnresponsiveError(ctx, op, ports.Cause{})
	case ev.Kind == ports.EventTimestamp && !drive.AdmitTimestamp(&ev):
		return newError(op, ErrRejected, "WithKeyspace", ev.Cause.Text)
	}
	return nil
}
