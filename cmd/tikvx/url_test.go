package main

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

func TestURLNamesTheCluster(t *testing.T) {
	pd := cluster(t, sim.Config{Keyspaces: []ports.Keyspace{{ID: 1, Name: "app"}, {ID: 2, Name: "other"}}})
	url := "tikv://" + pd + "," + pd + "?keyspace=app"
	status, _, stderr := call(t, "put", "k", "v", "--pd", url)
	require.Zero(t, status, stderr)
	for _, flags := range [][]string{{"--pd", pd, "--keyspace", "app"}, {"--pd", url, "--keyspace", "app"}} {
		_, out, stderr := call(t, append([]string{"get", "k"}, flags...)...)
		require.Equal(t, "v", out, stderr)
	}
	status, _, stderr = call(t, "get", "k", "--pd", url, "--keyspace", "other")
	require.NotZero(t, status)
	require.Contains(t, stderr, "--keyspace contradicts the URL of --pd")
	status, _, stderr = call(t, "get", "k", "--pd", url+"&tls=on")
	require.NotZero(t, status)
	require.Contains(t, stderr, `--pd: parameter "tls" is unknown`)
	_, _, stderr = call(t, "get", "k", "--pd", url+"&ca=missing.pem")
	require.Contains(t, stderr, "missing.pem")

	t.Setenv(endpointsVariable, url)
	_, out, stderr := call(t, "get", "k")
	require.Equal(t, "v", out, stderr)
	_, _, stderr = call(t, "get", "k", "--keyspace", "other")
	require.Contains(t, stderr, "not found", "a flag overrides the environment")
}

func TestTLSFilesComeFromFlagThenURLThenEnvironment(t *testing.T) {
	t.Setenv(caVariable, "variable-ca.pem")
	t.Setenv(certVariable, "variable-cert.pem")
	t.Setenv(keyVariable, "variable-key.pem")
	target := target{cert: "flag-cert.pem"}
	require.NoError(t, target.resolveURL(&cobra.Command{}, endpointsVariable, "tikv://pd:2379?ca=url-ca.pem"))
	require.Equal(t, []string{keyVariable}, target.applyTLSVariables())
	require.Equal(t, "url-ca.pem flag-cert.pem variable-key.pem", target.ca+" "+target.cert+" "+target.key)

	status, _, stderr := call(t, "ping", "--pd", cluster(t, sim.Config{}))
	require.Equal(t, statusUsage, status, stderr)
	require.Regexp(t,
		`^tikvx: cannot use the TLS files, including those from TIKVX_CA and TIKVX_CERT and TIKVX_KEY: .*variable-`, stderr)
}
