package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/ports"
)

// get and scan return the results of put and del, for transactional and for raw keys.
func TestCommandsReadEachOthersWrites(t *testing.T) {
	for _, raw := range []bool{false, true} {
		t.Run(fmt.Sprint("raw=", raw), func(t *testing.T) {
			u := cli{t: t, pd: cluster(t, sim.Config{RawKeys: raw})}
			if raw {
				u.extraArgs = []string{"--raw"}
			}
			u.expect("", "put", "a", "1")
			u.expect("", "put", "b1", "2")
			u.expect("", "put", "b2", "3")
			u.expect("1", "get", "a")
			u.expect("a\t1\nb1\t2\nb2\t3\n", "scan")
			u.expect("b2\t3\nb1\t2\n", "scan", "--prefix", "b", "--reverse")
			u.expect("b1\nb2\n", "scan", "--from", "b", "--keys-only")
			u.expect("a\t1\n", "scan", "--to", "b", "--limit", "1")
			if !raw {
				u.expect("a\t1\nb2\t3\n", "scan", "--sample", "2")
			}
			u.expect("", "del", "a")
			u.expect("", "scan", "--to", "b")

			status, out, stderr := call(t, append([]string{"get", "a", "--pd", u.pd}, u.extraArgs...)...)
			require.Equal(t, 1, status)
			require.Empty(t, out)
			require.Equal(t, "tikvx: key not found\n", stderr, "a real cluster needs no hint")
		})
	}
}

func TestRawPutSetsTTL(t *testing.T) {
	pd := cluster(t, sim.Config{RawKeys: true})
	status, _, stderr := call(t, "put", "k", "v", "--raw", "--ttl", "1h", "--pd", pd)
	require.Zero(t, status, stderr)
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	ttl, err := db.Raw().TTL(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.InDelta(t, time.Hour, ttl, float64(time.Minute))
	require.NoError(t, db.Close(t.Context()))
}

// A command without a cluster must not succeed, nor exit with the status of a missing key.
func TestCommandsNeedACluster(t *testing.T) {
	for _, line := range []string{"put k v", "put k v --raw", "del k", "get k", "scan", "shell"} {
		status, out, stderr := callWith(t, "put k v\ncommit\n", strings.Fields(line)...)
		require.Equal(t, statusUsage, status, line)
		require.Empty(t, out, line)
		require.Regexp(t, `^tikvx: no cluster is named: .*--pd.*"tikvx serve".*\n$`, stderr, line)
	}
}

// TIKVX_PD selects the cluster if --pd is not set.
func TestEnvironmentNamesCluster(t *testing.T) {
	pd, other := cluster(t, sim.Config{}), cluster(t, sim.Config{})
	t.Setenv(endpointsVariable, pd+", "+pd)
	for _, args := range [][]string{{"put", "k", "v"}, {"get", "k"}} {
		status, _, stderr := call(t, args...)
		require.Zero(t, status, stderr)
		require.Empty(t, stderr)
	}
	status, _, _ := call(t, "get", "k", "--pd", other)
	require.Equal(t, 1, status, "--pd comes first")
	status, _, _ = call(t, "get", "k", "--pd", "")
	require.Equal(t, 2, status, "an empty flag is a mistake also here")
	status, out, stderr := call(t, "get", "k", "--timeout", "0")
	require.Zero(t, status, stderr)
	require.Equal(t, "v", out, "0 is no limit")
}

// A key and a value with all 256 byte values round-trip through every output format.
func TestBinaryDataRoundTrips(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	dir := t.TempDir()
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	key := fmt.Sprintf("%x", every)
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	require.NoError(t, os.WriteFile(from, every, 0o600))

	u.expect("", "put", "--key-format", "hex", key, "@"+from)
	u.expect(string(every), "get", "--key-format", "hex", key)
	u.expect(string(every), "get", "--key-format", "hex", key, "-o", "-")
	u.expect(key+"\n", "get", "--key-format", "hex", key, "--hex")
	u.expect(key+"\t"+key+"\n", "scan", "--hex")
	u.expect(fmt.Sprintf(`{"key_hex":"%s","value_hex":"%s"}`+"\n", key, key), "scan", "--json")
	u.expect("", "get", "--key-format", "hex", key, "--output", to)
	copied, err := os.ReadFile(to)
	require.NoError(t, err)
	require.Equal(t, every, copied)
	escaped := string(syntax.AppendEscaped(nil, every, ""))
	u.expect(key+"\n", "get", "--key-format", "escaped", escaped, "--hex")
	u.expect("", "put", "--value-format", "escaped", "k", escaped)
	u.expect(key+"\n", "get", "k", "--hex")

	status, _, _ := call(t, "get", "missing", "-o", to, "--pd", u.pd)
	require.Equal(t, 1, status)
	copied, err = os.ReadFile(to)
	require.NoError(t, err)
	require.Equal(t, every, copied, "a command that fails leaves its file as it was")
}

func TestJSONEscapesUnprintables(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "put", "a\tb", "<é\n\u202e\x1b😀\u0085\U000e0001>")
	const value = `"value":"<é\n\u202e\u001b😀\u0085\udb40\udc01>"`
	u.expect(`{"key":"a\tb",`+value+"}\n", "get", "a\tb", "--json")
	u.expect(`{"key":"a\tb"}`+"\n", "scan", "--json", "--keys-only")
}

// Values can come from standard input, up to the size limit of a transaction's entry.
func TestValuesOfAnySize(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expectWithInput("from\x00standard input\n", "", "put", "k", "-")
	u.expect("from\x00standard input\n", "get", "k", "-o", "-")
	u.expectWithInput("", "", "put", "k", "-", "--literal")
	u.expect("-", "get", "k")
	u.expect("", "put", "k", "@home", "--literal")
	u.expect("@home", "get", "k")
	large := strings.Repeat("0123456789abcdef", 6<<16-1) // the limit is 6 MiB, including the key
	u.expectWithInput(large, "", "put", "k", "-")
	u.expect(large, "get", "k")

	status, _, stderr := callWith(t, large+large, "put", "k", "-", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, stderr, "too large (entry)")
	status, _, stderr = call(t, "put", "k", "@no/such", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Regexp(t, `^tikvx: VALUE: file "no/such": .*; add --literal if "@no/such" is the value`, stderr)
}

// Input in the text, hex and escaped formats is accepted with a byte-order mark, in UTF-16, and with CRLF.
func TestEditorEncodingsAreAccepted(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	utf16 := func(text string, high, low int) string {
		b := make([]byte, 2*len(text))
		for i := range len(text) {
			b[2*i+high], b[2*i+low] = 0, text[i]
		}
		return string(b)
	}
	for _, c := range []struct{ format, text, want string }{
		{"text", "one\r\ntwo\r\n", "one\ntwo"}, {"hex", "6F6e 65\r\n0a 74776f\r\n", "one\ntwo"},
		{"hex", "0x6f6e650a74776f", "one\ntwo"}, {"escaped", `one\n\x74wo` + "\r\n", "one\ntwo"},
	} {
		for _, saved := range []string{
			c.text, strings.TrimSpace(c.text), "\xef\xbb\xbf" + c.text, strings.ReplaceAll(c.text, "\r", ""),
			"\xff\xfe" + utf16(c.text, 1, 0), "\xfe\xff" + utf16(c.text, 0, 1),
		} {
			u.expectWithInput(saved, "", "put", "k", "-", "--value-format", c.format)
			u.expect(c.want, "get", "k", "-o", "-")
		}
	}
	for _, c := range []struct{ format, input, want string }{
		{"text", "\xe9t\xe9", "not text in UTF-8"}, {"text", "\xff\xfea", "not text in UTF-8"},
		{"hex", "6g", `'g' is not a hexadecimal digit`}, {"hex", "666", "an odd number"},
		{"escaped", `a\qb`, `invalid escape at "\\qb"; a backslash is written \\`},
		{"base64", "a", `unknown format "base64"`},
	} {
		status, _, stderr := callWith(t, c.input, "put", "k", "-", "--value-format", c.format, "--pd", u.pd)
		require.Equal(t, 2, status)
		require.Contains(t, stderr, "VALUE from standard input: "+c.want)
	}
	status, _, stderr := callWith(t, "\xef\xbb\xbftext", "put", "k", "-", "--pd", u.pd)
	require.Zero(t, status)
	require.Contains(t, stderr, "begins with the byte-order mark")
	u.expect("\xef\xbb\xbftext", "get", "k", "-o", "-")
}

func TestRawWriteAmongTxnKeysNeedsAFlag(t *testing.T) {
	pd := cluster(t, sim.Config{})
	u := cli{t: t, pd: pd, extraArgs: []string{"--raw"}}
	u.expect("", "put", "k", "v")
	cli{t: t, pd: pd}.expect("", "put", "t", "v", "--mix-kinds")
	for _, line := range []string{
		"put k w --raw", "del k --raw", "raw cas k w --old v", "delete-range --raw --all --yes", "raw coprocessor sum x",
	} {
		status, _, stderr := call(t, append(strings.Fields(line), "--pd", pd)...)
		require.Equal(t, statusUsage, status, line)
		require.Regexp(t, "nothing was changed: the cluster has transactional keys.* --mix-kinds", stderr)
		status, _, stderr = call(t, strings.Fields(line+" --mix-kinds --help")...)
		require.Zero(t, status, stderr)
		u.expect("k\tv\n", "scan")
	}
	u.expect("", "del", "k", "--mix-kinds")
	u.expect("", "scan")
}

// The commit record of a write that lacks --raw would make every later raw write fail.
func TestTxnWriteAmongRawKeysNeedsAFlag(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV1, RawKeys: true, Splits: [][]byte{[]byte("t")}})}
	u.expect("", "put", "--raw", "session/7", "ada")
	for line, input := range map[string]string{
		"del session/7": "", "put session/7 bob": "", "put user/1 bob": "", "shell": "del session/7\ncommit",
		"delete-range --prefix session/ --yes": "", "delete-range --all --all-versions --yes": "",
		"destroy-range --all --unused-since 0s --yes": "", fmt.Sprintf("outcome %d-73", uint64(u.timestamp())): "",
		"flashback --all --at 0s --yes --job " + filepath.Join(t.TempDir(), "job.json"): "",
	} {
		status, _, stderr := callWith(t, input, strings.Fields(line+" --pd "+u.pd)...)
		require.Equal(t, statusUsage, status, "%s: %s", line, stderr)
		require.Regexp(t, "nothing was changed: the cluster's first regions have only raw keys; add --raw.* --mix-kinds",
			stderr)
		status, _, stderr = call(t, strings.Fields(line+" --mix-kinds --help")...)
		require.Zero(t, status, stderr)
	}
	u.expect("", "put", "--raw", "session/8", "bob")
	u.expect("ada", "get", "--raw", "session/7")
	u.expectWithInput("put user/1 ada\ncommit", "", "shell", "--mix-kinds")
	u.expect("", "put", "session/9", "a cluster with both kinds accepts transactions")
}

// A raw scan returns the long values of transactions, also before their commit.
func TestLongValuesAreNoRawKeys(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV1})}
	u.expect("", "put", "--raw", "--key-format", "escaped", `k\x00\x00\x00\x00\x00\x00\x00\xf8start_ts`, "a long value")
	u.expect("", "put", "other", "v")
}

func TestRawWriteChecksItsOwnRegions(t *testing.T) {
	t.Parallel()
	var splits [][]byte
	for c := byte('a'); c <= 'u'; c++ {
		splits = append(splits, []byte{c})
	}
	u := cli{t: t, pd: cluster(t, sim.Config{Splits: splits})}
	u.expect("", "delete-range", "--raw", "--all", "--yes")
	u.expect("", "put", "user/1", "ada")
	for _, line := range []string{
		"put user/2 w --raw", "del user/2 --raw", "raw cas user/2 w --absent", "delete-range --raw --all --yes",
		"raw coprocessor sum x",
	} {
		status, _, stderr := call(t, append(strings.Fields(line), "--pd", u.pd)...)
		require.Equal(t, statusUsage, status, line)
		require.Contains(t, stderr, "the cluster has transactional keys", line)
	}
	u.expect("", "scan", "--raw")
}

func TestRawWriteFailsIfItsRegionCannotBeChecked(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	require.NoError(t, w.Script("lose-reply verb=RawScan times=1000"))
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, _, stderr := call(t, "put", "k", "v", "--raw", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, 3, status)
	require.Contains(t, stderr, "nothing was changed: the read that checks for transactional keys has failed")
}

func TestKeyspaceHoldsBothKindsOfKeys(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV2}), extraArgs: []string{"--keyspace", "DEFAULT"}}
	u.expect("", "put", "t", "v")
	u.expect("", "put", "k", "v", "--raw")
}

func TestPing(t *testing.T) {
	w, err := sim.New(sim.Config{Stores: 1})
	require.NoError(t, err)
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	cli{t: t, pd: c.PD()}.expect("ok\n", "ping")
	cli{t: t, pd: c.PD()}.expect(`{"ok":true,"cluster":"7000001"}`+"\n", "ping", "--json")

	c.Do(func(w *sim.World) { w.Crash(w.Stores()[0].ID) })
	status, out, stderr := call(t, "ping", "--pd", c.PD())
	require.Equal(t, 3, status)
	require.Empty(t, out)
	require.Regexp(t, `^tikvx: ping: unavailable: no store is healthy.*127\.0\.0\.1:\d+.*\(are the stores up, and`,
		stderr)
}

// --resource-group selects the command's resource group, which must exist.
func TestResourceGroupFlag(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	w.SetResourceGroup(ports.ResourceGroup{Name: "shop", FillRate: 1000})
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	u := cli{t: t, pd: c.PD()}
	u.expect("", "put", "k", "v", "--resource-group", "shop")
	status, _, stderr := call(t, "put", "k", "v", "--resource-group", "none", "--pd", u.pd)
	require.Equal(t, 5, status)
	require.Contains(t, stderr, `PD knows no resource group "none"`)
}

// If every response to a write is lost until the timeout, the exit status is 4, although the write was applied.
func TestUnknownOutcomeHasOwnStatus(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	require.NoError(t, w.Script("lose-reply verb=Prewrite times=1000"), "a small write is committed with it")
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, _, stderr := call(t, "put", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, 4, status, stderr)
	require.Contains(t, stderr, `outcome unknown (the write may have happened: check with "tikvx outcome `)
	cli{t: t, pd: c.PD()}.expect("v", "get", "k")
}
