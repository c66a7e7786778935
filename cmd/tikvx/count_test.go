package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestCountCoversRangeAcrossRegions(t *testing.T) {
	for _, raw := range []bool{false, true} {
		u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: raw, Splits: [][]byte{[]byte("b2"), []byte("c"), []byte("x")}})}
		if raw {
			u.extraArgs = []string{"--raw"}
		}
		u.expect("0\n", "count")
		for _, key := range []string{"a", "b1", "b2", "b3", "c"} {
			u.expect("", "put", key, "v")
		}
		u.expect("5\n", "count")
		u.expect("3\n", "count", "--prefix", "b", "--parallel", "1")
		u.expect("2\n", "count", "--from", "6232", "--to", "63", "--key-format", "hex")
		u.expect("1\n", "count", "--prefix", "b", "--after", "b2")
		u.expect("0\n", "count", "--prefix", "b", "--after", "z")
		status, _, stderr := call(t, append([]string{"count", "--from", "b", "--to", "a", "--pd", u.pd}, u.extraArgs...)...)
		require.Equal(t, statusUsage, status, stderr)
	}
}

func TestCountReadsOneTimestampAndLeavesNoBarrier(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a", "v")
	_, out, _ := call(t, "count", "--json", "--pd", u.pd)
	require.Regexp(t, `^{"keys":1,"ts":"\d+"}\n$`, out)
	u.expect("", "put", "b", "v")
	u.expect(out, "count", "--json", "--at", strings.Split(out, `"`)[5])
	u.expect("2\n", "count")
	u.expect("", "barriers", "--json")
	requireErrors(t, map[string]string{
		"count":               `2 ^no cluster is named`,
		"count --raw --at 5m": `2 ^--at and --raw cannot be used together`,
	})
}
