package app

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// Any FlashbackToVersion request reopens a region, even if another flashback closed it (src/server/service/kv.rs:
// future_flashback_to_version). That other job would then consider the region restored. A job must therefore reopen
// only its own regions, and only the error of a read reveals which flashback has closed a region.

// closedState says whether a region is open, or closed by this job or by another flashback.
type closedState uint8

const (
	closedByNone closedState = iota
	closedByOwn
	closedByOther
)

// probeRegions calls visit for each region that overlaps r, with the overlap and the region's closedState.
func (f *flashback) probeRegions(ctx context.Context, r KeyRange, visit func(KeyRange, closedState)) error {
	for region, err := range f.admin.Regions(ctx, r) {
		if err != nil {
			return err
		}
		part := region.Range
		if bytes.Compare(part.Start, r.Start) < 0 {
			part.Start = r.Start
		}
		if len(r.End) > 0 && part.Contains(r.End) {
			part.End = r.End
		}
		by, err := f.closedBy(ctx, part)
		if err != nil {
			return err
		}
		visit(part, by)
	}
	return nil
}

// closedBy probes a region with a ScanLock at timestamp 1, which matches no lock. Stores accept that request in any
// keyspace, and a closed region rejects it. If the error does not name the flashback, the region counts as this job's.
func (f *flashback) closedBy(ctx context.Context, part KeyRange) (closedState, error) {
	for _, err := range f.admin.Locks(ctx, part, 1) {
		var e *Error
		switch {
		case err == nil:
		case !errors.As(err, &e) || e.Fault != ports.FaultFlashbackInProgress:
			return closedByNone, err
		case strings.HasPrefix(e.Text, flashbackPrefix) && !strings.HasPrefix(e.Text, barrierOf(&f.job)+" "):
			return closedByOther, nil
		default:
			return closedByOwn, nil
		}
	}
	return closedByNone, nil
}

// hasClosedRegion reports whether the job has closed a region that overlaps r.
func (f *flashback) hasClosedRegion(ctx context.Context, r KeyRange) (found bool, err error) {
	err = f.probeRegions(ctx, r, func(_ KeyRange, by closedState) { found = found || by == closedByOwn })
	return found, err
}

// reopen opens the regions in r that the job has closed, without changing their data, and resolves the job's locks.
func (f *flashback) reopen(ctx context.Context, r KeyRange) error {
	type span struct {
		KeyRange
		by closedState
	}
	var list []span
	err := f.probeRegions(ctx, r, func(part KeyRange, by closedState) {
		if last := len(list) - 1; last >= 0 && list[last].by == by {
			list[last].End = part.End
		} else {
			list = append(list, span{part, by})
		}
	})
	for i := 0; i < len(list) && err == nil; i++ {
		switch list[i].by {
		case closedByOwn:
			err = f.openRegions(ctx, list[i].KeyRange)
		case closedByNone: // an earlier call may have opened them and left locks
			err = f.resolveOwnLocks(ctx, list[i].KeyRange)
		case closedByOther:
		}
	}
	return err
}
