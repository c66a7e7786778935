package app

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// supports refuses a write that some store is too old for and would carry out in another way. PD is asked until all
// stores are known to have the features, which they do not lose any more.
func (c *Client) supports(ctx context.Context, op string, f ports.Features) error {
	if c.features == nil || uint32(f)&^c.known.Load() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.settings.timeout)
	defer cancel()
	lacking, err := c.features.Lacking(ctx, f)
	switch {
	case lacking != "":
		e := refused(op, ErrUnsupported, "", lacking)
		e.Cause = ports.CauseUnimplemented
		return e
	case err == nil:
		c.known.Or(uint32(f))
		return nil
	case ctx.Err() == nil:
		return refused(op, ErrClosed, "", "")
	}
	e := refused(op, ErrUnavailable, "", "")
	e.setContextError(ctx)
	e.Text += ": PD does not tell the versions of the stores"
	return e
}

// readyCommit refuses a commit that the client cannot make, or whose assertions some store would skip.
func (t *Txn) readyCommit(ctx context.Context, op string) error {
	c := t.snapshot.client
	if err := c.ready(ctx, op, txnKeys); err != nil || t.checks == nil || t.checks.assertions.Len() == 0 {
		return err
	}
	return c.supports(ctx, op, ports.FeatureAssertions)
}

// versionTime is how long the first commit, and the first lock of a statement, wait for the versions of the stores.
const versionTime = time.Second

// fast reports whether a commit may do with fewer requests than two phases need: if the client is to, and if no store
// is known or feared to be too old. With PD's timestamp service it may not: reads of another keyspace group can raise a
// store's max_ts above this group's timestamps, and the store would choose a commit timestamp that later reads miss.
func (c *Client) fast(ctx context.Context) bool {
	return c.settings.fastCommits && !hasTimestampService(c.oracle) &&
		c.allows(ctx, ports.FeatureFastCommits, &c.slow)
}

// forces reports whether a statement may lock the newest version whatever it is. Without that others may overtake it.
func (c *Client) forces(ctx context.Context) bool {
	return c.allows(ctx, ports.FeatureForcedLocks, &c.unforced)
}

// allows reports whether all stores are known to have a feature that the client can do without. lacking keeps the
// answer that one has not.
func (c *Client) allows(ctx context.Context, f ports.Features, lacking *atomic.Bool) bool {
	if lacking.Load() {
		return false
	}
	if c.features == nil || c.known.Load()&uint32(f) != 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, versionTime)
	defer cancel()
	err := c.supports(ctx, "", f)
	lacking.Store(errors.Is(err, ErrUnsupported))
	return err == nil
}

// features returns what a store must have for a write. alive is what it needs if keys are given a time to live.
func (r *Raw) features(life uint64, alive ports.Features) ports.Features {
	var f ports.Features
	if life != 0 {
		f |= alive
	}
	if r.settings.options.ForCAS {
		f |= ports.FeatureRawAtomic
	}
	return f
}
