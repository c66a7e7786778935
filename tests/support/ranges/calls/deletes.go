package calls

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

// expectDeleted returns err, or else checks that exactly the keys of r are gone.
func (t *Target) expectDeleted(ctx context.Context, r app.KeyRange, err error) error {
	return then(err, func() error { return t.expectData(ctx, r, "", original) })
}

// deletable returns r in the form that deletions accept.
func deletable(r app.KeyRange) app.KeyRange {
	if len(r.Start) == 0 && len(r.End) == 0 {
		return app.AllKeys()
	}
	return r
}

func deleteInTxn(ctx context.Context, t *Target, r app.KeyRange) error {
	err := t.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error { return tx.DeleteRange(ctx, deletable(r)) })
	return t.expectDeleted(ctx, r, err)
}

func deleteInBatches(ctx context.Context, t *Target, r app.KeyRange) error {
	return t.expectDeleted(ctx, r, expectDone(t.db.DeleteRange(ctx, deletable(r))))
}

// maxRawBound is the length up to which TiKV accepts the bounds of a raw deletion, also in a keyspace
// (src/storage/mod.rs: raw_delete_range).
const maxRawBound = 8<<10 - key.PrefixLen

func deleteRaw(ctx context.Context, t *Target, r app.KeyRange) error {
	err := t.resendingRaw().DeleteRange(ctx, deletable(r).Start, r.End)
	if max(len(r.Start), len(r.End)) > maxRawBound && errors.Is(err, app.ErrTooLarge) {
		return nil
	}
	return t.expectDeleted(ctx, r, err)
}

// insist repeats a removal that the barrier of an earlier call's backup has blocked. Any other ErrBlocked is wrong:
// the calls retire their feeds, and their dumps have ended.
func (t *Target) insist(remove func(*app.Admin) error) error {
	err := remove(t.db.Admin())
	if t.hasBackup && errors.Is(err, app.ErrBlocked) {
		return remove(t.db.Admin().IgnoringBackups())
	}
	return err
}

func deleteVersions(ctx context.Context, t *Target, r app.KeyRange) error {
	err := t.insist(func(a *app.Admin) error { return expectDone(a.DeleteRange(ctx, deletable(r))) })
	return t.expectDeleted(ctx, r, err)
}

// destroy declares the range unused since the target's only GC round, which takes minutes.
func destroy(ctx context.Context, t *Target, r app.KeyRange) error {
	if err := t.CollectGarbage(ctx); err != nil {
		return err
	}
	err := t.insist(func(a *app.Admin) error { return a.DestroyRange(ctx, deletable(r), app.UnusedSince(t.collected)) })
	return t.expectDeleted(ctx, r, err)
}

// findArchivedKeyspace expects none, because the target has not archived any.
func findArchivedKeyspace(ctx context.Context, t *Target, r app.KeyRange) error {
	name, err := app.AccessOf(t.db.SnapshotAt(0)).ArchivedKeyspace(ctx, r)
	if name != "" {
		return fmt.Errorf("the range lies in the archived keyspace %q", name)
	}
	return err
}

func clearLocks(ctx context.Context, t *Target, r app.KeyRange) error {
	return app.AccessOf(t.db.SnapshotAt(0)).ClearLocks(ctx, "clear locks", r)
}

// CollectGarbage runs the GC round that DestroyRange needs, unless it has run. Call it before the calls that back up
// data, whose barriers stay.
func (t *Target) CollectGarbage(ctx context.Context) error {
	if t.collected != 0 {
		return nil
	}
	now, err := t.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	report, err := t.db.Admin().GC(ctx, 0, app.UpTo(now))
	if err != nil {
		return fmt.Errorf("collecting garbage: %w", err)
	}
	t.collected = report.SafePoint
	return nil
}
