package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

func TestRawCommands(t *testing.T) {
	w, err := sim.New(sim.Config{RawKeys: true, Splits: [][]byte{[]byte("c")}})
	require.NoError(t, err)
	w.InstallPlugin("count", func(pairs []ports.Pair, data []byte) ([]byte, error) {
		return fmt.Appendf(nil, "%s%d\n", data, len(pairs)), nil
	})
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	u := cli{t: t, pd: c.PD()}
	for _, k := range []string{"a", "b", "c", "d\n"} {
		u.expect("", "put", k, "v"+k, "--raw")
	}

	u.expect("a\tva\nd\n\tvd\n\n", "raw", "scan-ranges", "a", "b", "d", "")
	u.expect("61\n640a\n", "raw", "scan-ranges", "a", "b", "", "", "--limit", "1", "--keys-only", "--reverse", "--hex")
	u.expect("", "raw", "scan-ranges", "x", "y")

	status, out, stderr := call(t, "raw", "checksum", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `^checksum +pairs +bytes\n[0-9a-f]{16} +4 +14\n$`, out)
	status, out, stderr = call(t, "raw", "checksum", "--from", "x", "--json", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Equal(t, `{"checksum":"0000000000000000","pairs":0,"bytes":0}`+"\n", out)

	u.expect("n=2\nn=2\n", "raw", "coprocessor", "count", "n=")
	u.expect(`{"answer":"2\n"}`+"\n"+`{"answer":"1\n"}`+"\n", "raw", "coprocessor", "count", "", "--to", "d", "--json")
	status, _, stderr = call(t, "raw", "coprocessor", "none", "", "--pd", u.pd)
	require.NotZero(t, status)
	require.Regexp(t, `^tikvx: raw coprocessor: `, stderr)
}
