package simtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

// reportSlowRuns reports a failure of a test whose runs take a minute each on a fake clock. It returns the report and
// the time that it has taken.
func reportSlowRuns(t *testing.T, left time.Duration) (report string, took time.Duration) {
	out, file := &fakeReporter{}, filepath.Join(t.TempDir(), "x.log")
	s := newTestSession(t, out, messages, settings{seeds: 50, shrink: 500}, file, failOnLoss)
	failed := s.search()
	out.failed(t, failed)
	require.Positive(t, failed.took)

	announced := true
	s.test = func(w *World, db *app.Client) {
		took += time.Minute
		announced = announced && out.Len() > 0
		failOnLoss(w, db)
	}
	began := time.Unix(1, 0)
	now := func() time.Time { return began.Add(took) }
	s.reportFailure(failed, &spareTime{now: now, began: began, deadline: began.Add(left), longest: time.Minute})
	require.True(t, announced, "the failure is reported before any further run")

	stored, err := ReadTranscript(file)
	require.NoError(t, err)
	require.True(t, Replay(t, messages, stored, failOnLoss).Failed())
	require.Contains(t, out.String(), "check: a request was lost")
	require.NotContains(t, out.String(), "does not repeat")
	return out.String(), took
}

func TestReportUsesOnlyTheTimeThatIsLeft(t *testing.T) {
	const stopped, picture, comments = "shrinking has stopped early", "\npicture: ", "!! request-lost"

	report, took := reportSlowRuns(t, time.Minute)
	require.Zero(t, took)
	require.Contains(t, report, stopped)
	require.Contains(t, report, "no picture:")

	report, took = reportSlowRuns(t, 8*time.Minute)
	require.Equal(t, 6*time.Minute, took, "two runs each repeat, shrink and describe the failure")
	require.Contains(t, report, stopped)
	require.Contains(t, report, picture)
	require.Contains(t, report, comments)

	report, _ = reportSlowRuns(t, 24*time.Hour)
	require.NotContains(t, report, stopped)
	require.Contains(t, report, "keeps 1 of")
}

func TestSpareTimeExpectsTheSlowestRun(t *testing.T) {
	deadline, _ := t.Deadline()
	require.Equal(t, deadline, spareTimeOf(t, 0).deadline)
	synctest.Test(t, func(t *testing.T) {
		spare := &spareTime{now: time.Now, began: time.Now(), deadline: time.Now().Add(time.Hour)}
		for _, d := range []time.Duration{20 * time.Minute, time.Second} {
			spare.measure(func() *Result { time.Sleep(d); return nil })
		}
		require.False(t, spare.allowsRun(shrinkingShare))
		require.True(t, spare.allowsRun(describingShare))
		spare.deadline = time.Time{}
		require.True(t, spare.allowsRun(repeatingShare))
	})
}

func TestNoticeOfAFailurePrecedesTheTimeout(t *testing.T) {
	for left, delay := range map[time.Duration]time.Duration{time.Hour: noticeDelay, 6 * time.Second: 3 * time.Second} {
		file := filepath.Join(t.TempDir(), "notices")
		require.NoError(t, os.WriteFile(file, nil, 0o600))
		t.Setenv("SIMTEST_NOTICES", file)
		synctest.Test(t, func(t *testing.T) {
			shownAfter := func(d time.Duration) string {
				time.Sleep(d)
				synctest.Wait()
				text, err := os.ReadFile(file)
				require.NoError(t, err)
				return string(text)
			}
			s := &session{t: t, out: &fakeReporter{}}
			s.announce("it has failed", &spareTime{began: time.Now(), deadline: time.Now().Add(left)})
			require.Empty(t, shownAfter(delay-1))
			require.Equal(t, !testing.Verbose(), strings.HasSuffix(shownAfter(1), "it has failed"))
		})
	}
}
