package safelog

import (
	"bytes"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// output is a log's destination that calls before at the start of each write.
type output struct {
	bytes.Buffer
	before func()
}

func (o *output) Write(p []byte) (int, error) {
	o.before()
	return o.Buffer.Write(p)
}

func (o *output) logger() *slog.Logger { return slog.New(slog.NewTextHandler(o, nil)) }

func TestSlowHandlerGetsEachRecordBeforeTheCallReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := output{before: func() { time.Sleep(Timeout - time.Millisecond) }}
		l := New(out.logger())
		l.Debug("below the level")
		for n := 1; n <= 3; n++ {
			l.With("a", 1).WithGroup("g").Info("m", "b", 2)
			require.Equal(t, n, strings.Count(out.String(), "level=INFO msg=m a=1 g.b=2\n"))
			require.Equal(t, n, strings.Count(out.String(), "\n"))
		}
	})
}

func TestBlockedHandlerCostsOneTimeoutAndCountedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out output
		l := New(out.logger())
		for round := range 2 {
			drained := make(chan struct{})
			out = output{before: func() { <-drained }}
			began := time.Now()
			l.Info("late")
			l.Info("lost")
			l.With("a", 1).Warn("lost")
			l.Debug("below the level")
			require.Equal(t, Timeout, time.Since(began))
			require.EqualValues(t, 2*(round+1), Dropped(l))

			close(drained)
			synctest.Wait()
			l.Info("next")
			require.Regexp(t, `^.*msg=late\n.*were dropped" records=2\n.*msg=next\n$`, out.String())
		}
	})
}

func TestHandlerThatDoesNotReturnLosesOneRecord(t *testing.T) {
	for _, leave := range []func(){func() { panic("broken") }, runtime.Goexit} {
		synctest.Test(t, func(t *testing.T) {
			out := output{before: leave}
			l := New(out.logger())
			l.Info("lost")
			out.before = func() {}
			l.Info("next")
			require.Regexp(t, `^.*msg=next\n$`, out.String())
		})
	}
}

func TestInlineWaitsWithoutALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := output{before: func() { time.Sleep(time.Hour) }}
		Inline(out.logger()).Info("m")
		require.Contains(t, out.String(), "msg=m")
	})
}

func TestLoggerIsWrappedOnce(t *testing.T) {
	l := slog.New(slog.DiscardHandler)
	require.Same(t, l, Unwrap(New(New(l))))
	require.Same(t, l, Unwrap(l))
	require.Nil(t, New(nil))
	require.Zero(t, Dropped(nil))
}
