package drive

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const stallTimeout = 10 * time.Second

func withStallTimeout(cfg *Config) { cfg.StallTimeout = stallTimeout }

// Each reply to a background operation restarts the stall timeout.
func TestCloseGivesUpAfterTheLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(withStallTimeout)
		_, err := fakePool(d).Host(func(m *fakeMachine) { m.init(4, 0) })
		require.NoError(t, err)
		synctest.Wait()
		const gap = stallTimeout - time.Second
		for i, r := range f.take()[:3] {
			time.AfterFunc(time.Duration(i+1)*gap, r.reply)
		}
		began := time.Now()
		require.Equal(t, &StalledError{Timeout: stallTimeout}, d.Drain(context.Background()))
		require.Equal(t, &StalledError{Timeout: stallTimeout}, d.Close(context.Background()))
		require.Equal(t, 3*gap+stallTimeout, time.Since(began))
		require.Equal(t, []string{"toy"}, d.Unfinished())
	})
}

// The stall timeout does not apply if the context has a deadline.
func TestCloseWithADeadlineWaitsWithoutProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(withStallTimeout)
		_, err := fakePool(d).Host(func(m *fakeMachine) { m.init(1, 0) })
		require.NoError(t, err)
		synctest.Wait()
		time.AfterFunc(3*stallTimeout, f.take()[0].reply)
		closeDriver(t, d)
	})
}

// stuckMachine simulates a bug: it arms a timer and ignores it.
type stuckMachine struct {
	fakeMachine
	until ports.Instant
}

func (m *stuckMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventStart {
		out.Arm(env.Token(), m.until, "")
	}
}

func (m *stuckMachine) Done() bool { return false }

func TestCloseGivesUpACallThatIsPastItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(withStallTimeout)
		began, ended := time.Now(), make(chan error, 1)
		go func() {
			op := NewPool[stuckMachine](d, key.Codec{}).Op()
			defer op.Release()
			op.Machine.until = d.Now().Add(time.Hour)
			ended <- op.Run(context.Background())
		}()
		synctest.Wait()
		require.Equal(t, &StalledError{Timeout: stallTimeout}, d.Close(context.Background()))
		require.Equal(t, time.Hour+stallTimeout, time.Since(began))
		require.Equal(t, ErrClosed, <-ended)
		require.Equal(t, []string{"a call"}, d.Unfinished())
	})
}
