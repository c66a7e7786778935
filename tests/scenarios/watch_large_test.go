package scenarios_test

import (
	"context"
	"log/slog"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/ports"
)

// writeRate is the rate of the watched writes in bytes a second: 4 MB for 10,000 regions.
func (z *zones) writeRate() int { return 400 * z.regions }

// writeFor writes rate bytes a second for d. ctx ends with the writes, and wait returns their commit timestamps.
func (z *zones) writeFor(d time.Duration, rate int) (ctx context.Context, wait func() []ports.Timestamp) {
	ctx, cancel := context.WithTimeout(z.Context(), d)
	var commits []ports.Timestamp
	var writer sync.WaitGroup
	writer.Go(func() {
		defer cancel()
		value := make([]byte, rate/10)
		for ticks := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-ticks {
			var commit app.Commit
			key := strconv.AppendInt(zoneKey(len(commits)*137%z.regions), int64(len(commits)), 10)
			put := func(_ context.Context, tx *app.Txn) error { return tx.Put(key, value) }
			if err := z.near.Update(z.Context(), put, app.ReportCommit(&commit)); err != nil {
				z.Error(err)
			}
			commits = append(commits, commit.TS)
		}
	})
	return ctx, func() []ports.Timestamp {
		writer.Wait()
		return commits
	}
}

func (z *zones) now() ports.Timestamp {
	ts, err := z.near.Timestamp(z.Context())
	require.NoError(z, err)
	return ts
}

// watchWrites watches 20 s of writes from a cold far client. It returns the final lag and the client's log.
func (z *zones) watchWrites(buffer int) (lag time.Duration, log string) {
	var o watchObserver
	db := z.far(app.WithLogger(slog.New(slog.NewTextHandler(&o, nil))), app.WithHooks(&o))
	defer db.Close(context.Background())
	through, seen := z.now(), []ports.Timestamp{}
	ctx, wait := z.writeFor(20*time.Second, z.writeRate())
	for batch := range db.Watch(ctx, zoneRange, through, app.WatchBuffer(buffer)) {
		through = max(through, batch.Through)
		for _, c := range batch.Changes {
			seen = append(seen, c.CommitTS)
		}
	}
	commits := append(wait(), ports.MaxTimestamp)
	require.Equal(z, commits[:len(seen)], seen)
	require.Greater(z, commits[len(seen)], through)
	lag = z.now().Time().Sub(through.Time())
	z.Logf("%d regions, buffer %d: lag %v, %d registrations", z.regions, buffer, lag, o.registrations.Load())
	log, _ = o.said()
	return lag, log
}

// neededBuffer returns the bytes that the first warning of a log asks for.
func neededBuffer(z *zones, log string) int {
	match := regexp.MustCompile(`WARN.* needed_buffer_mib=(\d+)`).FindStringSubmatch(log)
	require.NotNil(z, match, log)
	mib, _ := strconv.Atoi(match[1])
	return mib << 20
}

// The buffer holds three seconds of writes. At full size that is a fifth of the default, and less than the start takes.
func TestLargeWatchSettles(t *testing.T) {
	runInZones(t, zoneRegions(2000), func(z *zones) {
		lag, log := z.watchWrites(3 * z.writeRate())
		require.Less(z, lag, 5*time.Second)
		require.NotContains(z, log, "needed_buffer")
		require.LessOrEqual(z, z.peak(), 128)
	})
}

func TestLargeWatchNamesTheBufferThatItNeeds(t *testing.T) {
	var needed int
	runInZones(t, zoneRegions(200), func(z *zones) {
		lag, log := z.watchWrites(z.writeRate() / 2)
		require.Greater(z, lag, 5*time.Second)
		needed = neededBuffer(z, log)
		require.Less(z, needed, 1<<20+6*z.writeRate())
	})
	runInZones(t, zoneRegions(200), func(z *zones) {
		lag, _ := z.watchWrites(needed)
		require.Less(z, lag, 5*time.Second)
	})
}

// The buffer holds 16 s of writes, as the default does at 4 MB/s. The writes during the first base are a backlog.
func TestLargeBackupSettles(t *testing.T) {
	runInZones(t, zoneRegions(300), func(z *zones) {
		const buffer = 1 << 20
		var o watchObserver
		db := z.far(app.WithHooks(&o))
		defer db.Close(context.Background())
		settling := 10*time.Second + time.Duration(z.regions)*11*time.Millisecond
		ctx, wait := z.writeFor(settling*4/3, buffer/16)
		defer wait()
		settled := make(chan int64, 1)
		time.AfterFunc(settling, func() { settled <- o.registrations.Load() })
		require.NoError(z, backup.Run(ctx, db, z.TempDir(), backup.Options{
			Range: zoneRange, Buffer: buffer, TempDir: z.TempDir(), Logger: slog.New(slog.NewTextHandler(&o, nil)),
		}))
		log, _ := o.said()
		require.NotRegexp(z, "needed_buffer|stopped before it had caught up", log)
		require.GreaterOrEqual(z, o.registrations.Load(), int64(z.regions))
		require.Equal(z, <-settled, o.registrations.Load(), "no region is registered again")
	})
}
