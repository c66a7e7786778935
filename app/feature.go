package app

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// checkFeatures returns ErrUnsupported if a store is too old for the features f, since such a store would execute the
// write with other semantics. A positive result is cached, because stores never lose a feature.
func (c *Client) checkFeatures(ctx context.Context, op string, f ports.Features) error {
	if c.features == nil || uint32(f)&^c.knownFeatures.Load() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.settings.timeout)
	defer cancel()
	lacking, err := c.features.Lacking(ctx, f)
	switch {
	case lacking != "":
		e := newError(op, ErrUnsupported, "", lacking)
		e.Cause = ports.CauseUnimplemented
		return e
	case err == nil:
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

// checkCommitCall checks that the client can commit, and that all stores support assertions if the transaction has any.
func (t *Txn) checkCommitCall(ctx context.Context, op string) error {
	c := t.snapshot.client
	if err := c.checkCall(ctx, op, txnKeys); err != nil || t.checks == nil || t.checks.assertions.Len() == 0 {
		return err
	}
	return c.checkFeatures(ctx, op, ports.FeatureAssertions)
}

// versionTimeout is how long the first commit, or the first lock of a statement, waits for the stores' versions.
const versionTimeout = time.Second

// canFastCommit reports whether a commit may use async commit or one-phase commit: they must be enabled, and all stores
// must be known to support them. They are unsafe with PD's timestamp service: reads of another keyspace group can raise
// a store's max_ts above this group's timestamps, and the store would choose a commit_ts that later reads miss.
func (c *Client) canFastCommit(ctx context.Context) bool {
	return c.settings.fastCommits && !hasTimestampService(c.oracle) &&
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
	if c.features == nil || c.knownFeatures.Load()&uint32(f) != 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	err := c.checkFeatures(ctx, "", f)
	lacking.Store(errors.Is(err, ErrUnsupported))
	return err == nil
}

// features returns the store features that a raw write needs. They include ttlFeature if ttl is not 0.
func (r *Raw) features(ttl uint64, ttlFeature ports.Features) ports.Features {
	var f ports.Features
	if ttl != 0 {
		f |= ttlFeature
	}
	if r.settings.options.ForCAS {
		f |= ports.FeatureRawAtomic
	}
	return f
}
