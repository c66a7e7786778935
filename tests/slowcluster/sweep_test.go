package slowcluster

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	ladder = []time.Duration{300 * ms, sec, 2500 * ms, 8 * sec, 25 * sec, 45 * sec, 70 * sec, 150 * sec}
	// shortLadder exceeds the first timeouts of heartbeats, rollbacks, secondaries and watches.
	shortLadder = []time.Duration{8 * sec}

	whole = flag.Bool("whole", false, "also try the delays at which a failure is accepted")
	only  = flag.Duration("delay", 0, "try only this delay, and print each request")
)

func TestSlowCluster(t *testing.T) {
	for _, o := range operations {
		t.Run(o.name, func(t *testing.T) {
			t.Parallel()
			usual := measure(t, &o, &slownesses[0], 1)
			require.NoError(t, usual.err)
			for _, s := range slownesses {
				t.Run(s.name, func(t *testing.T) { climb(t, &o, &s, usual) })
			}
		})
	}
}

// climb raises the delay until the call fails.
func climb(t *testing.T, o *operation, s *slowness, usual result) {
	var seen []string
	delays := ladder
	if testing.Short() {
		delays = shortLadder
	}
	if *only != 0 {
		delays = []time.Duration{*only}
	}
	for _, d := range delays {
		if s.longest != 0 && d > s.longest || !*whole && *only == 0 && d >= limitOf(o.name, s.name, "fails") {
			return
		}
		r := measure(t, o, s, d)
		if !r.delayed {
			return
		}
		kind, detail := judge(r, usual)
		if kind == "" || slices.Contains(seen, kind) {
			continue
		}
		seen = append(seen, kind)
		report := t.Logf
		if d < limitOf(o.name, s.name, kind) {
			report = t.Errorf
		}
		report("%s/%s %s at %v: %s", o.name, s.name, kind, d, strings.ReplaceAll(detail, "\n", "; "))
		if kind == "fails" {
			return
		}
	}
}

// judge returns the kind of a bad result and its details, or "".
func judge(r, usual result) (kind, detail string) {
	switch {
	case r.err != nil:
		return "fails", fmt.Sprintf("after %v, %d requests: %.170v", r.took.Round(sec), r.total, r.err)
	case r.locks > usual.locks:
		return "locks", fmt.Sprintf("%d stay, %v", r.locks, r.requests)
	case r.total > 5*max(usual.total, 2):
		return "requests", fmt.Sprintf("%d instead of %d in %v: %v", r.total, usual.total, r.took.Round(sec), r.requests)
	}
	return "", ""
}
