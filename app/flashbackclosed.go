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
	// closedByNone: the region is open, or its store does not name the flashback.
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

func (f *flashback) closedBy(ctx context.Context, part KeyRange) (closure, error) {
	present, err := f.admin.client.Snapshot(ctx, ReadCommitted(), NotFillCache())
	if err != nil {
		return closedByNone, err
	}
	for _, err := range present.Scan(ctx, Range(part.Start, part.End), KeysOnly(), Limit(1)) {
		var e *Error
		switch {
		case !errors.As(err, &e) || e.Code != ErrRejected:
			return closedByNone, err
		case e.Fault != ports.FaultFlashbackInProgress:
		case strings.HasPrefix(e.Text, barrierOf(&f.job)+" "):
			return closedByOwn, nil
		case strings.HasPrefix(e.Text, flashbackPrefix):
			return closedByOther, nil
		}
	}
	return closedByNone, nil
}

// closes reports whether the job has closed a region of a range.
func (f *flashback) closes(ctx context.Context, r KeyRange) (found bool, err error) {
	err = f.closures(ctx, r, func(_ KeyRange, by closure) { found = found || by == closedByOwn })
	return found, err
}

// reopen opens the regions of a range with their present data, except those that another flashback has closed.
func (f *flashback) reopen(ctx context.Context, r KeyRange) error {
	var parts []KeyRange
	last := closedByOther
	err := f.closures(ctx, r, func(part KeyRange, by closure) {
		switch {
		case by == closedByOther:
		case last == closedByOther:
			parts = append(parts, part)
		default:
			parts[len(parts)-1].End = part.End
		}
		last = by
	})
	for i := 0; i < len(parts) && err == nil; i++ {
		err = f.open(ctx, parts[i])
	}
	return err
}
