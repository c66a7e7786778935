package main

import (
	"context"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Nothing is deleted without confirmation. Old versions remain unless --all-versions is set.
func TestDeleteRangeNeedsConfirmation(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{Splits: [][]byte{[]byte("b")}})}
	for _, k := range []string{"a1", "a2", "b1", "c"} {
		u.expect("", "put", k, "v")
	}
	status, _, stderr := callWith(t, "\n", "delete-range", "--prefix", "a", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr,
		"this will delete all keys from a to before b in the cluster at "+u.pd+"; type yes to continue")
	u.expect("2 keys deleted\n", "delete-range", "--prefix", "a", "--yes")
	status, out, _ := call(t, "versions", "a1", "--pd", u.pd)
	require.Zero(t, status)
	require.Regexp(t, ` delete .*\n.* put +v\n$`, out)

	u.expect("all versions deleted in 2 regions\n", "delete-range", "--to", "c", "--all-versions", "--yes")
	u.expect("c\tv\n", "scan")
	status, _, _ = call(t, "versions", "a1", "--pd", u.pd)
	require.Equal(t, 1, status)
	u.expect(`{"done":true,"regions":2,"keys":1}`+"\n", "delete-range", "--all", "--yes", "--json")

	raw := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true}), extraArgs: []string{"--raw"}}
	raw.expect("", "put", "k", "v")
	raw.expect(`{"done":true}`+"\n", "delete-range", "--all", "--yes", "--json")
	raw.expect("", "scan")
}

func TestSkipLockScanScansOnlyTheRange(t *testing.T) {
	var trace strings.Builder
	c := clusterWithFaults(t, sim.Config{Splits: [][]byte{[]byte("m")}, Trace: &trace}, "")
	u := cli{t: t, pd: c.PD(), extraArgs: []string{"--prefix", "a", "--all-versions", "--yes"}}
	scanned := func() (regions []string) {
		c.Do(func(*sim.World) { regions = regexp.MustCompile(`ScanLock r\d+`).FindAllString(trace.String(), -1) })
		slices.Sort(regions)
		return slices.Compact(regions)
	}
	u.expect("all versions deleted in 1 regions\n", "delete-range", "--skip-lock-scan")
	require.Len(t, scanned(), 1)
	u.expect("all versions deleted in 1 regions\n", "delete-range")
	require.Len(t, scanned(), 2)

	status, _, stderr := call(t, "delete-range", "--all", "--skip-lock-scan")
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "--skip-lock-scan needs --all-versions")
}

func TestFailedLockScanNamesTheFlagThatOmitsIt(t *testing.T) {
	c := clusterWithFaults(t, sim.Config{Splits: [][]byte{[]byte("m")}}, "")
	c.Do(func(w *sim.World) {
		w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) {
			if x.Request.(*ports.ScanLockRequest).Range.Contains([]byte("z")) {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
			}
		})
	})
	args := []string{"delete-range", "--prefix", "a", "--all-versions", "--yes"}
	status, _, stderr := call(t, append(args, "--pd", c.PD())...)
	require.NotZero(t, status)
	require.Contains(t, stderr, "nothing was deleted); --skip-lock-scan omits the scan, and is safe only if")
	cli{t: t, pd: c.PD()}.expect("all versions deleted in 1 regions\n", append(args, "--skip-lock-scan")...)
}

// A bound that decodes to the empty key, such as "0x$KEY" with an unset variable, must not mean all keys.
func TestEmptyBoundIsRejectedInAnyNotation(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "k", "v")
	for _, command := range [][]string{{"delete-range"}, {"destroy-range"}, {"flashback", "--cancel", "7"}} {
		for _, bounds := range [][]string{
			{"--key-format", "hex", "--prefix", "0x"},
			{"--key-format", "hex", "--from", " ", "--to", "6c"},
			{"--key-format", "hex", "--from", "61", "--to", "0x"},
			{"--key-format", "escaped", "--prefix", "\r\n"},
			{"--from", "a", "--to", ""},
		} {
			status, _, stderr := call(t, slices.Concat(command, bounds, []string{"--yes", "--pd", u.pd})...)
			require.Equal(t, statusUsage, status, "%q %q", command, bounds)
			require.Contains(t, stderr, "is empty; if you want no bound, leave the flag out")
		}
	}
	u.expect("k\tv\n", "scan")
}

// If --timeout or a signal interrupts the confirmation prompt, the error says that nothing was changed.
func TestInterruptedPromptChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, keyboard := io.Pipe()
		defer keyboard.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		asking := target{in: in, stderr: io.Discard}
		err := asking.confirm(ctx, "delete")
		require.Equal(t,
			"nothing was changed: the confirmation was not given within --timeout (see tikvx delete-range --help)",
			explain(err, "tikvx delete-range"))

		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		err = asking.confirm(ctx, "delete")
		require.Equal(t, "nothing was changed: context canceled (interrupted)", explain(err, "tikvx delete-range"))
	})
}

// After an unknown outcome of a range command, the hint is to repeat the command, not to read first.
func TestUnfinishedJobCanBeRepeated(t *testing.T) {
	err := &tikvx.Error{Op: "job", Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown}
	for _, command := range []string{"delete-range", "destroy-range", "locks", "split"} {
		require.Contains(t, explain(err, "tikvx "+command), "(it may be partly done: run the command again to finish)")
	}
}
