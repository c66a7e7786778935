package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestLoadReadsTuplesInTheKeyColumn(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{}), extraArgs: []string{"--key-format", "tuple"}}
	path := filepath.Join(t.TempDir(), "rows.csv")
	for _, text := range []string{
		"key,value\n" + `"(""u"", 9)",a` + "\n" + `"(""u"", 10)",b`,
		"key\tvalue\n" + `("u", 10)	b` + "\n" + `("u", 9)	a`,
		"\ufeffvalue;key\r\na; ('u',9)\r\n;\r\nb;('u',10) \r\n",
	} {
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		for _, file := range []string{path, "-"} {
			u.expect("", "put", `("u", 1)`, "old")
			status, _, stderr := callWith(t, text,
				"load", file, "--key-format", "tuple", "--prefix", `("u")`, "--replace", "--yes", "--pd", u.pd)
			require.Zero(t, status, stderr)
			u.expect(`("u", 9)	a`+"\n"+`("u", 10)	b`+"\n", "scan")
		}
	}
}

func TestLoadChangesNothingIfItMisreadsTheKeys(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{}), extraArgs: []string{"--key-format", "tuple"}}
	u.expect("", "put", "(1)", "old")
	for _, c := range []struct {
		rows, flags string
		status      int
		message     string
	}{
		{"a,v", "--key-format tuple --replace --prefix (1)", 2, "no row of the input is in the range.*--key-format"},
		{"(2),v", "--key-format tuple --replace --prefix (1) --dry-run", 2, "no row of"},
		{"eu/1,v", "--replace --prefix asia/", 0, "1 key outside the range"},
		{"eu/1,v", "--replace --prefix asia/ --dry-run", 0, "1 key outside the range"},
		{"1501,v", "--key-format hex --replace --prefix 15", 2, "no row of"},
		{"(2),v\na,v", "--key-format tuple", 2, "line 3: neither a tuple"},
		{"a,v\n(2),v", "--key-format tuple", 2, "line 3: the key is a tuple, but the file's first key is not"},
		{"(a),v", "--key-format tuple", 2, "line 2: element 1"},
		{"(),v", "--key-format tuple", 2, "line 2: the key is empty"},
		{"(2),v\n( 2 ),w", "--key-format tuple", 2, "--last-wins"},
		{"(1),v", "--replace --all", 2, "look like tuples.*--key-format tuple"},
		{"(1),v\n(2),v\na,v", "--replace --all", 2, "nothing was changed.*look like tuples"},
		{"(1),v\na,v", "--replace --all --dry-run", 0, "^$"},
		{"(1),v", "", 2, "keys of standard input look like tuples.*--key-format bytes"},
		{"(1),v", "--dry-run --replace --all --key-format bytes", 0, "^$"},
		{"a,v", "--dry-run --key-format tuple", 0, "^$"},
		{"", "--replace --all", 2, "has no rows.*delete-range"},
		{"", "--dry-run --replace --all", 2, "has no rows"},
		{"", "", 0, "^$"},
	} {
		status, _, stderr := callWith(t, "key,value\n"+c.rows, strings.Fields("load --yes --pd "+u.pd+" "+c.flags)...)
		require.Equal(t, c.status, status, "%v: %s", c, stderr)
		require.Regexp(t, c.message, stderr)
		u.expect("(1)\told\n", "scan")
	}
}
