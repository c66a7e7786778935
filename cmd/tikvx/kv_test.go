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
	"github.com/tikvx/tikvx/ports"
)

// What one command writes the next one reads, for both kinds of keys.
func TestKeys(t *testing.T) {
	for _, raw := range []bool{false, true} {
		t.Run(fmt.Sprint("raw=", raw), func(t *testing.T) {
			u := user{t: t, pd: cluster(t, sim.Config{RawKeys: raw})}
			if raw {
				u.more = []string{"--raw"}
			}
			u.sees("", "put", "a", "1")
			u.sees("", "put", "b1", "2")
			u.sees("", "put", "b2", "3")
			u.sees("1", "get", "a")
			u.sees("a\t1\nb1\t2\nb2\t3\n", "scan")
			u.sees("b2\t3\nb1\t2\n", "scan", "--prefix", "b", "--reverse")
			u.sees("b1\nb2\n", "scan", "--from", "b", "--keys-only")
			u.sees("a\t1\n", "scan", "--to", "b", "--limit", "1")
			if !raw {
				u.sees("a\t1\nb2\t3\n", "scan", "--sample", "2")
			}
			u.sees("", "del", "a")
			u.sees("", "scan", "--to", "b")

			status, out, problems := call(t, append([]string{"get", "a", "--pd", u.pd}, u.more...)...)
			require.Equal(t, 1, status)
			require.Empty(t, out)
			require.Equal(t, "tikvx: key not found\n", problems, "a real cluster needs no hint")
		})
	}
}

func TestLifeOfRawKeys(t *testing.T) {
	pd := cluster(t, sim.Config{RawKeys: true})
	status, _, problems := call(t, "put", "k", "v", "--raw", "--ttl", "1h", "--pd", pd)
	require.Zero(t, status, problems)
	db, err := tikvx.Open(t.Context(), []string{pd})
	require.NoError(t, err)
	life, err := db.Raw().TTL(t.Context(), []byte("k"))
	require.NoError(t, err)
	require.InDelta(t, time.Hour, life, float64(time.Minute))
	require.NoError(t, db.Close(t.Context()))
}

// Without --pd each command has a cluster of its own, and says so.
func TestEmbedded(t *testing.T) {
	const hint = "tikvx: neither --pd nor TIKVX_PD is set: " +
		"this was a simulated cluster, which began empty and is gone now\n"
	for _, raw := range [][]string{nil, {"--raw"}} {
		for _, args := range [][]string{{"put", "k", "v"}, {"del", "k"}, {"scan"}} {
			status, out, problems := call(t, append(args, raw...)...)
			require.Zero(t, status, problems)
			require.Empty(t, out)
			require.Equal(t, hint, problems)
		}
		status, _, problems := call(t, append([]string{"get", "k"}, raw...)...)
		require.Equal(t, 1, status)
		require.Equal(t, "tikvx: key not found (without --pd and TIKVX_PD the cluster is simulated and empty)\n", problems)
	}
	_, _, problems := call(t, "scan", "--ca", "ca.pem")
	require.Equal(t, "tikvx: --ca ignored: the cluster is simulated\n"+hint, problems)
}

// The environment names the cluster where --pd is missing.
func TestEndpointsOfTheEnvironment(t *testing.T) {
	pd, other := cluster(t, sim.Config{}), cluster(t, sim.Config{})
	t.Setenv(endpointsVariable, pd+", "+pd)
	for _, args := range [][]string{{"put", "k", "v"}, {"get", "k"}} {
		status, _, problems := call(t, args...)
		require.Zero(t, status, problems)
		require.Empty(t, problems)
	}
	status, _, _ := call(t, "get", "k", "--pd", other)
	require.Equal(t, 1, status, "--pd comes first")
	status, _, _ = call(t, "get", "k", "--pd", "")
	require.Equal(t, 2, status, "an empty flag is a mistake also here")
	status, out, problems := call(t, "get", "k", "--timeout", "0")
	require.Zero(t, status, problems)
	require.Equal(t, "v", out, "0 is no limit")
}

// Every byte comes back as it went in, whichever way it is printed.
func TestBinaryData(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	dir := t.TempDir()
	every := make([]byte, 256)
	for i := range every {
		every[i] = byte(i)
	}
	key := fmt.Sprintf("%x", every)
	from, to := filepath.Join(dir, "from"), filepath.Join(dir, "to")
	require.NoError(t, os.WriteFile(from, every, 0o600))

	u.sees("", "put", "--key-format", "hex", key, "@"+from)
	u.sees(string(every), "get", "--key-format", "hex", key)
	u.sees(string(every), "get", "--key-format", "hex", key, "-o", "-")
	u.sees(key+"\n", "get", "--key-format", "hex", key, "--hex")
	u.sees(key+"\t"+key+"\n", "scan", "--hex")
	u.sees(fmt.Sprintf(`{"key_hex":"%s","value_hex":"%s"}`+"\n", key, key), "scan", "--json")
	u.sees("", "get", "--key-format", "hex", key, "--output", to)
	copied, err := os.ReadFile(to)
	require.NoError(t, err)
	require.Equal(t, every, copied)
	escaped := string(appendPrintable(nil, every, ""))
	u.sees(key+"\n", "get", "--key-format", "escaped", escaped, "--hex")
	u.sees("", "put", "--value-format", "escaped", "k", escaped)
	u.sees(key+"\n", "get", "k", "--hex")

	status, _, _ := call(t, "get", "missing", "-o", to, "--pd", u.pd)
	require.Equal(t, 1, status)
	copied, err = os.ReadFile(to)
	require.NoError(t, err)
	require.Equal(t, every, copied, "a command that fails leaves its file as it was")
}

func TestJSON(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	u.sees("", "put", "a\tb", "<é\n\u202e\x1b😀\u0085\U000e0001>")
	const value = `"value":"<é\n\u202e\u001b😀\u0085\udb40\udc01>"`
	u.sees(`{"key":"a\tb",`+value+"}\n", "get", "a\tb", "--json")
	u.sees(`{"key":"a\tb"}`+"\n", "scan", "--json", "--keys-only")
}

// Values come from standard input and from files, up to the limit of a transaction.
func TestValuesOfAnySize(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
	u.types("from\x00standard input\n", "", "put", "k", "-")
	u.sees("from\x00standard input\n", "get", "k", "-o", "-")
	u.types("", "", "put", "k", "-", "--literal")
	u.sees("-", "get", "k")
	u.sees("", "put", "k", "@home", "--literal")
	u.sees("@home", "get", "k")
	large := strings.Repeat("0123456789abcdef", 6<<16-1) // 6 MiB are the most, with the key
	u.types(large, "", "put", "k", "-")
	u.sees(large, "get", "k")

	status, _, problems := callWith(t, large+large, "put", "k", "-", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Contains(t, problems, "too large (entry)")
	status, _, problems = call(t, "put", "k", "@no/such", "--pd", u.pd)
	require.Equal(t, 2, status)
	require.Regexp(t, `^tikvx: VALUE: file "no/such": .*; --literal takes "@no/such" as text`, problems)
}

// Files that hold text, hexadecimal digits or escapes are read as editors and shells save them.
func TestSavedFiles(t *testing.T) {
	u := user{t: t, pd: cluster(t, sim.Config{})}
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
			u.types(saved, "", "put", "k", "-", "--value-format", c.format)
			u.sees(c.want, "get", "k", "-o", "-")
		}
	}
	for _, c := range []struct{ format, input, want string }{
		{"text", "\xe9t\xe9", "not text in UTF-8"}, {"text", "\xff\xfea", "not text in UTF-8"},
		{"hex", "6g", `'g' is no hexadecimal digit`}, {"hex", "666", "an odd number"},
		{"escaped", `a\qb`, `invalid escape at "\\qb"; a backslash is written \\`}, {"base64", "a", `no notation "base64"`},
	} {
		status, _, problems := callWith(t, c.input, "put", "k", "-", "--value-format", c.format, "--pd", u.pd)
		require.Equal(t, 2, status)
		require.Contains(t, problems, "VALUE from standard input: "+c.want)
	}
	status, _, problems := callWith(t, "\xef\xbb\xbftext", "put", "k", "-", "--pd", u.pd)
	require.Zero(t, status)
	require.Contains(t, problems, "begins with the byte-order mark")
	u.sees("\xef\xbb\xbftext", "get", "k", "-o", "-")
}

// A raw write prints a warning if the cluster has transactional keys.
func TestMixedKeys(t *testing.T) {
	pd := cluster(t, sim.Config{})
	u := user{t: t, pd: pd, more: []string{"--raw"}}
	u.sees("", "put", "k", "v")
	user{t: t, pd: pd}.sees("", "put", "t", "v")
	for _, args := range [][]string{{"put", "k", "v"}, {"del", "k"}} {
		status, _, problems := call(t, append(args, "--raw", "--pd", pd)...)
		require.Zero(t, status)
		require.Contains(t, problems, "warning: this cluster has transactional keys")
	}
	u.sees("", "scan")
}

// The search for transactional keys does not grow with the cluster.
func TestMixedKeysOfManyRegions(t *testing.T) {
	var splits [][]byte
	for i := range 50 {
		splits = append(splits, fmt.Appendf(nil, "%02d", i))
	}
	pd := cluster(t, sim.Config{RawKeys: true, Splits: splits})
	var m mixing
	db, err := tikvx.Open(t.Context(), []string{pd}, tikvx.WithObserver(&m))
	require.NoError(t, err)
	require.False(t, m.found(t.Context(), db))
	require.LessOrEqual(t, m.requests.Load(), int32(maxProbes+1))
	require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v")), "the client is usable")
	require.NoError(t, db.Close(t.Context()))
}

func TestPing(t *testing.T) {
	w, err := sim.New(sim.Config{Stores: 1})
	require.NoError(t, err)
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	user{t: t, pd: c.PD()}.sees("ok\n", "ping")
	user{t: t, pd: c.PD()}.sees(`{"ok":true,"cluster":"7000001"}`+"\n", "ping", "--json")

	c.Do(func(w *sim.World) { w.Crash(w.Stores()[0].ID) })
	status, out, problems := call(t, "ping", "--pd", c.PD())
	require.Equal(t, 3, status)
	require.Empty(t, out)
	require.Regexp(t, `^tikvx: ping: unavailable: no store is healthy.*127\.0\.0\.1:\d+.*\(are the stores up, and`,
		problems)
}

// A command belongs to the resource group that it names.
func TestResourceGroupFlag(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	w.SetResourceGroup(ports.ResourceGroup{Name: "shop", FillRate: 1000})
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	u := user{t: t, pd: c.PD()}
	u.sees("", "put", "k", "v", "--resource-group", "shop")
	status, _, problems := call(t, "put", "k", "v", "--resource-group", "none", "--pd", u.pd)
	require.Equal(t, 5, status)
	require.Contains(t, problems, `PD knows no resource group "none"`)
}

// A write whose answer is lost until the command gives up has a status of its own, and may have happened.
func TestUnknownOutcome(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	require.NoError(t, w.Script("lose-reply verb=Prewrite times=1000"), "a small write is committed with it")
	c, err := serve.Start(w, serve.Config{})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	status, _, problems := call(t, "put", "k", "v", "--timeout", "1s", "--pd", c.PD())
	require.Equal(t, 4, status, problems)
	require.Contains(t, problems, `outcome unknown (the write may have happened: ask with "tikvx outcome `)
	user{t: t, pd: c.PD()}.sees("v", "get", "k")
}
