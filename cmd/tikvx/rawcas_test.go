package main

import (
	"bytes"
	"context"
	"io"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

func TestCompareAndSwapReportsResultInExitStatus(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true})}
	fails := func(reason, wantOut string, args ...string) {
		t.Helper()
		status, out, stderr := call(t, append([]string{"raw", "cas", "k", "--pd", u.pd}, args...)...)
		require.Equal(t, 1, status, stderr)
		require.Equal(t, wantOut, out)
		require.Equal(t, "tikvx: not swapped: the key "+reason+"\n", stderr)
	}
	fails("does not exist", `{"swapped":false}`+"\n", "1", "--old", "", "--json")
	u.expect("", "raw", "cas", "k", "1", "--absent")
	fails("exists", "", "2", "--absent")
	fails("does not have the expected value", `{"swapped":false,"previous":"1"}`+"\n", "2", "--old", "0", "--json")
	u.expectWithInput("1", `{"swapped":true,"previous":"1"}`+"\n", "raw", "cas", "k", "2", "--old", "-", "--json")
	u.expect("2", "get", "--raw", "k")
	u.expect("", "put", "--raw", "k", "3")
	fails("does not have the expected value", "", "--old", "2", "--delete")
	u.expect("", "raw", "cas", "k", "--old", "3", "--delete")
	u.expect("0\n", "count", "--raw")
}

// The swap is applied, its response is lost, and then the command's context ends.
func TestSwapWithLostResponseIsUnknown(t *testing.T) {
	pd := clusterWithFaults(t, sim.Config{RawKeys: true}, "lose-reply verb=RawCompareAndSwap").PD()
	ctx, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		defer cancel()
		get := []string{"get", "--raw", "k", "--pd", pd}
		for status := statusNotFound; status == statusNotFound; {
			status = run(ctx, get, streams{out: io.Discard, stderr: io.Discard})
		}
	})
	var out, stderr bytes.Buffer
	args := []string{"raw", "cas", "k", "v", "--absent", "--json", "--pd", pd}
	status := run(ctx, args, streams{out: &out, stderr: &stderr})
	cancel()
	reader.Wait()
	require.Equal(t, statusUnknown, status, &stderr)
	require.Empty(t, out.String())
	require.Contains(t, stderr.String(), "the swap may have happened")
}

func TestRawWritesAreAtomicByDefault(t *testing.T) {
	for _, cmd := range []*cobra.Command{putCommand(&target{}), delCommand(&target{}), loadCommand(&target{})} {
		require.Equal(t, "false", cmd.Flag("unordered").DefValue, cmd.Name())
	}
}

func TestUnorderedFlagSelectsUnorderedWrites(t *testing.T) {
	db, _, err := embed.Open(sim.Config{RawKeys: true})
	require.NoError(t, err)
	defer db.Close(context.Background())
	for _, unordered := range []unorderedFlag{false, true} {
		view := db.Raw(unordered.options()...)
		_, err := view.PutIfAbsent(t.Context(), []byte("k"), []byte("v")) // needs the atomic mode
		require.Equal(t, bool(unordered), err != nil, err)
	}
}

// Zero would mean that the key never expires.
func TestRawTTLPrintsTheLastSecondAsAMillisecond(t *testing.T) {
	w, err := sim.New(sim.Config{RawKeys: true})
	require.NoError(t, err)
	w.Intercept(ports.VerbRawGetKeyTTL, func(x *sim.Exchange) { x.Answer(&ports.RawGetKeyTTLReply{TTL: 1}) })
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	defer c.Close()
	cli{t: t, pd: c.PD()}.expect("0.001\n", "raw", "ttl", "k")
}

func TestRawTTLPrintsSeconds(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: true})}
	u.expect("", "put", "--raw", "put", "v", "--ttl", "7d")
	u.expect("", "raw", "cas", "swapped", "v", "--absent", "--ttl", "7d")
	for _, key := range []string{"put", "swapped"} {
		_, out, stderr := call(t, "raw", "ttl", key, "--pd", u.pd)
		seconds, err := strconv.Atoi(strings.TrimSpace(out))
		require.NoError(t, err, stderr)
		require.InDelta(t, 7*24*3600, seconds, 600)
	}
	u.expect("", "put", "--raw", "forever", "v")
	u.expect(`{"ttl_seconds":0}`+"\n", "raw", "ttl", "forever", "--json")
	status, _, stderr := call(t, "raw", "ttl", "missing", "--pd", u.pd)
	require.Equal(t, statusNotFound, status, stderr)
}

func TestCompareAndSwapRejectsInvalidFlags(t *testing.T) {
	requireErrors(t, map[string]string{
		"raw ttl k":                               `2 ^no cluster is named`,
		"raw cas k v --absent":                    `2 ^no cluster is named`,
		"raw cas k v":                             `2 ^exactly one of --old and --absent`,
		"raw cas k v --old a --absent":            `2 ^exactly one of --old and --absent`,
		"raw cas k a b":                           `2 ^usage: tikvx raw cas KEY VALUE, with --old .*, put it in quotes`,
		"raw cas k v --old a --delete":            `2 ^usage: tikvx raw cas KEY --old VALUE --delete`,
		"raw cas k --absent --delete":             `2 ^--delete cannot be used with --absent or --ttl`,
		"raw cas k - --old -":                     `2 ^only one of VALUE and --old`,
		"raw cas k 00 --old x --value-format hex": `2 ^--old: `,
		"put k v --unordered":                     `2 ^--unordered needs --raw`,
		"del k --unordered":                       `2 ^--unordered needs --raw`,
	})
}
