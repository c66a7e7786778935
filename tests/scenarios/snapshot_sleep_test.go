package scenarios_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// GC passes a snapshot while the machine sleeps. Only the wall clock shows that the cached safe point has expired.
func TestSnapshotAfterAMachinesSleep(t *testing.T) {
	t.Parallel()
	for _, noGCStates := range []bool{false, true} {
		runOnWall(t, sim.Config{NoGCStates: noGCStates}, func(t *testing.T, wall *sim.Wall, other *app.Client) {
			ctx, m := t.Context(), &laptop{WallClient: wall.Client("laptop")}
			db, err := app.New(app.Ports{Network: m, Oracle: m, Placement: m, Timers: m, Close: m.Close})
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(ctx)) }()
			require.NoError(t, put(ctx, db, "k", "old"))
			snapshot, err := db.Snapshot(ctx)
			require.NoError(t, err)
			time.Sleep(time.Second)
			m.sleepDuring(func() {
				require.NoError(t, put(ctx, other, "k", "new"))
				collectAfterAQuarterOfAnHour(t, wall, other)
			})
			for range 3 {
				require.ErrorIs(t, errorOf(snapshot.Get(ctx, b("k"))), app.ErrTooOld)
			}
			snapshot, err = db.Snapshot(ctx)
			require.NoError(t, err)
			require.NoError(t, errorOf(snapshot.Get(ctx, b("k"))))
		})
	}
}

// While the machine sleeps, GC removes the deletion with which the transaction conflicts.
func TestCommitAfterAMachinesSleep(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]app.TxnOption{
		"one-phase": nil, "causal": {app.CausalConsistency()}, "two-phase": {app.TwoPhaseOnly()},
	} {
		runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, other *app.Client) {
			ctx, m := t.Context(), &laptop{WallClient: wall.Client("laptop")}
			db, err := app.New(app.Ports{Network: m, Oracle: m, Placement: m, Timers: m, Close: m.Close}, app.FastCommits())
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(ctx)) }()
			require.NoError(t, put(ctx, db, "k", "old"))
			tx, err := db.Begin(ctx, opts...)
			require.NoError(t, err)
			require.NoError(t, errorOf(tx.Get(ctx, b("k"))))
			require.NoError(t, tx.Put(b("k"), b("late")))
			time.Sleep(time.Second)
			m.sleepDuring(func() {
				require.NoError(t, other.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete(b("k")) }))
				collectAfterAQuarterOfAnHour(t, wall, other)
			})
			require.ErrorIs(t, errorOf(tx.Commit(ctx)), app.ErrTooOld, name)
			require.ErrorIs(t, errorOf(other.Get(ctx, b("k"))), app.ErrNotFound, name)
		})
	}
}

func collectAfterAQuarterOfAnHour(t *testing.T, wall *sim.Wall, db *app.Client) {
	time.Sleep(15 * time.Minute)
	require.NoError(t, errorOf(db.Admin().GC(t.Context(), 10*time.Minute)))
	wall.Do((*sim.World).Compact)
}

// The wall clock jumps while an update waits for a store. That must not end a deadline, a timeout or a lock's TTL, or
// start a refresh. A jump forwards costs one query for the safe point.
func TestStepOfTheWallClockOnlyExpiresTheSafePoint(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		step       time.Duration
		noGCStates bool
		queries    string
	}{
		{0, false, ""},
		{-time.Hour, false, ""},
		{-time.Hour, true, ""},
		{time.Hour, false, "safe point, "},
		{time.Hour, true, "safe point, etcd, "},
	} {
		cfg := sim.Config{NoGCStates: c.noGCStates, Chooser: sim.Boring{}}
		runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, _ *app.Client) {
			var offset atomic.Int64
			host := drive.Host{WallClock: func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }}
			ctx, l := t.Context(), &requestLog{WallClient: wall.Client("stepped")}
			db, err := app.New(app.Ports{Network: l, Oracle: l, Placement: l, Timers: l, Close: l.Close}, app.WithHost(host))
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(ctx)) }()
			require.NoError(t, put(ctx, db, "k", "1"))
			l.take()
			wall.Do(func(w *sim.World) {
				w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
					offset.Store(int64(c.step))
					holdFor(w, x, 200*time.Millisecond, x.Release)
				})
			})
			require.NoError(t, put(ctx, db, "k", "2"))
			require.Equal(t, "timestamp, Prewrite, timestamp, "+c.queries+"Commit", l.take(), "%+v", c)
			require.NoError(t, put(ctx, db, "k", "3"))
			require.Equal(t, "timestamp, Prewrite, timestamp, Commit", l.take(), "%+v", c)
		})
	}
}

func TestViewReadsTheWallClockOnce(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{Chooser: sim.Boring{}}, func(t *testing.T, wall *sim.Wall, _ *app.Client) {
		var readings atomic.Int64
		db, err := embed.Client(wall, "counted", app.WithHost(drive.Host{WallClock: func() time.Time {
			readings.Add(1)
			return time.Now()
		}}))
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		require.NoError(t, put(t.Context(), db, "k", "v"))
		synctest.Wait()
		readings.Store(0)
		require.NoError(t, db.View(t.Context(), func(ctx context.Context, s *app.Snapshot) error {
			return errorOf(s.Get(ctx, b("k")))
		}))
		require.EqualValues(t, 1, readings.Load())
	})
}

// laptop provides the ports of a client on a machine that can sleep. During a sleep, the client's clock stands still
// and its events are held back.
type laptop struct {
	*sim.WallClient
	mu      sync.Mutex
	slept   time.Duration
	stopped ports.Instant
	held    []func()
}

func (m *laptop) sleepDuring(f func()) {
	synctest.Wait()
	now, began := m.Now(), time.Now()
	m.mu.Lock()
	m.stopped = now
	m.mu.Unlock()
	f()
	m.mu.Lock()
	m.stopped, m.slept = 0, time.Since(began)
	m.mu.Unlock()
	for _, post := range m.held {
		post()
	}
}

func (m *laptop) Now() ports.Instant {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopped != 0 {
		return m.stopped
	}
	return m.WallClient.Now().Add(-m.slept)
}

// outside converts an instant of the laptop's clock to the cluster's clock.
func (m *laptop) outside(at ports.Instant) ports.Instant {
	if at == ports.Never {
		return at
	}
	return at.Add(m.WallClient.Now().Sub(m.Now()))
}

// laptopSink delivers events with the laptop's time.
type laptopSink struct {
	*laptop
	post func(ports.Event)
}

func (s *laptopSink) Post(e ports.Event) {
	s.mu.Lock()
	if s.stopped != 0 {
		s.held = append(s.held, func() { s.Post(e) })
		s.mu.Unlock()
		return
	}
	s.mu.Unlock()
	e.Now = s.Now()
	s.post(e)
}

func (m *laptop) Arm(at ports.Instant, tok ports.Tok, to ports.Sink) {
	m.WallClient.Arm(m.outside(at), tok, &laptopSink{m, func(e ports.Event) {
		if e.Now < at {
			m.Arm(at, tok, to)
		} else {
			to.Post(e)
		}
	}})
}

func (m *laptop) Submit(
	e ports.Endpoint, h *ports.Header, r ports.Request, at ports.Instant, tok ports.Tok, to ports.Sink,
) {
	m.WallClient.Submit(e, h, r, m.outside(at), tok, &laptopSink{m, to.Post})
}

func (m *laptop) Timestamp(at ports.Instant, tok ports.Tok, to ports.Sink) {
	m.WallClient.Timestamp(m.outside(at), tok, &laptopSink{m, to.Post})
}

func (m *laptop) SafePoint(at ports.Instant, tok ports.Tok, to ports.Sink) {
	m.WallClient.SafePoint(m.outside(at), tok, &laptopSink{m, to.Post})
}

func (m *laptop) Ask(q *ports.Query, at ports.Instant, tok ports.Tok, to ports.Sink) {
	m.WallClient.Ask(q, m.outside(at), tok, &laptopSink{m, to.Post})
}

func (m *laptop) AdministerServiceGC(q *ports.AdminRequest, at ports.Instant, tok ports.Tok, to ports.Sink) {
	m.WallClient.AdministerServiceGC(q, m.outside(at), tok, &laptopSink{m, to.Post})
}
