package dial_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
)

func TestListeningClockStandsStillInPauses(t *testing.T) {
	var c dial.ListeningClock
	now := ports.Instant(time.Hour)
	began := c.Read(now)
	for range 50 {
		now = now.Add(dial.ListenInterval)
		require.Equal(t, now, c.Read(now))
	}
	require.Equal(t, now, c.Read(now-5), "a reading of another goroutine may come late")
	require.Less(t, c.Read(now.Add(time.Hour)).Sub(began), 52*dial.ListenInterval)
}

// Without a process pause, a limit expires on time. After a pause, the limit's remaining time still applies, but the
// limit is extended by at most one second beyond its deadline.
func TestPausesExtendLimits(t *testing.T) {
	for _, c := range []struct{ limit, pause, runs time.Duration }{
		{30 * time.Millisecond, 0, 30 * time.Millisecond},
		{5 * time.Second, 0, 5 * time.Second},
		{500 * time.Millisecond, time.Minute, 450 * time.Millisecond},
		{5 * time.Second, time.Minute, 1100 * time.Millisecond},
		{5 * time.Second, 2 * time.Second, 4 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			clock, began := dialtest.NewClock(), time.Now()
			err := dial.Within(t.Context(), clock, c.limit, func(ctx context.Context) error {
				clock.Pause(c.pause)
				<-ctx.Done()
				return ctx.Err()
			})
			require.Equal(t, codes.DeadlineExceeded, status.Code(err))
			require.Equal(t, c.runs, time.Since(began), "%+v", c)
		})
	}
}

func TestWithinKeepsOtherErrors(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := dial.Within(ctx, dialtest.NewClock(), time.Minute, context.Context.Err)
	require.ErrorIs(t, err, context.Canceled)
	err = dial.Within(t.Context(), dialtest.NewClock(), 0, func(context.Context) error {
		t.Error("a call has begun after its deadline")
		return nil
	})
	require.Equal(t, codes.DeadlineExceeded, status.Code(err))
}
