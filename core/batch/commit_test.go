package batch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/ports"
)

func ms(n time.Duration) ports.Instant { return ports.Instant(n * time.Millisecond) }

// Commits take 10 ms. The first call has 400 ms, and the second a minute. They write different keys.
func TestTimeLimitsFollowTheCallWithTheLeastTime(t *testing.T) {
	var config batch.Config
	config.Pace.Observe(10 * time.Millisecond)
	config.Pace.Observe(10 * time.Millisecond)
	require.Equal(t, ms(40), config.Pace.TurnEnd(0))
	b, calls := batch.New(&config), [2]batch.Call{}
	for i, deadline := range []ports.Instant{ms(400), ms(60_000)} {
		calls[i].Init(nil, 0, deadline)
		require.True(t, b.Add(&calls[i], 0))
	}
	_, latest := b.StartBetween()
	require.Equal(t, []ports.Instant{ms(100), ms(200)}, []ports.Instant{latest, b.Seal()})
	require.False(t, b.Add(new(batch.Call), 0))
	b.Start(0)
	for i, closeAt := range []ports.Instant{ms(21), 0} {
		p, run := []program{"pa", "pb"}[i], &sharedRun{earlier: calls[i].Begin()}
		calls[i].End(ms(1), run.summary(p, p.run("A", run)))
		require.Equal(t, closeAt, b.CloseAt())
	}
	commit := b.Close(ms(2))
	require.Equal(t, []ports.Instant{ms(101), ms(60_000)}, []ports.Instant{commit.AbortAt, commit.Deadline})
	require.Equal(t, []ports.Instant{ms(400), ms(60_000)}, []ports.Instant{b.Expire(ms(399)), b.Expire(ms(400))})
	require.Equal(t, []batch.State{batch.Unknown, batch.Accepted}, []batch.State{calls[0].State(), calls[1].State()})
}

// Commits take 10 ms, and each call has 400 ms. The runs of the second and third call end after half of that time.
func TestCallsThatShareAKeyStayUntilTheirDeadlines(t *testing.T) {
	var config batch.Config
	config.Pace.Observe(10 * time.Millisecond)
	b, calls := batch.New(&config), [3]batch.Call{}
	for i := range calls {
		calls[i].Init(nil, 0, ms(400))
		require.True(t, b.Add(&calls[i], 0))
	}
	b.Seal()
	b.Start(0)
	for i, p := range []program{"pa", "pa", "pb"} {
		run := &sharedRun{earlier: calls[i].Begin()}
		calls[i].End([]ports.Instant{ms(1), ms(200), ms(200)}[i], run.summary(p, p.run("A", run)))
	}
	require.Equal(t, batch.Alone, calls[2].State())
	commit := b.Close(ms(200))
	require.Equal(t, []*batch.Call{&calls[0], &calls[1]}, commit.Calls)
	require.Equal(t, ms(300), commit.AbortAt, "the first call has stayed too")
}
