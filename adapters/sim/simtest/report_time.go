package simtest

import (
	"cmp"
	"testing"
	"time"
)

// spareTime decides whether the test's deadline leaves time for the runs that only improve a report. It reads the real
// clock, so it must be used outside a run's bubble.
type spareTime struct {
	now func() time.Time
	// deadline is zero if the test has none.
	began, deadline time.Time
	// longest is the duration of the slowest run so far. The next one is expected to take as long.
	longest time.Duration
}

// A share is the fraction of the spare time within which a run must end. Repeating and shrinking leave half of it to
// the other commit mode and to later tests.
type share float64

const (
	repeatingShare  share = 0.25
	shrinkingShare  share = 0.5
	describingShare share = 0.75
)

// spareTimeOf returns the time from now until t's deadline. lastRun is the duration of a run of the test, or 0.
func spareTimeOf(t *testing.T, lastRun time.Duration) *spareTime {
	deadline, _ := t.Deadline()
	return &spareTime{now: time.Now, began: time.Now(), deadline: deadline, longest: lastRun}
}

// allowsRun reports whether another run would end within a share of the time.
func (s *spareTime) allowsRun(within share) bool {
	limit := time.Duration(float64(s.deadline.Sub(s.began)) * float64(within))
	return s.deadline.IsZero() || s.now().Sub(s.began)+s.longest <= limit
}

// measure makes a run, and notes its duration.
func (s *spareTime) measure(run func() *Result) *Result {
	began := s.now()
	r := run()
	s.longest = max(s.longest, s.now().Sub(began))
	return r
}

// noticeDelay is how long a failure may stay in a test's log without being shown.
const noticeDelay = 10 * time.Second

// announce fails the test with a text. Without -v, go test shows a test's log only when the test ends, and discards it
// at a timeout. If the test still runs after noticeDelay, or halfway to its deadline, the text is therefore also
// shown as a notice.
func (s *session) announce(text string, spare *spareTime) {
	s.t.Helper()
	s.out.Errorf("%s", text)
	if testing.Verbose() {
		return
	}
	delay := noticeDelay
	if !spare.deadline.IsZero() {
		delay = min(delay, spare.deadline.Sub(spare.began)/2)
	}
	notice := "simtest: " + s.t.Name() + " is still running, but " + text
	timer := time.AfterFunc(delay, func() { notify(notice) })
	cmp.Or(s.parent, s.t).Cleanup(func() { timer.Stop() })
}
