package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestExternalTimestampCommand(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("0  never\n", "external-timestamp")
	u.expect(`{"ts":"0"}`+"\n", "external-timestamp", "--json")
	const ts = "419430400000000000"
	u.expect(ts+"  2020-09-13T12:26:40Z\n", "external-timestamp", "set", ts)
	u.expect(`{"ts":"`+ts+`","time":"2020-09-13T12:26:40Z"}`+"\n", "external-timestamp", "--json")
	status, _, stderr := call(t, "external-timestamp", "set", "2020-01-01T00:00:00Z", "--pd", u.pd)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, "the external timestamp is already greater")
}
