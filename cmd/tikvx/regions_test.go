package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// Keys are escaped, so that they cannot affect the terminal or break the table.
func TestRegionsCommand(t *testing.T) {
	cfg := sim.Config{Splits: [][]byte{[]byte("a\n\x1b[2J"), []byte("m"), []byte("\xff")}}
	u := cli{t: t, pd: cluster(t, cfg)}
	status, out, stderr := call(t, "regions", "--pd", u.pd)
	require.Zero(t, status, stderr)
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n")
	require.Len(t, lines, 5)
	require.Regexp(t, `^region +leader +stores +start +end$`, lines[0])
	require.Regexp(t, `^\d+ +[123] +\d,\d,\d +a\\n\\x1b\[2J$`, lines[1])
	require.Regexp(t, `^\d+ +[123] +\d,\d,\d +a\\n\\x1b\[2J +m$`, lines[2])
	require.Regexp(t, `^\d+ +[123] +\d,\d,\d +m +\\xff$`, lines[3])
	require.Regexp(t, `^\d+ +[123] +\d,\d,\d +\\xff *$`, lines[4])

	status, out, stderr = call(t, "regions", "--pd", u.pd, "--from", "b", "--to", "z", "--json")
	require.Zero(t, status, stderr)
	require.Regexp(t, `^\{"region":\d+,"version":\d+,"conf_ver":\d+,"leader":[123],"stores":\[\d,\d,\d\],`+
		`"start":"a\\n\\u001b\[2J","end":"m"\}\n\{"region":.*,"start":"m","end_hex":"ff"\}\n$`, out)

	raw := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true, Splits: [][]byte{[]byte("m")}})}
	status, out, stderr = call(t, "regions", "--raw", "--prefix", "z", "--pd", raw.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `\n\d+ .* m *\n$`, out)
}

// With --buckets each bucket is printed as a line, with its region.
func TestBucketsCommand(t *testing.T) {
	w, err := sim.New(sim.Config{BucketKeys: 2, RawKeys: true})
	require.NoError(t, err)
	db, _, err := embed.Tasks(w, "writer", 0)
	require.NoError(t, err)
	w.Go("writer", func(*sim.Task) {
		for _, k := range []string{"a", "b", "c", "d"} {
			require.NoError(t, db.Raw().Put(context.Background(), []byte(k), nil))
		}
		w.RefreshBuckets(w.Regions()[0].ID)
	})
	w.Run(w.Now().Add(time.Minute), func() bool { return false })
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, out, stderr := call(t, "regions", "--raw", "--buckets", "--pd", c.PD())
	require.Zero(t, status, stderr)
	require.Regexp(t, `^region .*\n(\d+) .* c\n(\d+) .* c *\n$`, out)
	status, out, stderr = call(t, "regions", "--raw", "--buckets", "--from", "x", "--json", "--pd", c.PD())
	require.Zero(t, status, stderr)
	require.Regexp(t, `^\{"region":\d+,.*,"start":"c","end":""\}\n$`, out)
}

func TestStoresCommand(t *testing.T) {
	pd := cluster(t, sim.Config{})
	status, out, stderr := call(t, "stores", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^cluster 7000001\n\nstore +address +state +free space +labels\n`+
		`1 +127.0.0.1:\d+ +up +512.0 of 1024.0 GiB.*\n2 .*\n3 .*\n$`, out)
	status, out, stderr = call(t, "stores", "--json", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^\{"cluster":"7000001","stores":\[\{"store":1,"address":"127.0.0.1:\d+","state":"up",`+
		`"last_heartbeat":"\S+Z","capacity_bytes":1099511627776,`+
		`"used_bytes":549755813888,"available_bytes":549755813888`, out)
}

// "stores" marks a store whose last heartbeat is old.
func TestStoreWithOldHeartbeatIsMarked(t *testing.T) {
	now := tikvx.TimestampAt(time.Unix(1_800_000_000, 0))
	var out strings.Builder
	require.NoError(t, printStores(&target{out: &out}, 1, []tikvx.Store{
		{ID: 1, LastHeartbeat: tikvx.TimestampAt(now.Time().Add(-10 * time.Second))},
		{ID: 2, LastHeartbeat: tikvx.TimestampAt(now.Time().Add(-time.Hour))}, {ID: 3},
	}, now))
	require.Regexp(t, `\n1 +up +unknown.*\n2 +up, silent for 1h +unknown.*\n3 +up +unknown`, out.String())
}

func TestSplitCommand(t *testing.T) {
	pd := cluster(t, sim.Config{})
	status, out, stderr := call(t, "split", "m", `z\n`, "--key-format", "escaped", "--scatter", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Empty(t, out)
	// --scatter waits until PD knows the new regions
	status, out, stderr = callWith(t, "a\r\nm\n", "split", "-", "--scatter", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Empty(t, out)
	status, out, stderr = call(t, "split", "m", "--json", "--pd", pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^\{"region":\d+,.*,"start":"m","end":"z\\n"\}\n$`, out)
	_, out, _ = call(t, "regions", "--pd", pd)
	require.Regexp(t, `^region +leader .*\n.* a\n.* a +m\n.* m +z\\n\n.* z\\n +\n$`, out)
	for line, want := range map[string]string{
		"split":                    "usage: tikvx split KEY... ",
		"split m --no-wait":        "--no-wait needs --scatter",
		"split m --key-format hex": `KEY 1: 'm' is not a hexadecimal digit`,
	} {
		status, _, stderr = call(t, strings.Fields(line+" --pd "+pd)...)
		require.Equal(t, 2, status)
		require.Contains(t, stderr, want)
	}
	status, _, stderr = callWith(t, "\n\n", "split", "-", "--pd", pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "standard input is empty")
}
