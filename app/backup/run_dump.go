package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// maxBaseBackoff limits the interval between the attempts of a base that keeps failing.
	maxBaseBackoff = time.Hour
	// rereadTimeout is the time after which a file that cannot be read counts as damaged.
	rereadTimeout = 10 * time.Minute
)

// task is a base that is taken while the backup follows the source.
type task struct {
	cancel func()
	// at and err are valid once done is closed.
	done chan struct{}
	at   ports.Timestamp
	err  error
}

// startBaseIfDue starts a base if one is due, and none is being taken. A base is due at once if the
// position cannot be restored, or if the copy has moved to a new subfolder.
func (r *runner) startBaseIfDue(ctx context.Context) {
	if r.background != nil {
		select {
		case <-r.background.done:
			r.stopBackground()
		default:
			return
		}
	}
	isDue := r.lastBase == 0 || r.position >= shift(r.lastBase, r.opts.DumpEvery) || r.isBaseAwaited()
	if !isDue || r.position < r.retryBase {
		return
	}
	t, due := &task{done: make(chan struct{})}, r.position
	ctx, t.cancel = context.WithCancel(ctx)
	r.background = t
	go func() {
		defer close(t.done)
		r.prune(ctx, due)
		t.at, t.err = r.takeCheckedBase(ctx)
		if t.err != nil && ctx.Err() == nil {
			r.log.Warn("a full snapshot failed and will be retried", "error", t.err)
		}
	}()
}

// stopBackground ends the task of a base, if there is one, and schedules the next base.
func (r *runner) stopBackground() {
	t := r.background
	if t == nil {
		return
	}
	t.cancel()
	<-t.done
	r.background = nil
	if t.err == nil {
		r.scheduleAfter(t.at)
		r.repairBackoff = 0
		return
	}
	r.baseBackoff = min(max(2*r.baseBackoff, r.opts.Every), r.opts.DumpEvery, maxBaseBackoff)
	r.retryBase = shift(r.position, r.baseBackoff)
}

func (r *runner) scheduleAfter(base ports.Timestamp) {
	r.lastBase, r.retryBase, r.baseBackoff = base, 0, 0
}

// hold keeps GC from passing ts until release is called, but no longer than MaxLag, since a write can hang.
func (r *runner) hold(ctx context.Context, ts ports.Timestamp) (release func(), _ error) {
	h, err := r.db.SnapshotAt(ts).Hold(ctx)
	if err != nil {
		return nil, err
	}
	free := func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout/2)
		defer cancel()
		_ = h.Release(ctx) // the client keeps trying
	}
	timer := time.AfterFunc(r.opts.MaxLag, free)
	return func() {
		if timer.Stop() {
			free()
		}
	}, nil
}

// takeCheckedBase publishes a base at the position, and returns its timestamp. It holds GC back only during the dump.
// The base stays a partial file until it has been compared with the earlier files, so a crash leaves no base whose
// mismatch is unknown.
func (r *runner) takeCheckedBase(ctx context.Context) (ports.Timestamp, error) {
	at, unpin := r.barrier.pin()
	release, err := r.hold(ctx, at)
	unpin()
	if err != nil {
		return 0, err
	}
	base, err := r.stageBase(ctx, at, r.newDumpMeter(false))
	release()
	if err != nil {
		return 0, err
	}
	defer discard(r.disk, baseAt(at).name())
	// Check that the source was not replaced. Another source's base would differ from the files, and its marker would
	// make the correct changes since the previous base fail with ErrMismatch.
	if err := r.retry(ctx, func() error { return r.barrier.check(ctx) }); err != nil {
		return 0, err
	}
	if err := r.compareBase(ctx, &base); err != nil {
		return 0, err
	}
	return at, r.commitBase(ctx, base)
}

// compareBase compares a staged base with the earlier files. If they differ, it publishes a mismatch marker. It also
// records the mismatch in the base's first line, since a copy of the folder can lack the marker. If the comparison
// keeps failing, the first line gets uncheckedMember, which asks readers to make the comparison later.
func (r *runner) compareBase(ctx context.Context, base *stagedBase) error {
	expected, err := r.checksumAt(ctx, base.at, r.newCheckMeter(false))
	switch {
	case errors.Is(err, ErrDamaged) || errors.Is(err, ErrGap):
		r.log.Warn("the new full snapshot cannot be checked, since an earlier file is damaged or missing", "error", err)
		return base.addMember(r.disk, uncheckedMember)
	case err != nil && ctx.Err() == nil && !r.isFinal(err): // such as a full TempDir, which another dump would not cure
		r.log.Warn("a base cannot be compared with the files before it", "error", err)
		return base.addMember(r.disk, uncheckedMember)
	case err != nil || expected == base.checksum:
		return err
	}
	if _, err := publish(r.disk, markerAt(base.at).name(), func(io.Writer) error { return nil }); err != nil {
		return err
	}
	r.log.Warn("the new full snapshot does not match the recorded changes: the change feed has omitted some",
		"at", describe(base.at))
	if _, err := r.survey(ctx, markerAt(base.at), func(p *Progress) { p.Mismatches++ }); err != nil {
		return err
	}
	return base.addMember(r.disk, mismatchMember)
}

// verifySource compares the source with the folder at the position, after the barrier has vanished. If they are equal,
// the source's later changes apply to the folder's data, and the backup goes on without a gap.
func (r *runner) verifySource(ctx context.Context) error {
	release := func() {}
	defer func() { release() }()
	err := r.retry(ctx, func() error {
		if now, err := r.db.Timestamp(ctx); err != nil {
			return err
		} else if now < r.position {
			return errReplaced
		}
		free, err := r.hold(ctx, r.position)
		if err == nil {
			release = free
		}
		return err
	})
	if err != nil {
		return err
	}
	files, source := r.newCheckMeter(true), r.newDumpMeter(true)
	return r.retry(ctx, func() error {
		expected, err := r.checksumAt(ctx, r.position, files)
		if errors.Is(err, ErrDamaged) || errors.Is(err, ErrGap) {
			return fmt.Errorf("%w: %w", errUnproven, err)
		} else if err != nil {
			return err
		}
		if report, err := r.dump(ctx, io.Discard, r.position, source); err != nil {
			return err
		} else if report.Checksum != expected {
			return errReplaced
		}
		return r.claimBarrier(ctx, r.position)
	})
}

// startAnew publishes a base at the present that follows no segment: the first one, or the one after a gap.
func (r *runner) startAnew(ctx context.Context) error {
	meter := r.newDumpMeter(true)
	for backoff := minBackoff; ; {
		err := r.takeStartingBase(ctx, meter)
		if err == nil || ctx.Err() != nil || r.isFinal(err) {
			return err
		}
		r.backOff(ctx, &backoff, err)
	}
}

// present returns PD's timestamp, unless that is too early for a base after a gap.
func (r *runner) present(ctx context.Context) (ports.Timestamp, error) {
	now, err := r.db.Timestamp(ctx)
	if err == nil && now <= r.position+1 {
		err = fmt.Errorf("PD's clock, at %s, is behind the newest data in the backup, at %s; check the clocks of PD's "+
			"hosts, or use a new folder if the cluster was rebuilt", describe(now), describe(r.position))
	}
	return now, err
}

func (r *runner) takeStartingBase(ctx context.Context, meter *stepMeter) error {
	due, err := r.present(ctx)
	if err != nil {
		return err
	}
	r.prune(ctx, due)
	now, err := r.present(ctx)
	if err != nil {
		return err
	}
	release, err := r.hold(ctx, now)
	if err != nil {
		return err
	}
	defer release()
	// If the process crashes before the base is published, the next run finds the barrier beyond the position. It does
	// not accept that barrier as its own, and verifies the source again.
	if err := r.claimBarrier(ctx, now); err != nil {
		return err
	}
	base, err := r.stageBase(ctx, now, meter)
	if err != nil {
		return err
	}
	defer discard(r.disk, baseAt(now).name())
	switch err := r.barrier.check(ctx); {
	case errors.Is(err, errUnproven):
		return fmt.Errorf("the full snapshot was discarded: %w; if it took longer than the maximum lag, raise that limit, "+
			"and otherwise check whether the cluster was replaced", err)
	case err != nil:
		return fmt.Errorf("cannot check the GC barrier after the full snapshot: %w", err)
	}
	if err := r.commitBase(ctx, base); err != nil {
		return err
	}
	r.position = now
	r.scheduleAfter(now)
	return nil
}

// commitBase publishes the note of a staged base, and then the base.
func (r *runner) commitBase(ctx context.Context, base stagedBase) error {
	n := note{
		settings: r.settings, at: base.at, count: base.keys, written: r.clock(),
		mismatch: base.member == mismatchMember, unchecked: base.member == uncheckedMember,
	}
	if err := r.publishJSON(noteAt(n.at).name(), n.members()); err != nil {
		return err
	}
	if err := commit(r.disk, baseAt(base.at).name()); err != nil {
		_ = r.disk.remove(noteAt(n.at).name()) // otherwise retention removes it
		return err
	}
	unlock := r.inventory.lock()
	r.inventory.lastPublished = base
	unlock()
	r.log.Info("a base is published", "at", describe(base.at), "keys", base.keys, "bytes", base.size)
	return r.retry(ctx, func() error {
		_, err := r.survey(ctx, baseAt(base.at), func(p *Progress) {
			p.Dumps++
			p.Bytes += base.size
		})
		return err
	})
}

// checksumAt returns the checksum of the folder's pairs at a timestamp at which a file ends. It retries errors of the
// file system for rereadTimeout after the first one, because an error leaves a base unchecked or causes a gap.
func (r *runner) checksumAt(ctx context.Context, at ports.Timestamp, meter *stepMeter) (sum string, _ error) {
	var deadline time.Time
	for backoff := minBackoff; ; {
		f, err := r.openOwn()
		if err == nil {
			f.dir = &meteredFS{FS: f.dir, meter: meter}
			sum, err = f.checksumAt(ctx, at, r.opts.TempDir)
			if err == nil || errors.Is(err, ErrGap) || errors.Is(err, ErrDamaged) && f.readErr == nil {
				r.recordDamage(slices.DeleteFunc(f.found, func(e *FileError) bool { return e.isReadError })...)
				return sum, err
			}
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(rereadTimeout)
		}
		isOverdue := time.Now().After(deadline)
		if isOverdue && f != nil {
			r.recordDamage(f.found...)
		}
		if ctx.Err() != nil || r.isFinal(err) || isOverdue {
			return "", err
		}
		r.backOff(ctx, &backoff, fmt.Errorf("comparing the files with the source: %w", err))
	}
}
