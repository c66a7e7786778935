package changerate

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

// disk returns the time of a write to a temporary file, whose size is not divided by the scale.
type disk func(size int64) time.Duration

// pausingDisk takes 4 s for one write in each minute.
func pausingDisk() disk {
	var last time.Time
	return func(int64) time.Duration {
		if time.Since(last) < time.Minute {
			return 0
		}
		last = time.Now()
		return 4 * time.Second
	}
}

func diskOf9MB(size int64) time.Duration { return time.Duration(size) * time.Second / 9e6 }

// growingFile follows the open file of a directory. A temporary file has no name there.
type growingFile struct {
	dir, descriptor string
	size            int64
}

func (f *growingFile) isAt(descriptor string) bool {
	target, _ := os.Readlink(descriptor) // it may be closed
	return strings.HasPrefix(target, f.dir)
}

// growth returns the number of bytes that were written since the last call.
func (f *growingFile) growth() int64 {
	if !f.isAt(f.descriptor) {
		f.descriptor, f.size = "", 0
		all, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
		for _, descriptor := range all {
			if f.isAt(descriptor) {
				f.descriptor = descriptor
			}
		}
	}
	before := f.size
	if info, err := os.Stat(f.descriptor); err == nil {
		f.size = info.Size()
	}
	return max(f.size-before, 0)
}

// outcome describes how a watch has caught up.
type outcome struct {
	took            time.Duration
	rowsPerChange   float64
	sorts, warnings int
}

// watchOn returns how a watch with the default buffer catches up with a backlog. Without a disk it does not sort.
func (m model) watchOn(t *testing.T, backlog time.Duration, d disk) (o outcome) {
	synctest.Test(t, func(t *testing.T) {
		c, file := m.open(t), growingFile{dir: t.TempDir()}
		after, changes := c.now(), int64(0)
		time.Sleep(backlog)
		var log strings.Builder
		opts := []app.WatchOption{app.WatchBuffer(app.DefaultWatchBuffer / scale)}
		if d != nil {
			opts = append(opts, app.Access{}.SortOnDisk(file.dir, 30*time.Second, slog.New(slog.NewTextHandler(&log, nil))))
			delay := func(at place) {
				if at != inWatch {
					return
				}
				if size := file.growth(); size > 0 {
					time.Sleep(d(size * scale))
				}
			}
			c.onPlace.Store(&delay)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		began := time.Now()
		for batch, err := range c.db.Watch(ctx, allKeys, after, opts...) {
			require.NoError(t, err, "%d rows for %d changes", c.sentRows(), changes)
			changes += int64(len(batch.Changes))
			if c.age(batch.Through) < caughtUp {
				require.Equal(t, c.count(after, batch.Through), changes)
				break
			}
		}
		o = outcome{
			took: time.Since(began), rowsPerChange: float64(c.sentRows()) / float64(changes),
			sorts: strings.Count(log.String(), "sorts its backlog"), warnings: strings.Count(log.String(), "level=WARN"),
		}
		t.Logf("%+v, a backlog of %v, sorting %v: %+v", m, backlog, d != nil, o)
	})
	return o
}

func TestSortingSurvivesPausesOfTheDisk(t *testing.T) {
	m, backlog := model{stores: 30, regions: 60, rate: 20_000}, 5*time.Minute
	if *flagFull {
		backlog = time.Hour
	}
	o := m.watchOn(t, backlog, pausingDisk())
	require.Less(t, o.took, backlog/4)
	require.Zero(t, o.warnings)
}

// Ordinary rounds are short here, so that the first pause alone takes longer than one of them.
func TestOnePauseDoesNotPassForASlowDisk(t *testing.T) {
	o := model{stores: 3, regions: 60, rate: 10_000}.watchOn(t, 5*time.Minute, pausingDisk())
	require.Zero(t, o.warnings)
	require.Less(t, o.rowsPerChange, 3.0)
}

func TestSlowDiskIsNotSlowerThanNoSorting(t *testing.T) {
	rates := []int64{5_000}
	if *flagFull {
		rates = []int64{2_000, 5_000, 10_000}
	}
	for _, rate := range rates {
		m := model{stores: 3, regions: 60, rate: rate}
		plain, sorted := m.watchOn(t, 10*time.Minute, nil), m.watchOn(t, 10*time.Minute, diskOf9MB)
		t.Logf("the sorting watch takes %.2f times as long", sorted.took.Seconds()/plain.took.Seconds())
		if rate == 5_000 {
			require.Less(t, sorted.took, plain.took*12/10)
			require.Equal(t, 1, sorted.warnings)
		}
	}
}

func TestWatchSortsOnceIfEachWriteLosesItsScan(t *testing.T) {
	m := model{stores: 1, regions: 1, rate: 2_000}
	o := m.watchOn(t, 10*time.Minute, func(int64) time.Duration { return 4 * time.Second })
	require.Equal(t, 1, o.sorts)
	require.Equal(t, 1, o.warnings)
}
