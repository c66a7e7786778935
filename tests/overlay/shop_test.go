//go:build overlay

// Package overlay tests what cmd/simtest promises. Its tests pass only under that command: see "make overlay".
package overlay

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// shop counts orders. With bug set, a run fails after three unknown outcomes, so that failed runs are compared too.
type shop struct {
	w                  *simtest.World
	db                 *app.Client
	bug                bool
	committed, unknown atomic.Int64
}

func (s *shop) hasFailed() bool { return s.bug && s.unknown.Load() >= 3 }

func item(i int) string { return fmt.Sprint(i % 3) }

// add orders an item.
func (s *shop) add(ctx context.Context, item string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	key := []byte("n/" + item)
	err := s.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		v, err := tx.Get(ctx, key)
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		n, _ := strconv.Atoi(string(v))
		return tx.Put(key, []byte(strconv.Itoa(n+1)))
	})
	if err == nil {
		s.committed.Add(1)
	} else if app.OutcomeOf(err) == app.Unknown {
		s.unknown.Add(1)
	}
	return err
}

func (s *shop) task(f func(ctx context.Context)) {
	s.w.Go("user", func(ctx context.Context) error {
		f(ctx)
		return nil
	})
}

// users starts three tasks that each call f four times.
func (s *shop) users(f func(ctx context.Context, user, round int)) {
	for user := range 3 {
		s.task(func(ctx context.Context) {
			for round := range 4 {
				f(ctx, user, round)
			}
		})
	}
}

// shopTest returns a test that compares the stored counts with the outcomes of run's orders.
func shopTest(run func(*shop), bug bool) simtest.Test {
	return func(w *simtest.World, db *app.Client) {
		s := &shop{w: w, db: db, bug: bug}
		run(s)
		w.Wait()
		snap, err := db.Snapshot(w.Context())
		w.NoErr(err)
		extra := -s.committed.Load()
		for kv, err := range snap.Scan(w.Context(), app.Prefix([]byte("n/"))) {
			w.NoErr(err)
			n, _ := strconv.Atoi(string(kv.Value))
			extra += int64(n)
		}
		if extra < 0 || extra > s.unknown.Load() || s.hasFailed() {
			w.Errorf("%d orders more than were committed, and %d unknown", extra, s.unknown.Load())
		}
	}
}
