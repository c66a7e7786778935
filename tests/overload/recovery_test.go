package overload

import (
	"slices"
	"testing"
	"time"
)

// An overload begins at the second from, at a store that can serve capacity calls a second. fast and twoPhases are the
// measured times of recovery in the two modes of commit. A recovery may take a fifth longer.
type overload struct {
	from, capacity  float64
	fast, twoPhases time.Duration
}

// recovers bounds the time of recovery from an overload.
func (s *stream) recovers(o overload) *stream {
	s.Overload = &o
	return s
}

// A client has recovered when it reaches half of the capacity in each of steadySeconds consecutive seconds. Fewer would
// count the beginning of an overload, when the queue is still short.
const steadySeconds = 5

// recovery returns the time until the client has recovered, or 0 if there is no overload or no recovery. The first
// steady second begins with a success.
func (o *overload) recovery(successes []float64) time.Duration {
	if o == nil {
		return 0
	}
	for _, at := range successes {
		if at > o.from && o.steady(successes, at) {
			return seconds(at - o.from)
		}
	}
	return 0
}

func (o *overload) steady(successes []float64, from float64) bool {
	for i := range steadySeconds {
		first, _ := slices.BinarySearch(successes, from+float64(i))
		end, _ := slices.BinarySearch(successes, from+float64(i+1))
		if float64(end-first) < o.capacity/2 {
			return false
		}
	}
	return true
}

func checkRecovery(t *testing.T, on tally, mode string) {
	if on.Overload == nil {
		return
	}
	limit := on.Overload.twoPhases * 6 / 5
	if mode == fast {
		limit = on.Overload.fast * 6 / 5
	}
	switch took := on.Recovery.Round(ms); {
	case took == 0:
		t.Errorf("%s: the client does not recover", on.Name)
	case took > limit:
		t.Errorf("%s: the recovery takes %v, and at most %v is allowed", on.Name, took, limit)
	default:
		t.Logf("%-11s recovery: %v", on.Name, took)
	}
}
