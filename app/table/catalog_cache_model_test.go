package table_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/tests/support/tablemodel"
)

// fleet runs the processes of two releases, with and without a cached catalog. They are busy only around the operator's
// steps, where a second matters.
type fleet struct {
	world
	// Kind describes the new release, with a cache.
	tablemodel.Kind
	// old is the release without indexes, and next the one with both. Neither uses a cache.
	old, next recs
	// busyUntil is when the processes rest. isStopped keeps them from starting calls, and running counts their calls.
	busyUntil atomic.Pointer[time.Time]
	isStopped atomic.Bool
	running   atomic.Int32
	// inDoubtUntil is the time until which a commit with an unknown outcome can still take effect.
	inDoubtUntil atomic.Pointer[time.Time]
	// isDone is set once the operator has made the last step.
	isDone atomic.Bool
}

// restoringKey exists from before a restore until it has succeeded. It lies outside the restored range.
const restoringKey = "restoring"

// An operator drops, builds, loads and flashes back under all faults, while writers and readers use their caches. The
// table is declared with New or with Define.
func TestCachedCatalogsUnderFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, inWorld(func(w world) {
		f := &fleet{world: w, Kind: tablemodel.Kinds[0], old: bare, next: full}
		if w.Seed()%2 == 1 {
			f.Records, f.Sorted, f.Unique = userIDs, userCities, userEmails
			f.old = define[rec]()
			f.next = define[rec](table.On(userCities, "City"), table.UniqueOn(userEmails, "Email").OmitZero())
		}
		f.Table = f.next.WithCachedCatalog()
		f.run()
	}))
}

func (f *fleet) run() {
	var points [][2]job
	for _, release := range []recs{f.old, f.next} {
		f.NoErr(f.build(release))
		f.do(tablemodel.SaveWithCopy(release, rec{ID: fmt.Sprint(len(points)), City: "c0"}))
		load, flashback := f.restorePoint(allTables)
		points = append(points, [2]job{load, flashback})
	}
	f.Always("exact", func(data map[string][]byte) error {
		if data[restoringKey] != nil {
			return nil
		}
		return exact(data)
	})
	f.busyUntil.Store(new(time.Now()))
	f.inDoubtUntil.Store(new(time.Now()))
	for i, release := range []recs{f.old.WithCachedCatalog(), f.next, f.Table} {
		f.keepBusy(fmt.Sprint("writer", i), func(ctx context.Context, db *app.Client) error {
			return f.write(ctx, db, release)
		})
	}
	f.keepBusy("reader", func(ctx context.Context, db *app.Client) error { return f.Read(ctx, f.World, db) })
	f.Go("operator", func(ctx context.Context) error {
		for range 4 {
			f.busyUntil.Store(new(time.Now().Add(3 * time.Second)))
			time.Sleep(time.Second)
			switch f.Choose(4) {
			case 0, 1:
				_ = f.old.DropUndeclared(ctx, f.db)
			case 2:
				_ = f.next.Build(ctx, f.db, table.BuildOptions{})
			case 3:
				f.restore(ctx, points[f.Choose(len(points))])
			}
			f.busyUntil.Store(new(time.Now().Add(time.Second)))
			time.Sleep(time.Second)
		}
		f.isDone.Store(true)
		return nil
	})
	f.WaitFor(15*time.Second, 30*time.Minute)
	f.FinishBuild(f.World, f.db)
}

// keepBusy starts a client that repeats a call while the fleet is busy.
func (f *fleet) keepBusy(name string, call job) {
	db := f.Client(name)
	f.Go(name, func(ctx context.Context) error {
		for !f.isDone.Load() {
			time.Sleep(time.Duration(1+f.Choose(4)) * 100 * time.Millisecond)
			if f.isStopped.Load() || time.Now().After(*f.busyUntil.Load()) {
				continue
			}
			f.running.Add(1)
			err := call(ctx, db)
			f.running.Add(-1)
			if app.OutcomeOf(err) == app.Unknown {
				f.inDoubtUntil.Store(new(time.Now().Add(time.Minute)))
			}
			if errors.Is(err, table.ErrCorrupt) || errors.Is(err, app.ErrMisuse) {
				return err
			}
		}
		return nil
	})
}

// write is mostly quick, so that the writer has a cached catalog when the operator acts.
func (f *fleet) write(ctx context.Context, db *app.Client, t recs) error {
	if f.Choose(8) == 1 {
		return f.Write(ctx, f.World, db, t)
	}
	r := rec{ID: fmt.Sprint(f.Choose(tablemodel.MaxRecords)), City: fmt.Sprint("c", f.Choose(3))}
	return db.Update(ctx, tablemodel.SaveWithCopy(t, r))
}

// restore stops the fleet, as the manual demands, and starts it again as soon as a load or a flashback has ended.
func (f *fleet) restore(ctx context.Context, point [2]job) {
	for f.isStopped.Store(true); f.running.Load() > 0; {
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(time.Until(*f.inDoubtUntil.Load()))
	persist := func(call func() error) {
		for attempt := 0; call() != nil; attempt++ {
			require.Less(f, attempt, 30)
			time.Sleep(time.Second)
		}
	}
	persist(func() error { return f.try(bypass([]byte(restoringKey), "yes")) })
	restore := point[f.Choose(2)]
	persist(func() error {
		err := restore(ctx, f.db)
		if errors.Is(err, app.ErrTooOld) { // only the dump is left
			restore = point[0]
		}
		return err
	})
	persist(func() error { return f.try(bypass([]byte(restoringKey), "")) })
	f.isStopped.Store(false)
}
