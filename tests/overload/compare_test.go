// Package overload checks that overload control does no harm. A day is a load on a cluster in virtual time. It runs
// with the default and without overload control, with the same arrivals. The default must never be clearly worse, and
// must keep its gain and its time of recovery in a true overload.
//
// "make large" runs all days. -v prints their figures, and SEED selects other arrivals.
package overload

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/tikvx/tikvx/app"
)

func fullSize() bool { return os.Getenv("TIKVX_FULL_SIZE") != "" }

// number returns the number in an environment variable, or 0.
func number(name string) uint64 {
	n, _ := strconv.ParseUint(os.Getenv(name), 10, 32)
	return n
}

const fast, twoPhases = "fast", "two phases"

// inBothModes compares a day with the default and without overload control, with two-phase and with fast commits.
func inBothModes(t *testing.T, name string, live func(*testing.T, ...app.ClientOption) []tally) {
	compare := func(mode string, opts ...app.ClientOption) {
		t.Run(name+"/"+mode, func(t *testing.T) {
			on, off := live(t, opts...), live(t, append(opts, app.WithoutOverloadControl())...)
			for i := range on {
				t.Logf("%-11s default: %v; off: %v", on[i].Name, on[i], off[i])
				if why := worse(on[i], off[i]); why != "" {
					t.Errorf("%s: %s", on[i].Name, why)
				}
				checkRecovery(t, on[i], mode)
			}
		})
	}
	compare(fast, app.FastCommits())
	if !testing.Short() {
		compare(twoPhases)
	}
}

// worse says why the default is clearly worse, or returns "".
func worse(on, off tally) string {
	switch {
	case on.OK < on.Need:
		return fmt.Sprintf("only %d calls succeed, and at least %d should", on.OK, on.Need)
	case on.Failed > off.Failed*5/4+(on.OK+on.Failed)/100+3+on.Spare && on.OK < off.OK*11/10:
		return fmt.Sprintf("%d calls fail instead of %d", on.Failed, off.Failed)
	case on.OK+3 < off.OK*4/5:
		return fmt.Sprintf("%d calls succeed instead of %d", on.OK, off.OK)
	case on.P99 > 2*off.P99+100*ms+on.SpareTime && on.OK < off.OK*11/10:
		return fmt.Sprintf("the p99 is %v instead of %v", on.P99, off.P99)
	}
	return ""
}

// A tally sums up the calls of one kind. The percentiles include the calls that failed.
type tally struct {
	Name       string
	OK, Failed int
	// Need is the number of calls that must succeed. Spare more calls may fail, while the client recovers from an outage.
	Need, Spare int
	// SpareTime is how much the p99 may exceed its usual limit, while a slow store has a trial.
	SpareTime time.Duration
	P50, P99  time.Duration
	// Overload is set on a day with a true overload, and Recovery is the time that the client took to recover from it.
	Overload *overload
	Recovery time.Duration
	times    []time.Duration
}

func (t tally) String() string {
	return fmt.Sprintf("%5d ok %5d failed, p50 %v, p99 %v", t.OK, t.Failed, t.P50, t.P99)
}

func (t *tally) add(took time.Duration, err error) {
	t.times = append(t.times, took)
	if err == nil {
		t.OK++
	} else {
		t.Failed++
	}
}

// result returns the tally with its percentiles.
func (t tally) result() tally {
	slices.Sort(t.times)
	t.P50, t.P99 = t.times[len(t.times)/2].Round(ms), t.times[len(t.times)*99/100].Round(ms)
	return t
}
