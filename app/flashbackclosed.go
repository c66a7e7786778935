package app

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/tikvx/tikvx/ports"
)

// TiKV opens a region for any request to finish a flashback, whichever flashback has closed it (src/server/service/
// kv.rs: future_flashback_to_version). The job of the other one would then take the region for finished. Only the error
// of a read says which flashback it is.

// closure says which flashback has closed a region.
type closure uint8

const (
	closedByNone closure = iota
	closedByOwn
	closedByOther
)

// closures reads each region of a range, and calls visit with its part of the range.
func (f *flashback) closures(ctx context.Context, r KeyRange, visit func(KeyRange, closure)) error {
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

// closedBy scans a range for locks at a timestamp at which there are none. Stores take that in any keyspace, and a
// closed region refuses it. One whose store does not name the flashback counts as the job's.
func (f *flashback) closedBy(ctx context.Context, part KeyRange) (closure, error) {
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

// closes reports whether the job has closed a region of a range.
func (f *flashback) closes(ctx context.Context, r KeyRange) (found bool, err error) {
	err = f.closures(ctx, r, func(_ KeyRange, by closure) { found = found || by == closedByOwn })
	return found, err
}

// reopen opens the regions of a range that the job has closed, with their present data, and removes its locks.
func (f *flashback) reopen(ctx context.Context, r KeyRange) error {
	type stretch struct {
		KeyRange
		by closure
	}
	var list []stretch
	err := f.closures(ctx, r, func(part KeyRange, by closure) {
		if last := len(list) - 1; last >= 0 && list[last].by == by {
			list[last].End = part.End
		} else {
			list = append(list, stretch{part, by})
		}
	})
	for i := 0; i < len(list) && err == nil; i++ {
		switch list[i].by {
		case closedByOwn:
			err = f.open(ctx, list[i].KeyRange)
		case closedByNone: // an earlier call may have ended after it had opened them
			err = f.settle(ctx, list[i].KeyRange)
		case closedByOther:
		}
	}
	return err
}
