package scenarios_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

// timedLog keeps the lines of a text log with their times.
type timedLog struct {
	mu    sync.Mutex
	lines []string
	times []time.Time
}

func (l *timedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines, l.times = append(l.lines, string(line)), append(l.times, time.Now())
	return len(line), nil
}

// warnings returns the times of the warnings that contain text and give a cause.
func (l *timedLog) warnings(text string) (times []time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, line := range l.lines {
		hasCause := strings.Contains(line, " error=") || strings.Contains(line, " waiting=")
		if hasCause && strings.Contains(line, "level=WARN") && strings.Contains(line, text) {
			times = append(times, l.times[i])
		}
	}
	return times
}

// endlessLoop is a loop that retries without end.
type endlessLoop struct {
	// run runs the loop until ctx ends. fail makes it fail from its first second on.
	run  func(ctx context.Context, db *app.Client, log *slog.Logger)
	fail func(*sim.World)
	// failing is a part of the warnings while it fails, and lost of its warning at a loss, if it has something to lose.
	failing, lost string
	// delay is how long the loop has nothing to send when the fault begins.
	delay time.Duration
}

// storeProbeLoop is the probing of stores, which goes on after the call that has found them down.
func storeProbeLoop() endlessLoop {
	return endlessLoop{
		run: func(ctx context.Context, db *app.Client, _ *slog.Logger) {
			time.Sleep(2 * time.Second)
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, _ = db.Get(ctx, []byte("job"))
		},
		fail: func(c *sim.World) {
			for _, s := range c.Stores() {
				c.Crash(s.ID)
			}
		},
		failing: "does not respond to probes",
	}
}

// endlessLoops lists every loop of the library that retries without end. Other retries end with their call's deadline.
// The simulator has no probes of PD's leader, so package pd tests those.
func endlessLoops(t *testing.T) map[string]endlessLoop {
	jobs := app.KeyRange{Start: []byte("job/"), End: []byte("job0")}
	stopPD := func(c *sim.World) { c.SilencePD(ports.Forever) }
	lose := func(verb ports.Verb) func(*sim.World) {
		return func(c *sim.World) { c.Intercept(verb, (*sim.Exchange).Drop) }
	}
	fillDisks := func(c *sim.World) {
		for _, s := range c.Stores() {
			c.SetDisk(s.ID, sim.DiskAlreadyFull)
		}
	}
	lead := func(after, ttl time.Duration) func(context.Context, *app.Client, *slog.Logger) {
		return func(ctx context.Context, db *app.Client, _ *slog.Logger) {
			time.Sleep(after)
			_ = lease.Lead(ctx, db, []byte("leader"), func(ctx context.Context, _ *lease.Lease) error {
				<-ctx.Done()
				return nil
			}, lease.TTL(ttl))
		}
	}
	follow := func(after time.Duration) func(context.Context, *app.Client, *slog.Logger) {
		return func(ctx context.Context, db *app.Client, _ *slog.Logger) {
			time.Sleep(after)
			for range db.Follow(ctx, jobs, 0) {
				continue
			}
		}
	}
	serveGC := func(after time.Duration) func(context.Context, *app.Client, *slog.Logger) {
		return func(ctx context.Context, db *app.Client, _ *slog.Logger) {
			time.Sleep(after)
			_ = db.Admin().ServeGC(ctx, 10*time.Minute, app.Every(10*time.Second))
		}
	}
	const gcFails, gcWait = "garbage collection failed", 99 * time.Second // a round first waits for all clients
	return map[string]endlessLoop{
		"leader": {
			run: lead(0, 45*time.Second), fail: fillDisks, failing: "a lease cannot", lost: "a lease is lost",
		},
		"campaign":           {run: lead(2*time.Second, 45*time.Second), fail: stopPD, failing: "cannot be acquired"},
		"campaign, long TTL": {run: lead(2*time.Second, time.Hour), fail: stopPD, failing: "cannot be acquired"},
		"renewal, long TTL": {
			run: lead(0, 15*time.Minute), fail: stopPD, failing: "cannot be renewed", delay: 150 * time.Second,
		},
		"watch":             {run: follow(0), fail: stopPD, failing: "a watch"},
		"Follow's snapshot": {run: follow(2 * time.Second), fail: lose(ports.VerbScan), failing: "a follower"},
		"caches":            {run: func(context.Context, *app.Client, *slog.Logger) {}, fail: stopPD, failing: "a cache"},
		"ServeGC":           {run: serveGC(2 * time.Second), fail: stopPD, failing: gcFails},
		"GC round, PD":      {run: serveGC(0), fail: stopPD, failing: gcFails, delay: gcWait},
		"GC round, stores":  {run: serveGC(0), fail: lose(ports.VerbScanLock), failing: gcFails, delay: gcWait},
		"store probes":      storeProbeLoop(),
		"GC barrier": {
			run: func(ctx context.Context, db *app.Client, _ *slog.Logger) {
				if s, err := db.Snapshot(ctx); err == nil {
					_, _ = s.Hold(ctx)
				}
			},
			fail: stopPD, failing: "the GC barrier", lost: "the GC barrier is lost", delay: 100 * time.Second,
		},
		"backup": {
			run: func(ctx context.Context, db *app.Client, log *slog.Logger) {
				_ = backup.Run(ctx, db, t.TempDir(), backup.Options{Range: jobs, Logger: log})
			},
			fail: stopPD, failing: "the backup", delay: time.Minute,
		},
		"backup's copy":                  copyLoop(t, false),
		"backup's copy, hanging uploads": copyLoop(t, true),
	}
}

// failingStore is a store that discards its uploads. Once it is down, they fail or hang.
type failingStore struct {
	backup.Store
	hangs  bool
	isDown atomic.Bool
}

func (*failingStore) List(context.Context, string) ([]backup.Object, error) { return nil, nil }

func (s *failingStore) Put(ctx context.Context, _ string, _ io.Reader, _ int64) error {
	if !s.isDown.Load() {
		return nil
	}
	if s.hangs {
		<-ctx.Done()
	}
	return errors.New("the store is down")
}

func copyLoop(t *testing.T, hangs bool) endlessLoop {
	store := &failingStore{hangs: hangs}
	opts := backup.Options{Range: app.PrefixRange([]byte("job/")), Copy: &backup.CopyOptions{Store: store}}
	return endlessLoop{
		run: func(ctx context.Context, db *app.Client, log *slog.Logger) {
			opts.Logger = log
			_ = backup.Run(ctx, db, t.TempDir(), opts)
		},
		fail: func(*sim.World) { store.isDown.Store(true) }, failing: "the copy is not", delay: backup.DefaultEvery,
	}
}

func TestEndlessLoopsWarnEachMinuteWhileTheyFail(t *testing.T) {
	testEndlessLoops(t, context.WithCancel)
}

// A call retries by itself until its context's deadline, so its loop does not get to see a failure.
func TestEndlessLoopsWarnDespiteADistantDeadline(t *testing.T) {
	testEndlessLoops(t, func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, 24*time.Hour)
	})
}

// The first, short try of a step ends before the reply.
func TestServeGCAdvancesBesideASlowStore(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) { x.Delay(25 * time.Second) })
		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		err := db.Admin().ServeGC(ctx, 10*time.Minute, app.OnRound(func(r app.GCReport, err error) {
			w.NoErr(err)
			require.NotZero(w, r.SafePoint)
			stop()
		}))
		require.ErrorIs(w, err, context.Canceled)
	})
}

func testEndlessLoops(t *testing.T, withEnd func(context.Context) (context.Context, context.CancelFunc)) {
	const outage = 7 * time.Minute
	for name, loop := range endlessLoops(t) {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, _ *app.Client) {
				var log timedLog
				logger := slog.New(slog.NewTextHandler(&log, nil))
				db := w.Client("service", app.WithLogger(logger))
				ctx, stop := withEnd(w.Context())
				defer stop()
				w.Go("loop", func(context.Context) error { loop.run(ctx, db, logger); return nil })
				time.Sleep(time.Second)
				require.Empty(w, log.warnings(loop.failing))
				w.Do(loop.fail)
				last := time.Now().Add(loop.delay)
				time.Sleep(outage)
				warnings := log.warnings(loop.failing)
				for _, at := range append(warnings, time.Now()) {
					require.LessOrEqual(w, at.Sub(last), time.Minute, log.lines)
					last = at
				}
				require.LessOrEqual(w, len(warnings), int(5*outage/time.Minute), log.lines)
				if loop.lost != "" {
					require.Len(w, log.warnings(loop.lost), 1)
				}
				stop()
				w.Wait()
			})
		})
	}
}
