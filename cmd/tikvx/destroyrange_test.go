package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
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

func TestDestroyRangeCanIgnoreBackups(t *testing.T) {
	t.Parallel()
	at := tikvx.TimestampAt(time.Now().Add(-time.Minute))
	u := cli{t: t, pd: clusterAfterGC(t, false, tikvx.Barrier{Name: "backup-abcdefghijklmnop", TS: at, TTL: time.Hour})}
	u.expect("", "put", "a", "v")
	line := []string{"destroy-range", "--prefix", "a", "--unused-since", "2h", "--yes"}
	status, _, stderr := call(t, append(line, "--pd", u.pd)...)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "--ignore-backups")
	u.expect("", append(line, "--ignore-backups")...)
	u.expect("", "scan")

	status, _, stderr = call(t, "delete-range", "--prefix", "a", "--ignore-backups", "--pd", u.pd)
	require.Equal(t, statusUsage, status)
	require.Contains(t, stderr, "--ignore-backups needs --all-versions")
}

func TestDestroyRangeFreesOnlyAnArchivedKeyspaceByItsPrefix(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: clusterAfterGCWith(t, sim.APIV2, false)}
	u.createShop()
	db, err := tikvx.Open(t.Context(), []string{u.pd})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(t.Context())) }()
	line := strings.Fields("destroy-range --key-format hex --prefix 78000001 --unused-since 2h --pd " + u.pd)
	for _, state := range []tikvx.KeyspaceState{ports.KeyspaceDisabled, ports.KeyspaceArchived} {
		status, _, stderr := callWith(t, "yes\n", line...)
		require.Equal(t, statusUsage, status, stderr)
		require.NoError(t, db.Admin().SetKeyspaceState(t.Context(), "shop", state))
	}
	status, _, stderr := callWith(t, "yes\n", line...)
	require.Equal(t, statusOK, status, stderr)
	require.Contains(t, stderr, "in the archived keyspace shop of the cluster")
}
