package sim_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

func TestWallRunsEventsInRealTime(t *testing.T) {
	defer goleak.VerifyNone(t)
	faults := sim.FaultsOf(sim.FaultCrash, sim.FaultMove, sim.FaultHang, sim.FaultTransfer, sim.FaultOracleGap)
	w, err := sim.New(sim.Config{Faults: faults, Seed: 1, Disturbance: 2 * time.Millisecond})
	require.NoError(t, err)
	wall := sim.NewWall(w)
	done := make(chan ports.Instant)
	began := time.Now()
	wall.Do(func(w *sim.World) {
		w.After(w.Now().Add(20*time.Millisecond), func() { close(done) })
	})
	<-done
	require.GreaterOrEqual(t, time.Since(began), 20*time.Millisecond)

	var clients sync.WaitGroup
	for range 4 {
		clients.Go(func() {
			c := wall.Client("c")
			defer c.Close()
			for range 50 {
				answer := make(eventChan, 1)
				c.Timestamp(c.Now().Add(time.Second), ports.Tok{}, answer)
				<-answer
			}
		})
	}
	clients.Wait()
	wall.Do(func(w *sim.World) { w.Heal() })
	wall.Close()
	wall.Close()
}

// In a synctest bubble, a Wall follows the bubble's virtual clock.
func TestWallFollowsSynctestClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		wall := sim.NewWall(w)
		defer wall.Close()
		done, began := make(chan struct{}), time.Now()
		wall.Do(func(w *sim.World) { w.After(w.Now().Add(24*time.Hour), func() { close(done) }) })
		<-done
		require.Equal(t, 24*time.Hour, time.Since(began))
	})
}

// eventChan is a sink that sends events to a channel.
type eventChan chan ports.Event

// Post implements [ports.Sink].
func (a eventChan) Post(ev ports.Event) { a <- ev }

// A plain Client uses the world without locking, so its sink must not run concurrently with Do.
func TestWallPostsToPlainClientsInsideStep(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	c, posted := w.Client("past"), make(eventChan, 1)
	at := w.Now().Add(time.Millisecond)
	c.Arm(at, ports.Tok{}, posted)
	seen := make(chan int, 1)
	w.After(at+1, func() { seen <- len(posted) })
	wall := sim.NewWall(w)
	defer wall.Close()
	require.Equal(t, 1, <-seen, "the event is posted before the next step")
}

func TestPausedWallRunsOverdueEventsWhenItResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if the paused Wall leaves a goroutine
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		wall, ran := sim.NewWall(w), make(chan struct{}, 1)
		wall.Pause()
		wall.Pause()
		wall.Do(func(w *sim.World) { w.After(w.Now().Add(time.Second), func() { ran <- struct{}{} }) })
		<-time.After(time.Minute)
		require.Empty(t, ran)
		wall.Resume()
		wall.Resume()
		synctest.Wait()
		require.Len(t, ran, 1)
		wall.Pause()
	})
}
