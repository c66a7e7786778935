package drive

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// keptMachine returns to its caller at once, and runs until it is cancelled.
type keptMachine struct {
	onCancel func()
	done     bool
}

func (l *keptMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch ev.Kind {
	case ports.EventStart:
		out.Arm(env.Token(), ports.Never, "")
		out.Answer()
	case ports.EventCancel:
		l.done = true
		l.onCancel()
	default:
	}
}

func (l *keptMachine) Done() bool           { return l.done }
func (l *keptMachine) Fingerprint(*sm.Hash) {}
func (l *keptMachine) String() string       { return "lasting" }

func TestKeptOperationRunsUntilEndOrClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		pool := NewPool[keptMachine](d, key.Codec{})
		var ended []int
		keep := func(n int) Kept {
			o := pool.Op()
			o.Machine.onCancel = func() { ended = append(ended, n) }
			require.NoError(t, o.Run(t.Context()))
			return o.Keep()
		}
		first := keep(1)
		first.End()
		synctest.Wait()
		require.Equal(t, []int{1}, ended)
		second := keep(2) // reuses the operation
		first.End()       // the stale handle must not cancel it
		synctest.Wait()
		require.Equal(t, []int{1}, ended)
		second.End()
		second.End()
		synctest.Wait()
		require.Equal(t, []int{1, 2}, ended)
		keep(3)
		closeDriver(t, d) // Close cancels kept operations
		require.Equal(t, []int{1, 2, 3}, ended)
		Kept{}.End()
	})
}
