package retrylog

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFailuresAreLimitedAndLossesAreNot(t *testing.T) {
	var log strings.Builder
	now, cause := time.Unix(0, 0), errors.New("full")
	l := Loop{Logger: slog.New(slog.NewTextHandler(&log, nil)), Now: func() time.Time { return now }}
	for second := range 100 {
		l.Failed(t.Context(), "failed", cause, "store", 1)
		if now = now.Add(time.Second); second == 69 {
			l.Succeeded()
			l.Lost(t.Context(), "lost", nil)
		}
	}
	var got []string
	for line := range strings.Lines(log.String()) {
		_, text, _ := strings.Cut(strings.TrimSpace(line), "level=WARN msg=")
		got = append(got, text)
	}
	require.Equal(t, []string{
		"failed store=1 for=0s error=full", "failed store=1 for=30s error=full", "failed store=1 for=1m0s error=full",
		"lost", "failed store=1 for=20s error=full",
	}, got)
}

func TestPendingWarnsUntilItIsStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		for _, l := range []*Loop{{}, {Logger: slog.New(slog.NewTextHandler(&log, nil))}} {
			stop := l.Pending(t.Context(), "waiting", nil)
			time.Sleep(3*Interval + time.Second)
			stop()
			time.Sleep(time.Hour)
		}
		require.Equal(t, 3, strings.Count(log.String(), "msg=waiting"))
	})
}

// A failure just before the next warning is due is silent, and the attempt after it may take long.
func TestFailingLoopWarnsEachMinuteWhateverItsAttemptsTake(t *testing.T) {
	for attempt := time.Second; attempt < 3*Interval; attempt += 1500 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			l := Loop{Logger: slog.New(slog.NewTextHandler(&log, nil))}
			l.Failed(t.Context(), "failed", nil)
			warned := time.Now()
			for _, takes := range []time.Duration{attempt, time.Hour} {
				time.Sleep(5 * time.Second) // the backoff
				stop := l.Pending(t.Context(), "failed", nil)
				time.Sleep(takes)
				stop()
				l.Failed(t.Context(), "failed", nil)
			}
			lines := slices.Collect(strings.Lines(log.String()))
			require.Greater(t, len(lines), 60)
			for _, line := range lines[1:] {
				at, err := time.Parse(time.RFC3339, strings.TrimPrefix(strings.Fields(line)[0], "time="))
				require.NoError(t, err)
				require.GreaterOrEqual(t, at.Sub(warned), Interval, attempt)
				require.Less(t, at.Sub(warned), time.Minute, attempt)
				warned = at
			}
		})
	}
}
