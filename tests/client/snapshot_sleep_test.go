package client_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// GC passes a snapshot while the machine sleeps. Without WithSafePointCheck, the client trusts its cached safe point
// until the next refresh.
func TestSnapshotAfterAMachinesSleep(t *testing.T) {
	t.Parallel()
	for _, checked := range []bool{false, true} {
		runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, other *app.Client) {
			ctx, m := t.Context(), &laptop{WallClient: wall.Client("laptop")}
			var opts []app.ClientOption
			if checked {
				opts = append(opts, app.WithSafePointCheck())
			}
			db, err := app.New(app.Ports{Network: m, Oracle: m, Placement: m, Timers: m, Close: m.Close}, opts...)
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close(ctx)) }()
			require.NoError(t, put(ctx, db, "k", "old"))
			snapshot, err := db.Snapshot(ctx)
			require.NoError(t, err)
			time.Sleep(time.Second)
			m.sleepDuring(func() {
				require.NoError(t, put(ctx, other, "k", "new"))
				time.Sleep(15 * time.Minute)
				require.NoError(t, errorOf(other.Admin().GC(ctx, 10*time.Minute)))
				wall.Do((*sim.World).Compact)
			})
			missed := errors.Is(errorOf(snapshot.Get(ctx, b("k"))), app.ErrNotFound)
			require.Equal(t, !checked, missed)
			time.Sleep(30 * time.Second)
			require.ErrorIs(t, errorOf(snapshot.Get(ctx, b("k"))), app.ErrTooOld)
		})
	}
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
