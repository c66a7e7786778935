package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestReplaceAsksAndNamesTheFormerState(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expectWithInput("key,value\nother,1\nuser/1,a\nuser/2,b\nuser/3,c", "loaded 4 keys\n", "load")
	path := filepath.Join(t.TempDir(), "backup.jsonl.gz")
	status, _, stderr := call(t, "dump", "--pd", u.pd, "-o", path)
	require.Zero(t, status, stderr)
	u.expectWithInput("key,value\nother,2\nuser/2,x\nuser/4,d", "loaded 3 keys\n", "load", "--overwrite")
	u.expect("", "del", "user/3")
	const before = "other\t2\nuser/1\ta\nuser/2\tx\nuser/4\td\n"

	replace := []string{"load", path, "--replace", "--prefix", "user/", "--pd", u.pd}
	status, out, _ := call(t, append(replace, "--dry-run")...)
	require.Zero(t, status)
	require.Contains(t, out, "; would add 1, change 1 and delete 1 key\n")
	status, _, stderr = callWith(t, "no\n", replace...)
	require.Equal(t, statusUsage, status)
	require.Regexp(t, `^.* has 1 key outside the range.*\n`+
		`tikvx: this will replace the keys from user/ to before user0 in the cluster at .*: `+
		`add 1, change 1 and delete 1 key; type yes to continue\ntikvx: nothing was changed`, stderr)
	u.expect(before, "scan")

	status, out, stderr = callWith(t, "yes\n", replace...)
	require.Zero(t, status, stderr)
	require.Equal(t, "loaded 2 keys; 1 deleted; 1 already present\n", out)
	u.expect("other\t2\nuser/1\ta\nuser/2\tb\nuser/3\tc\n", "scan")
	advice := regexp.MustCompile(`dump --at (\d+) --from user/ --to user0 exports .* run tikvx (barriers set .*)\n`).
		FindStringSubmatch(stderr)
	require.NotNil(t, advice, stderr)
	u.expect(advice[1]+"\n", strings.Fields(advice[2])...)
	_, former, _ := call(t, "dump", "--at", advice[1], "--pd", u.pd)
	status, out, stderr = callWith(t, former, "load", "--replace", "--yes", "--json", "--pd", u.pd)
	require.Zero(t, status, stderr)
	require.Regexp(t, `"written":2,.*"add":1,"change":1,"delete":1,"deleted":1,"former_ts":"\d+"}`, out)
	u.expect(before, "scan")
}

func TestAdviceOfAReplaceHasItsRangeAndKeyspace(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV2}), extraArgs: []string{"--keyspace", "DEFAULT"}}
	u.expectWithInput("key,value\nother,1\nü1,old", "loaded 2 keys\n", "load")
	_, _, stderr := callWith(t, "key,value\nü1,new", "load", "--replace", "--yes", "--prefix", "ü",
		"--keyspace", "DEFAULT", "--pd", u.pd)
	advice := regexp.MustCompile(`tikvx (dump .*) exports .* run tikvx barriers .* --keyspace DEFAULT\n`).
		FindStringSubmatch(stderr)
	require.NotNil(t, advice, stderr)
	status, former, stderr := call(t, append(strings.Fields(advice[1]), "--pd", u.pd)...)
	require.Zero(t, status, stderr)
	require.Contains(t, former, `{"key":"ü1","value":"old"}`)
	require.NotContains(t, former, "other")
}

func TestReplaceRejectsWhatItCannotDo(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{RaftEntryMaxSize: 4096})}
	u.expect("", "put", "a", "1")
	_, part, _ := call(t, "dump", "--prefix", "a", "--pd", u.pd)
	for _, c := range [][3]string{
		{part, "", "--replace needs --yes"},
		{part, "--yes --all", "not inside the range of the dump"},
		{part, "--yes --prefix=", "no range is named"},
		{part, "--yes --edited", "--replace needs a range"},
		{"key,value\nb,\\N", "--yes --all", "line 2: .* --dialect"},
		{"key,value\nb,1\nc," + strings.Repeat("v", 5000), "--yes --all", "line 3: .*; 0 keys .*; raise that limit"},
	} {
		status, _, stderr := callWith(t, c[0], strings.Fields("load --replace --pd "+u.pd+" "+c[1])...)
		require.Equal(t, statusUsage, status, stderr)
		require.Regexp(t, c[2], stderr)
	}
	u.expect("a\t1\n", "scan")

	path := filepath.Join(t.TempDir(), "part")
	require.NoError(t, os.WriteFile(path, []byte(part), 0o600))
	status, out, stderr := call(t, "load", path, "--verify", "--json")
	require.Zero(t, status)
	require.Contains(t, stderr, "covers the keys from a to before b\n")
	require.Contains(t, out, `,"from":"a","to":"b"}`+"\n")

	longKey := strings.Replace(part, `"key":"a`, `"key":"a`+strings.Repeat("k", 7278), 1)
	_, _, stderr = callWith(t, longKey, "load", "--verify", "--edited", "--keyspace", "app")
	require.Contains(t, stderr, "warning: line 2: the key has 7279 bytes, and stores accept 7275")
}

func TestDumpWarnsOfTheOtherKindOnlyInItsRange(t *testing.T) {
	t.Parallel()
	u := cli{t: t, pd: cluster(t, sim.Config{API: sim.APIV2}), extraArgs: []string{"--keyspace", "DEFAULT"}}
	u.expect("", "put", "user/1", "ada")
	u.expect("", "put", "--raw", "session/1", "ada")
	for prefix, want := range map[string]string{
		"user/": `^tikvx: dumped 1 key [^\n]*\n$`, "": "keys were found, which you did not ask for",
		"session/": "the range has raw keys",
	} {
		_, _, stderr := call(t, "dump", "--prefix", prefix, "--pd", u.pd, "--keyspace", "DEFAULT")
		require.Regexp(t, want, stderr)
	}
}
