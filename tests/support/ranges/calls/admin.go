package calls

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func listRegions(ctx context.Context, t *Target, r app.KeyRange) error {
	regions, err := collect(t.admin().Regions(ctx, r), func(region app.Region) app.KeyRange { return region.Range })
	if err != nil {
		return err
	}
	buckets, err := collect(t.admin().Buckets(ctx, r), func(b app.Bucket) app.KeyRange { return b.Range })
	return then(err, func() error { return errors.Join(t.expectCovered(r, regions), t.expectCovered(r, buckets)) })
}

func forEachRegion(ctx context.Context, t *Target, r app.KeyRange) error {
	var parts []app.KeyRange
	_, err := t.admin().ForEachRegion(ctx, r, func(_ context.Context, part app.KeyRange) error {
		parts = append(parts, part)
		return nil
	}, app.Parallel(1))
	return then(err, func() error { return t.expectDivided(r, parts) })
}

// listLocks locks all keys in a running transaction. ResolveLocks must leave these locks, and Locks must find them.
func listLocks(ctx context.Context, t *Target, r app.KeyRange) (err error) {
	tx, err := t.db.Begin(ctx, app.Pessimistic())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, tx.Rollback(ctx)) }()
	if _, err := tx.Lock(ctx, bytesOf(t.space.Keys)); err != nil {
		return err
	}
	if err := expectDone(t.db.Admin().ResolveLocks(ctx, r, tx.StartTS())); err != nil {
		return err
	}
	keys, err := collect(t.db.Admin().Locks(ctx, r, tx.StartTS()), func(l app.Lock) string { return string(l.Key) })
	return then(err, func() error { return t.expectKeys(r, keys) })
}

// expectDone checks the results of a range job.
func expectDone(report app.RangeReport, err error) error {
	if err == nil && report.Rest != nil {
		return fmt.Errorf("the job has succeeded with %d remaining ranges", len(report.Rest))
	}
	return err
}

func estimateGarbage(ctx context.Context, t *Target, r app.KeyRange) error {
	// The estimate reads past locks, and the secondaries of the last write may still have theirs.
	if _, err := t.db.Admin().ResolveLocks(ctx, app.KeyRange{}, ports.MaxTimestamp); err != nil {
		return err
	}
	garbage, err := t.db.Admin().EstimateGarbage(ctx, r, 0)
	return then(err, func() error { return t.expectCount(r, int(garbage.Keys)) })
}

// errInterrupted ends a flashback early.
var errInterrupted = errors.New("interrupted")

// startFlashback changes all keys, and flashes r back. It returns the job that was saved last. If interrupt is set, it
// ends the job once all regions are closed.
func (t *Target) startFlashback(ctx context.Context, r app.KeyRange, interrupt bool) (job app.FlashbackJob, _ error) {
	before, err := t.db.Timestamp(ctx)
	if err = then(err, func() error { return t.fill(ctx, changed) }); err != nil {
		return job, err
	}
	err = expectDone(t.db.Admin().Flashback(ctx, r, before, func(saved app.FlashbackJob) error {
		if job = saved; interrupt && job.Phase == app.FlashbackFinishing {
			return errInterrupted
		}
		return nil
	}))
	if interrupt && !r.Empty() {
		err = expectError(err, errInterrupted)
	}
	return job, err
}

func flashBack(ctx context.Context, t *Target, r app.KeyRange) error {
	job, err := t.startFlashback(ctx, r, false)
	if err == nil && !r.Empty() {
		err = t.db.Admin().EndFlashback(ctx, job)
	}
	return then(err, func() error { return t.expectData(ctx, r, original, changed) })
}

func resumeFlashback(ctx context.Context, t *Target, r app.KeyRange) error {
	job, err := t.startFlashback(ctx, r, true)
	if err == nil {
		job.Range = r // an empty range has not started a job
		err = expectDone(t.db.Admin().ResumeFlashback(ctx, job))
	}
	return then(err, func() error { return t.expectData(ctx, r, original, changed) })
}

func cancelFlashback(ctx context.Context, t *Target, r app.KeyRange) error {
	job, err := t.startFlashback(ctx, r, true)
	if err == nil && !r.Empty() {
		err = t.db.Admin().CancelFlashback(ctx, r, job.StartTS)
	}
	return then(err, func() error { return t.expectData(ctx, r, changed, changed) })
}
