package app

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/tikvx/tikvx/internal/barriers"
	"github.com/tikvx/tikvx/ports"
)

// Backups and feeds follow TiKV's change feed, which does not report that versions were removed. This file keeps
// Admin.DeleteRange and Admin.DestroyRange from removing the versions that they depend on.

// IgnoringBackups returns an Admin whose [Admin.DeleteRange] and [Admin.DestroyRange] do not look for backups and
// feeds. Use it if the cluster's backups cover other ranges or keyspaces, which their GC barriers do not show.
//
// A backup that does cover the range restores the removed keys until its next full snapshot, and then reports a
// mismatch. A feed of the range never applies their removal.
func (a *Admin) IgnoringBackups() *Admin {
	view := *a
	view.ignoresBackups = true
	return &view
}

// checkFollowers fails with ErrBlocked if a backup or a feed would miss the removal of the versions in r.
func (a *Admin) checkFollowers(ctx context.Context, op string, r KeyRange) error {
	if a.ignoresBackups || r.Empty() {
		return nil
	}
	state, err := a.gcState(ctx, op)
	if errors.Is(err, ErrUnsupported) { // backups and feeds cannot run on such a PD
		return nil
	}
	if err != nil {
		return err
	}
	oldest := max(state.TxnSafePoint, state.SafePoint)
	for _, b := range state.Barriers {
		isBlocked, err := a.blocksRemoval(ctx, b, r, oldest)
		if e := (*Error)(nil); errors.As(err, &e) {
			e.Op = op
			e.Text = cmp.Or(e.Text, e.Detail, "failed") + " (while checking for backups and feeds; nothing was deleted)"
		}
		if err != nil {
			return err
		}
		if isBlocked {
			return followerError(op, b)
		}
	}
	return nil
}

// followerError returns the error for a removal that the barrier's backup or feed blocks. It does not name a feed's
// barrier, whose name contains a key.
func followerError(op string, b Barrier) error {
	harm := "a feed of the range would miss the removal of its keys"
	if barriers.IsOfBackup(b.Name) {
		harm = "a restore of the backup with the GC barrier " + b.Name + " could bring the keys back"
	}
	return newError(op, ErrBlocked, "", harm+"; delete them with db.DeleteRange, and retry when it has recorded that; "+
		"to remove them anyway, use IgnoringBackups")
}

// blocksRemoval reports whether a barrier belongs to a backup or a feed that depends on versions in r. oldest is the
// oldest readable timestamp. An expired barrier has been given up, and does not count.
func (a *Admin) blocksRemoval(ctx context.Context, b Barrier, r KeyRange, oldest ports.Timestamp) (bool, error) {
	c := a.client
	feedKey := barriers.FeedKey(c.Keyspace(), b.Name)
	switch {
	case b.TTL <= 0:
		return false, nil
	case barriers.IsOfBackup(b.Name):
		return c.hasKeysSince(ctx, r, max(b.TS, oldest))
	case feedKey == nil:
		return false, nil
	}
	record, err := c.Get(ctx, feedKey)
	if errors.Is(err, ErrNotFound) { // the feed is retired
		return false, nil
	}
	followed, position, isFeed := barriers.FeedPosition(record)
	if err != nil || !isFeed || !followed.Overlaps(r) {
		return false, err
	}
	if bytes.Compare(followed.Start, r.Start) > 0 {
		r.Start = followed.Start
	}
	if endsBefore(followed.End, r.End) {
		r.End = followed.End
	}
	return c.hasKeysSince(ctx, r, max(position, oldest))
}

// hasKeysSince reports whether r has keys at the timestamp since, or has been written after it. A checked read finds
// every later version, also that of a key which has been put and deleted again.
func (c *Client) hasKeysSince(ctx context.Context, r KeyRange, since ports.Timestamp) (bool, error) {
	for _, err := range c.SnapshotAt(since, ReadCommittedChecked()).Scan(ctx, rangeOption(r), KeysOnly(), Limit(1)) {
		if err != nil && !errors.Is(err, ErrConflict) {
			return false, err
		}
		return true, nil
	}
	return false, nil
}
