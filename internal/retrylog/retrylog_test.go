package retrylog

import (
	"errors"
	"log/slog"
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
