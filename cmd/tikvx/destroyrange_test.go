package main

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
)

// The first call is rejected, and prints the timestamp that the second call needs. The second call needs confirmation.
func TestDestroyRangeNeedsTwoCalls(t *testing.T) {
	pd := cluster(t, sim.Config{})
	status, _, stderr := call(t, "destroy-range", "--pd", pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "no range is named: select keys with --prefix, with --from and --to, or with --all")
	status, _, stderr = call(t, "destroy-range", "--prefix", "a\n", "--pd", pd)
	require.Equal(t, 5, status)
	since := regexp.MustCompile(`--unused-since (\d+) when`).FindStringSubmatch(stderr)
	require.Len(t, since, 2, stderr)
	line := []string{"destroy-range", "--prefix", "a\n", "--unused-since", since[1], "--pd", pd}
	status, _, stderr = callWith(t, "no\n", line...)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, `this will destroy all keys from a\n to before a\v in the cluster at `+pd+`; type yes`)
	require.Contains(t, stderr, `nothing was changed: the answer was "no", and only yes confirms`)
	status, _, stderr = callWith(t, "yes\n", line...)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "blocked: snapshots can still read the range")

	status, out, _ := call(t, "destroy-range", "--prefix", "a", "--json", "--pd", pd)
	require.Equal(t, 5, status)
	require.Regexp(t, `^{"done":false,"unused_since":"\d+"}\n$`, out)
	pd = clusterAfterGC(t, false) // the GC safe point is an hour old
	old := fmt.Sprint(uint64(tikvx.TimestampAt(time.Now().Add(-2 * time.Hour))))
	cli{t: t, pd: pd}.expect(`{"done":true}`+"\n", "destroy-range", "--all", "--unused-since", old, "--yes", "--json")
}
