package app

import (
	"context"
	"fmt"
	"iter"
	"sync"
)

// droppedErrors counts the errors of scans that the application has probably not received: a loop has continued after
// the error, or an [Iterator] has not returned it yet. Such an application takes a part of a range for all of it, so
// [Client.View] and the commit fail. Safe for concurrent use.
type droppedErrors struct {
	mu    sync.Mutex
	count int
	// first is the error that has last raised count from 0.
	first error
}

func (d *droppedErrors) add(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count == 0 {
		d.first = err
	}
	d.count++
}

// remove undoes a call of add.
func (d *droppedErrors) remove() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.count--
}

// droppedErrors returns the count that s shares with the snapshots derived from it. The first call creates it.
func (s *Snapshot) droppedErrors() *droppedErrors {
	if s.dropped.Load() == nil {
		s.dropped.CompareAndSwap(nil, new(droppedErrors))
	}
	return s.dropped.Load()
}

// checkScans fails if the error of a scan was dropped. The result wraps that error, which decides about a retry.
func (s *Snapshot) checkScans(op string) error {
	d := s.dropped.Load()
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.count == 0 {
		return nil
	}
	return fmt.Errorf("tikvx: %s: the error of a scan was ignored; leave the loop at an error, "+
		"or call Iterator.Err: %w", op, d.first)
}

// noteDropped returns seq, but tells s if a loop continues after an error. The error must be the last item of seq.
func noteDropped[T any](s *Snapshot, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		seq(func(item T, err error) bool {
			continues := yield(item, err)
			if continues && err != nil {
				s.droppedErrors().add(err)
			}
			return continues
		})
	}
}

// observeScan is observeSeq for a sequence that reads s, or the transaction of s.
func observeScan[T any](
	s *Snapshot, ctx context.Context, op string, run func(context.Context, func(T, error) bool),
) iter.Seq2[T, error] {
	return noteDropped(s, observeSeq(s.client, ctx, op, s.options.cost, run))
}

// NoteDropped reports that a loop over a sequence that reads r has continued after err. The commit or the [Client.View]
// behind r then fails. No request is sent.
func (access) NoteDropped(ctx context.Context, r Reader, err error) {
	if ctx == nil {
		ctx = context.Background()
	}
	switch t, s, _ := sourceOf(context.WithoutCancel(ctx), r); { // the end of ctx may have caused err
	case t != nil:
		t.snapshot.droppedErrors().add(err)
	case s != nil:
		s.droppedErrors().add(err)
	}
}
