package limit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// TestWindowDecisions feeds a window with the timed results in testdata/window, and compares its decisions. Each file
// starts with a new window, and shows one rule. The flag -rewrite records new decisions. The only command is:
//
//	results for=DURATION callers=N budget=DURATION [every=DURATION] [in-flight=N]
//	RESULT LATENCY
//	…
//
// A request ends every 25 ms, or as every says, with each of the listed results in turn: served, expired, rejected or
// redirected. As many callers have a request in flight as the window admits, unless in-flight gives the number. The
// output has a line for each sample after which the window differs.
func TestWindowDecisions(t *testing.T) {
	datadriven.Walk(t, "testdata/window", func(t *testing.T, path string) {
		s := &windowScript{last: lastResponse{at: scriptStart}, now: scriptStart, state: "no window"}
		datadriven.RunTest(t, path, s.run)
	})
}

// scriptStart is the time of the last response before a script. All requests were sent after the instant 0.
const scriptStart = ports.Instant(time.Minute)

type windowScript struct {
	window
	now      ports.Instant
	requests int
	// state is the description that was printed last.
	state string
}

func (s *windowScript) run(t *testing.T, d *datadriven.TestData) string {
	require.Equal(t, "results", d.Cmd)
	var length, budget time.Duration
	var callers, inFlight int
	every := 25 * time.Millisecond
	d.ScanArgs(t, "for", &length)
	d.ScanArgs(t, "callers", &callers)
	d.ScanArgs(t, "budget", &budget)
	d.MaybeScanArgs(t, "every", &every)
	d.MaybeScanArgs(t, "in-flight", &inFlight)
	lines := strings.Split(d.Input, "\n")
	var out strings.Builder
	for i := range int(length / every) {
		s.now = s.now.Add(every)
		s.inFlight = callers
		if inFlight > 0 {
			s.inFlight = inFlight
		} else if s.active() {
			s.inFlight = min(callers, int(s.size))
		}
		res, latency := parseResult(t, lines[i%len(lines)])
		out.WriteString(s.report(res, latency, budget, callers))
	}
	if out.Len() == 0 {
		return "unchanged: " + s.state
	}
	return out.String()
}

func parseResult(t *testing.T, line string) (result, time.Duration) {
	name, text, _ := strings.Cut(line, " ")
	res, known := map[string]result{
		"served": resultServed, "expired": resultExpired, "rejected": resultRejected, "redirected": resultRedirected,
	}[name]
	require.True(t, known, line)
	latency, err := time.ParseDuration(text)
	require.NoError(t, err)
	return res, latency
}

// report passes one result to the window as a [Gate] does, and returns a line if the window has changed.
func (s *windowScript) report(res result, latency, budget time.Duration, callers int) string {
	s.requests++
	r := Request{
		Verb: ports.VerbPrewrite, Region: ports.RegionID(1 + s.requests%7), Budget: budget,
		sentAt: s.now.Add(-latency), inFlight: s.inFlight,
	}
	why := "a result"
	if s.observe(s.now, &r, res) {
		m := &s.sample
		why = fmt.Sprintf("%d results in %v, %d missed, %d rejected",
			m.results, m.meanLatency().Round(time.Millisecond), m.missed, m.rejected)
		s.endSample(s.now, true)
	}
	s.tick(s.now, float64(callers) > s.size)
	if s.describe() == s.state {
		return ""
	}
	s.state = s.describe()
	return fmt.Sprintf("%6.3fs  %s: %s\n", s.now.Sub(scriptStart).Seconds(), why, s.state)
}

func (s *windowScript) describe() string {
	text := "no window"
	if s.trial.running() {
		text = fmt.Sprintf("trial of %.0f", s.size)
	} else if s.active() {
		text = fmt.Sprintf("window of %.0f", s.size)
	}
	if s.accepted.latency > 0 {
		text += fmt.Sprintf(", accepts a latency of %v", s.accepted.latency.Round(time.Millisecond))
	}
	if s.now < s.accepted.rejectionsUntil {
		text += ", accepts rejections"
	}
	return text
}
