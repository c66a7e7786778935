package changerate

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/ports"
)

var flagFull = flag.Bool("full", false, "measure on 30 stores with 10,000 regions, and with more rates")

// caughtUp is the age below which a backup's position counts as current. Its segments are 30 s long.
const caughtUp = 45 * time.Second

// changeSize is what one change counts against a watch's buffer.
const changeSize = 200 + 128

// job is a backup that can be stopped and started again.
type job struct {
	*cluster
	t    *testing.T
	dir  string
	opts backup.Options

	mu   sync.Mutex
	last backup.Progress
}

func (j *job) progress() backup.Progress {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.last
}

func (j *job) start() (stop func()) {
	ctx, cancel := context.WithCancel(j.t.Context())
	done := make(chan error)
	go func() { done <- backup.Run(ctx, j.db, j.dir, j.opts) }()
	return func() {
		cancel()
		require.NoError(j.t, <-done)
	}
}

// stoppedJob returns a backup that has taken its first base, and was then stopped for down.
func (m model) stoppedJob(t *testing.T, bufferMiB int, down time.Duration) *job {
	j := &job{cluster: m.open(t), t: t, dir: t.TempDir()}
	j.opts = backup.Options{Range: allKeys, Buffer: bufferMiB << 20 / scale, OnProgress: func(p backup.Progress) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if p.Segments > j.last.Segments {
			j.hasSegment.Store(true)
		}
		j.last = p
	}}
	stop := j.start()
	time.Sleep(time.Minute)
	stop()
	time.Sleep(down)
	return j
}

// catchUp runs the job until it is current, and then for two minutes more. It requires that the job has saved each
// change once. It returns the time until the job was current, and the highest age of its position afterwards.
func (j *job) catchUp(limit time.Duration) (took, worst time.Duration) {
	from, began := j.progress().Position, time.Now()
	stop := j.start()
	for j.age(j.progress().Position) > caughtUp && time.Since(began) < limit {
		time.Sleep(time.Second)
	}
	took = time.Since(began)
	for range 120 {
		time.Sleep(time.Second)
		worst = max(worst, j.age(j.progress().Position))
	}
	stop()
	require.Less(j.t, took, limit, "the backup is %v behind", worst)
	require.Equal(j.t, j.count(from, j.progress().Position), j.progress().Changes)
	return took, worst.Round(time.Second)
}

func TestBusyBackupCatchesUp(t *testing.T) {
	type row struct {
		rate      int64
		bufferMiB int
		down      time.Duration
	}
	m, rows := model{stores: 5, regions: 500}, []row{{20_000, 64, 4 * time.Minute}}
	if *flagFull {
		m = model{stores: 30, regions: 10_000}
		rows = []row{{20_000, 64, time.Hour}, {100_000, 64, 10 * time.Minute}, {100_000, 256, 10 * time.Minute}}
	}
	for _, r := range rows {
		synctest.Test(t, func(t *testing.T) {
			m.rate = r.rate
			took, worst := m.stoppedJob(t, r.bufferMiB, r.down).catchUp(5 * time.Minute)
			t.Logf("%d changes a second, a buffer of %d MiB, stopped for %v: current after %v, then at most %v behind",
				r.rate, r.bufferMiB, r.down, took, worst)
		})
	}
}

// Without the directory, this watch loses ground: its buffer holds the changes of half a second.
func TestWatchSortsAgainAfterItsDirectoryHasReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := model{stores: 1, regions: 3, rate: 640}.open(t)
		after, dir := c.now(), filepath.Join(t.TempDir(), "late")
		time.Sleep(time.Minute)
		time.AfterFunc(time.Minute, func() { assert.NoError(t, os.Mkdir(dir, 0o700)) })
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		began := time.Now()
		for batch, err := range c.db.Watch(ctx, allKeys, after, app.WatchBuffer(5*changeSize), app.SortOnDisk(dir)) {
			require.NoError(t, err)
			if c.age(batch.Through) < caughtUp {
				break
			}
		}
		require.InDelta(t, 305, time.Since(began).Seconds(), 5)
	})
}

func TestWatchSortsOneBacklogAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := model{stores: 3, regions: 6, rate: 640}.open(t)
		after, changes, pauses := c.now(), int64(0), 0
		for batch, err := range c.db.Watch(t.Context(), allKeys, after, app.WatchBuffer(16<<10), app.SortOnDisk("")) {
			require.NoError(t, err)
			changes += int64(len(batch.Changes))
			if c.age(batch.Through) > 2*time.Second {
				continue
			}
			require.Equal(t, c.count(after, batch.Through), changes)
			require.LessOrEqual(t, c.sentRows(), 4*changes+10)
			pauses++
			if pauses > 3 {
				break
			}
			time.Sleep(2 * time.Minute)
		}
	})
}

// trafficOf returns the rows that the stores send to a watch for each row of a backlog of 100 buffers.
func trafficOf(t *testing.T, opts ...app.WatchOption) (ratio float64) {
	synctest.Test(t, func(t *testing.T) {
		const length, rate = 20 * time.Minute, 1280
		c := model{stores: 3, regions: 30, rate: rate}.open(t)
		after := c.now()
		time.Sleep(length)
		end, changes := c.now(), int64(0)
		buffer := app.WatchBuffer(int(c.count(after, end)) * changeSize / 100)
		through := ports.Timestamp(0)
		for batch, err := range c.db.Watch(t.Context(), allKeys, after, append(opts, buffer)...) {
			require.NoError(t, err)
			changes += int64(len(batch.Changes))
			through = batch.Through
			if through >= end {
				break
			}
		}
		require.Equal(t, c.count(after, through), changes)
		ratio = float64(c.sentRows()) / float64(changes)
	})
	return ratio
}

func TestBacklogIsSentAboutTwice(t *testing.T) {
	sorted := trafficOf(t, app.SortOnDisk(t.TempDir()))
	t.Logf("with SortOnDisk, the stores send each change %.2f times", sorted)
	require.Less(t, sorted, 2.5)
	if *flagFull {
		t.Logf("without it, %.1f times", trafficOf(t))
	}
}
