package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// secretTexts returns new secrets by the name of their form.
func secretTexts(t *testing.T) map[string]string {
	//lint:ignore SA1019 existing backups have classic keys
	identity, err := age.GenerateX25519Identity()
	require.NoError(t, err)
	texts := certs.KeyTexts(t)
	texts["age"] = identity.String()
	texts["base64 of age"] = base64.StdEncoding.EncodeToString([]byte("# a comment\n" + identity.String() + "\n"))
	return texts
}

// interruptedOutput returns all that a command line prints. The command is interrupted from the start, so that servers
// and jobs end at once.
func interruptedOutput(t *testing.T, args ...string) string {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, stderr bytes.Buffer
	run(ctx, args, streams{in: strings.NewReader(""), out: &out, stderr: &stderr})
	return out.String() + stderr.String()
}

// commandLines returns a command line for each flag and each argument of cmd and its subcommands, with value there.
func commandLines(cmd *cobra.Command, value string) (lines [][]string) {
	path := strings.Fields(cmd.CommandPath())[1:]
	if cmd.Flags().Lookup("listen") != nil {
		path = append(path, "--listen=127.0.0.1:0")
	}
	var args []string
	for _, word := range strings.Fields(cmd.Use)[1:] {
		lines = append(lines, slices.Concat(path, args, []string{value}), slices.Concat(path, args, []string{"--", value}))
		if word == strings.ToUpper(word) && !strings.HasPrefix(word, "[") {
			args = append(args, "a")
		}
	}
	if !cmd.HasParent() {
		lines, path = append(lines, []string{value}), []string{"ping"}
	}
	for _, flag := range flagsOf(cmd.LocalFlags().VisitAll) {
		lines = append(lines, slices.Concat(path, args, []string{"--" + flag.Name + "=" + value}))
	}
	for _, sub := range cmd.Commands() {
		lines = append(lines, commandLines(sub, value)...)
	}
	return lines
}

func TestNoFlagOrArgumentShowsASecret(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(endpointsVariable, cluster(t, sim.Config{}))
	for form, secret := range secretTexts(t) {
		if testing.Short() && form != "PEM" && form != "base64 of DER" {
			continue
		}
		lines := commandLines(rootCommand(&target{}), secret)
		require.Greater(t, len(lines), 100)
		for _, line := range lines {
			certs.RequireHidden(t, secret, interruptedOutput(t, line...))
		}
	}
}

// These flags and variables invite the mistake. Their errors must also show that something was left out.
func TestSecretInPlaceOfAFileIsNotShown(t *testing.T) {
	t.Chdir(t.TempDir())
	files, authority, pd := certs.In("."), certs.New(t), cluster(t, sim.Config{})
	authority.WriteCA(files)
	authority.WritePair(files)
	for _, secret := range secretTexts(t) {
		check := func(args ...string) {
			t.Helper()
			status, out, stderr := call(t, args...)
			require.NotZero(t, status)
			certs.RequireHidden(t, secret, out+stderr)
			require.Regexp(t, `secret not shown|in place of a file name|not the key itself`, stderr)
		}
		for flag, variable := range map[string]string{"ca": caVariable, "cert": certVariable, "key": keyVariable} {
			t.Setenv(caVariable, files.CA)
			t.Setenv(certVariable, files.Cert)
			t.Setenv(keyVariable, files.Key)
			check("ping", "--pd", pd, "--"+flag, secret)
			query := url.Values{"ca": {files.CA}, "cert": {files.Cert}, "key": {files.Key}}
			query.Set(flag, secret)
			check("serve", "--listen=127.0.0.1:0",
				"--tls-ca", query.Get("ca"), "--tls-cert", query.Get("cert"), "--tls-key", query.Get("key"))
			check("ping", "--pd", "tikv://"+pd+"?"+query.Encode())
			t.Setenv(variable, secret)
			check("ping", "--pd", pd)
			certs.RequireHidden(t, secret, interruptedOutput(t, "--help"))
		}
		check("backup", "status", "s3://bucket/shop", "--identity", secret)
		t.Run("variables", func(t *testing.T) {
			t.Setenv("AWS_CA_BUNDLE", secret)
			check("backup", "status", "s3://bucket/shop")
			t.Setenv(endpointsVariable, "tikv://"+pd+"?"+url.QueryEscape(secret))
			check("ping")
		})
	}
}

func TestCredentialsInAURLAreNotShown(t *testing.T) {
	t.Chdir(t.TempDir())
	pd, secret := cluster(t, sim.Config{}), rand.Text()
	for _, address := range []string{
		"s3://user:" + secret + "@bucket/shop", "https://user:" + secret + ",/" + secret + "@" + pd,
		"s3://bucket/shop?secret-access-key=" + secret, `http://user:"` + secret + "@" + pd,
	} {
		for _, args := range [][]string{
			{"ping", "--pd", address}, {"backup", "status", address}, {"load", "--pd", pd, address},
			{"dump", "--pd", pd, "-o", address}, {"backup", "run", "--pd", pd, "dir", "--copy-to", address},
		} {
			status, out, stderr := call(t, args...)
			require.NotZero(t, status, args)
			certs.RequireHidden(t, secret, out+stderr)
		}
	}
	_, _, stderr := call(t, "ping", "--pd", "user:"+secret+",1@"+pd)
	certs.RequireHidden(t, secret, stderr)
}

func TestOnlySecretsAreLeftOut(t *testing.T) {
	secret, pd := certs.KeyTexts(t)["PEM"], cluster(t, sim.Config{})
	_, _, stderr := call(t, "ping", "--pd", pd, "--ca", "/no/such/ca.pem", "--cert", secret, "--key", secret)
	require.Contains(t, stderr, "open /no/such/ca.pem: ")
	status, _, _ := call(t, "put", "--pd", pd, "--", "k", secret)
	require.Zero(t, status)
	_, out, _ := call(t, "get", "--pd", pd, "--", "k")
	require.Contains(t, out, secret)
}

func TestShellDoesNotShowAKeyFileAsACommand(t *testing.T) {
	for _, secret := range secretTexts(t) {
		status, out, stderr := callWith(t, secret, "shell")
		require.NotZero(t, status)
		certs.RequireHidden(t, secret, out+stderr)
	}
}

func TestScanResumesAfterAKeyThatLooksLikeASecret(t *testing.T) {
	t.Setenv(endpointsVariable, cluster(t, sim.Config{}))
	const page = "cache/https://shop.example/list?page_token="
	for _, token := range []string{"b", "c"} {
		status, _, _ := call(t, "put", page+token, "v")
		require.Zero(t, status)
	}
	_, _, stderr := call(t, "scan", "--from", page+"b", "--limit", "1")
	require.Contains(t, stderr, "add --after '"+page+"b';")
}

func TestValuesAfterASecretAreShown(t *testing.T) {
	t.Setenv(endpointsVariable, cluster(t, sim.Config{}))
	secret := secretTexts(t)["base64 of PEM"]
	_, _, stderr := call(t, "put", "k", secret, "--keyspace", "productionshop")
	require.Contains(t, stderr, `"productionshop"`)

	t.Setenv("TIKVX_UNUSED", secret)
	t.Setenv("AWS_UNUSED", "productionshop")
	_, _, stderr = call(t, "ping", "--keyspace", "productionshop")
	require.Contains(t, stderr, `"productionshop"`)
}

func TestPromptShowsBothBoundsButNoSecret(t *testing.T) {
	t.Setenv(endpointsVariable, cluster(t, sim.Config{}))
	const query = "/feed?page_token=hunter2hunter2"
	_, _, stderr := callWith(t, "\n", "delete-range", "--from=a"+query, "--to=z"+query)
	require.Contains(t, stderr,
		"from a/feed?page_token[secret not shown] to before z/feed?page_token[secret not shown] in the cluster")

	_, _, stderr = callWith(t, "\n", "delete-range", "--from=a?token=hunt to before seek")
	require.Contains(t, stderr, "from a?token[secret not shown] to the last key")
}
