package main

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// TestDeleteRangeCommand: nothing is deleted without a yes. Versions stay for snapshots unless they are meant, too.
func TestDeleteRangeCommand(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{Splits: [][]byte{[]byte("b")}})}
	for _, k := range []string{"a1", "a2", "b1", "c"} {
		u.sees("", "put", k, "v")
	}
	status, _, problems := callWith(t, "\n", "delete-range", "--prefix", "a", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, problems,
		"this will delete all keys from a to before b in the cluster at "+u.pd+"; type yes to go on")
	u.sees("2 keys deleted\n", "delete-range", "--prefix", "a", "--yes")
	status, out, _ := call(t, "versions", "a1", "--pd", u.pd)
	require.Zero(t, status)
	require.Regexp(t, ` delete .*\n.* put +v\n$`, out)

	u.sees("all versions deleted in 2 regions\n", "delete-range", "--to", "c", "--all-versions", "--yes")
	u.sees("c\tv\n", "scan")
	status, _, _ = call(t, "versions", "a1", "--pd", u.pd)
	require.Equal(t, 1, status)
	u.sees(`{"done":true,"regions":2,"keys":1}`+"\n", "delete-range", "--all", "--yes", "--json")

	raw := user{t: t, pd: cluster(t, sim.Config{RawKeys: true}), more: []string{"--raw"}}
	raw.sees("", "put", "k", "v")
	raw.sees(`{"done":true}`+"\n", "delete-range", "--all", "--yes", "--json")
	raw.sees("", "scan")
}

// TestEmptyBoundInAnyNotation: "0x$KEY" with an unset variable, or a line without a key, is not the range of all keys.
func TestEmptyBoundInAnyNotation(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	u.sees("", "put", "k", "v")
	for _, command := range [][]string{{"delete-range"}, {"destroy-range"}, {"flashback", "--cancel", "7"}} {
		for _, bounds := range [][]string{
			{"--key-format", "hex", "--prefix", "0x"},
			{"--key-format", "hex", "--from", " ", "--to", "6c"},
			{"--key-format", "hex", "--from", "61", "--to", "0x"},
			{"--key-format", "escaped", "--prefix", "\r\n"},
			{"--from", "a", "--to", ""},
		} {
			status, _, problems := call(t, slices.Concat(command, bounds, []string{"--yes", "--pd", u.pd})...)
			require.Equal(t, statusUsage, status, "%q %q", command, bounds)
			require.Contains(t, problems, "is empty; leave the flag out for no bound")
		}
	}
	u.sees("k\tv\n", "scan")
}

// TestUnansweredQuestion: a question that --timeout or a signal ends says that nothing was done.
func TestUnansweredQuestion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, keyboard := io.Pipe()
		defer keyboard.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		asking := target{streams: streams{in: in, problems: io.Discard}}
		err := asking.confirm(ctx, "delete")
		require.Equal(t, "nothing was changed: no answer within --timeout (see tikvx delete-range --help)",
			explain(err, "tikvx delete-range", false))

		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		err = asking.confirm(ctx, "delete")
		require.Equal(t, "nothing was changed: context canceled (interrupted)", explain(err, "tikvx delete-range", false))
	})
}

// TestUnfinishedJobs: there is nothing to read before a job over a range is repeated.
func TestUnfinishedJobs(t *testing.T) {
	err := &tikvx.Error{Op: "job", Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown}
	for _, command := range []string{"delete-range", "destroy-range", "locks", "split"} {
		require.Contains(t, explain(err, "tikvx "+command, false), "(a part may be done: the same command does the rest)")
	}
}
