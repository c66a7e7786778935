package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The store times out everything for four seconds, and stays slow afterwards.
func TestOverloadWindowGrowsBackAtASlowStore(t *testing.T) {
	s := newLoadedStore(t, sim.Config{})
	intercept(s.w, "c0", ports.VerbGet, func(x *sim.Exchange) {
		if now := s.w.Now(); now > atSecond(5) {
			x.Delay(200 * time.Millisecond)
		} else if now > atSecond(1) {
			x.Delay(time.Minute)
		}
	})
	l := s.load(s.clients("c", 1), loadGet).offer(100, 0, 22)
	s.finish()
	require.Zero(t, l.failures(16))
	require.Zero(t, l.clients[0].Health().Stores[0].Reads.Window)
}

func TestOverloadWindowIsNotFilledByStuckRegions(t *testing.T) {
	s := newLoadedStore(t, sim.Config{})
	intercept(s.w, "c0", ports.VerbGet, func(x *sim.Exchange) {
		if s.w.Now() > atSecond(1) && x.Request.(*ports.GetRequest).Key[0] < '7' {
			x.Delay(time.Minute)
		}
	})
	l := s.load(s.clients("c", 1), loadGet).offer(300, 0, 8)
	s.finish()
	for _, r := range l.results {
		if r.n%loadRegions >= 7 && r.start > atSecond(4) {
			require.Less(t, r.end.Sub(r.start), 100*time.Millisecond)
		}
	}
}

func TestOverloadWindowDoesNotHoldBackPessimisticPrewrites(t *testing.T) {
	inBothModes(t, func(t *testing.T, mode ...app.ClientOption) {
		s := newLoadedStore(t, sim.Config{Writes: capacityOf(200, 0)})
		clients := s.clients("c", 1, mode...)
		s.load(clients, loadWriteTwo).offer(200, 0, 6)
		waits := 0
		l := s.load(clients, loadLockAndWrite).offer(20, 0, 6)
		require.True(t, s.finishWithWindow(clients[0]))
		for _, r := range l.results {
			var e *app.Error
			if errors.As(r.err, &e) && e.Awaited.Overloaded {
				waits++
			}
		}
		require.Zero(t, waits)
	})
}

func TestOverloadWindowIsNotFilledByLongScans(t *testing.T) {
	s := newLoadedStore(t, sim.Config{Reads: capacityOf(300, 2*time.Second)})
	intercept(s.w, "c0", ports.VerbScan, func(x *sim.Exchange) {
		x.OnReply(func(ports.Reply) { x.Delay(2 * time.Second) })
	})
	clients := s.clients("c", 1)
	s.load(clients, loadScan).offer(60, 0, 5).timeout = time.Minute
	gets := s.load(clients, loadGet).offer(150, 0, 5).offer(600, 1, 1.3)
	s.finish()
	require.Zero(t, gets.failures(0))
}

// A burst creates a growing queue, and then a window, behind which several seconds of reads wait in the client.
func TestOverloadServesTheReadsOfALockHolderFirst(t *testing.T) {
	s := newLoadedStore(t, sim.Config{Reads: capacityOf(100, 0)})
	clients := s.clients("c", 1)
	s.load(clients, loadGet).offer(200, 0, 12).timeout = time.Minute
	holders := s.load(clients, func(ctx context.Context, db *app.Client, n int) error {
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			locked := absentIsFine(tx.GetForUpdate(ctx, loadKey(n, 0)))
			_, err := tx.BatchGet(ctx, [][]byte{loadKey(n, 1), loadKey(n, 2)})
			return errors.Join(locked, err, absentIsFine(tx.Get(ctx, loadKey(n, 3))))
		}, app.Pessimistic())
	}).offer(5, 11, 12)
	s.finish()
	require.Zero(t, holders.failures(0))
}
