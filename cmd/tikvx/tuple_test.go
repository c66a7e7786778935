package main

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/internal/tuplecodec"
)

var tupleKeys = keyFlags{format: string(asTuple)}

func TestTupleNotationHasTheKeysOfPackageTuple(t *testing.T) {
	s := tuple.New("t")
	floats := tuple.Of4[float64, float64, float64, float64](s)
	for text, key := range map[string][]byte{
		`("t")`:                           s.Key(),
		`("t", "a\"\\\né\xff", 7, 1.5)`:   tuple.Of3[string, int, float64](s).Key("a\"\\\né\xff", 7, 1.5),
		`("t", true, false, b"\x00")`:     tuple.Of3[bool, bool, []byte](s).Key(true, false, []byte{0}),
		`("t", -1, 18446744073709551615)`: tuple.Of2[int, uint64](s).Key(-1, math.MaxUint64),
		`("t", 1.0, -0.0, 1e+21, -inf)`:   floats.Key(1, math.Copysign(0, -1), 1e21, math.Inf(-1)),
		`("t", inf, nan, 0.0, 5e-324)`:    floats.Key(math.Inf(1), math.Float64frombits(0x7FF8<<48), 0, 5e-324),

		`("t", uuid(ab000000-0000-0000-0000-000000000001))`: tuple.Of1[[16]byte](s).Key([16]byte{0xAB, 15: 1}),

		`"user/1"`:                            []byte("user/1"),
		`"\x02t\x00\x15\x00"`:                 append(s.Key(), 0x15, 0),
		`"\x02t\x00\xff"`:                     s.Range().End,
		`"!\xff\xf8\x00\x00\x00\x00\x00\x01"`: []byte("!\xff\xf8\x00\x00\x00\x00\x00\x01"), // another NaN
	} {
		parsed, err := tupleKeys.parse("KEY", text)
		require.NoError(t, err, text)
		require.Equal(t, key, parsed, text)
		require.Equal(t, text, tupleKeys.show(key))
	}
	parsed, err := tupleKeys.parse("KEY", " ( 't' ,-0, ) \r\n")
	require.NoError(t, err)
	require.Equal(t, tuple.Of1[int](s).Key(0), parsed)
	for _, text := range []string{
		`t`, `(`, `("t"`, `("t`, `(t)`, `("t" 1)`, `(,)`, `("t") x`, `"t" x`, `(+1)`, `(0x1)`, `(1e999)`, `(--1)`, `(("t"))`,
		`(18446744073709551616)`, `(uuid(00))`, `(uuid(`, `("\q")`, `(b)`, `(null)`,
	} {
		_, err := tupleKeys.parse("KEY", text)
		require.ErrorAs(t, err, new(usageError), text)
	}
}

// checkReadBack requires that a key, as each notation with tuples prints it, is read back as that key.
func checkReadBack(t require.TestingT, key []byte) {
	parsed, err := tupleKeys.parse("KEY", tupleKeys.show(key))
	require.NoError(t, err)
	require.Equal(t, string(key), string(parsed))
	for _, format := range []notation{asBytes, asEscaped, asHex} {
		keys := keyFlags{format: string(format), shell: &interpreter{}}
		words, doubts, err := syntax.SplitWords("--after=" + keys.argument(key))
		require.NoError(t, err)
		require.Empty(t, doubts)
		require.Len(t, words, 1)
		parsed, err := keys.parse("--after", strings.TrimPrefix(words[0], "--after="))
		require.NoError(t, err)
		require.Equal(t, string(key), string(parsed))
	}
}

func TestPrintedKeysAreReadBack(t *testing.T) {
	data := rapid.SliceOfN(rapid.OneOf(rapid.Byte(), rapid.SampledFrom([]byte("\x00\xff\\\"'(), -#"))), 0, 5)
	rapid.Check(t, func(t *rapid.T) {
		var key []byte
		for _, kind := range rapid.SliceOfN(rapid.IntRange(0, int(tuplecodec.UUID)), 0, 4).Draw(t, "kinds") {
			b := data.Draw(t, "data")
			e := tuplecodec.Element{Kind: tuplecodec.Kind(kind), String: string(b), Bytes: b}
			e.Number, e.Negative = rapid.Uint64().Draw(t, "number"), len(b)%2 == 1
			copy(e.UUID[:], b)
			if key = e.Append(key); kind == 0 {
				key = append(key, b...)
			}
		}
		checkReadBack(t, key)
	})
}

// FuzzNotation takes its input as a key, as a key in the notation of tuples, and as a line of the shell.
func FuzzNotation(f *testing.F) {
	f.Add(`("a\x00", b'', -7, 1.5e3, true, uuid(00000000000000000000000000000001))`)
	f.Add(`scan --prefix=("a", 1) "-b"'c' \x28`)
	f.Add("C:\temp .\new")
	f.Add("\x02C:\temp\x00")
	f.Add("\x02a\x00\x15\x01")
	f.Fuzz(func(t *testing.T, text string) {
		checkReadBack(t, []byte(text))
		if key, err := tupleKeys.parse("KEY", text); err == nil {
			checkReadBack(t, key)
		}
		words, _, _ := syntax.SplitWords(text)
		for _, word := range words {
			keys := keyFlags{format: string(asBytes), shell: &interpreter{}}
			_, _, err := keys.parseWord(word)
			require.True(t, err == nil || strings.HasPrefix(word, "--"), "%q: %v", word, err) // a flag may have a tuple
		}
	})
}

// The bytes of ("u", "ada") are a prefix of those of ("u", "ada\x00x"), which no command may select for that reason.
func TestTuplePrefixSelectsWholeElements(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{}), extraArgs: []string{"--key-format", "tuple"}}
	const prefix, neighbour = `("u", "ada")`, `("u", "ada\x00x")`
	for _, key := range []string{prefix, `("u", "ada", 10)`, `("u", "ada", 9)`, neighbour, `"v"`} {
		u.expect("", "put", key, "1\n")
	}
	u.expect("1\n", "get", neighbour)
	u.expect(prefix+"\t1\n\n"+`("u", "ada", 9)`+"\t1\n\n"+`("u", "ada", 10)`+"\t1\n\n", "scan", "--prefix", prefix)
	u.expect("3\n", "count", "--prefix", prefix)
	u.expect("4\n", "count", "--prefix", `"\x02u\x00\x02ada\x00"`)
	u.expect("76\n", "scan", "--from", `"v"`, "--hex", "--keys-only")
	u.expect(`{"key":"v"}`+"\n", "scan", "--from", `"v"`, "--json", "--keys-only")

	flags := []string{"--key-format", "tuple", "--pd", u.pd, "--prefix", prefix}
	_, _, stderr := call(t, append([]string{"scan", "--limit", "2"}, flags...)...)
	require.Contains(t, stderr, `add --after '("u", "ada", 9)';`)
	u.expect(`("u", "ada", 10)`+"\n", "scan", "--prefix", prefix, "--after", `("u", "ada", 9)`, "--keys-only")

	status, out, stderr := callWith(t, "yes\n", append([]string{"delete-range"}, flags...)...)
	require.Zero(t, status, stderr)
	require.Equal(t, "3 keys deleted\n", out)
	require.Contains(t, stderr, "delete all keys that begin with "+prefix+" in the cluster")
	u.expect(neighbour+"\n"+`"v"`+"\n", "scan", "--keys-only")
	requireErrors(t, map[string]string{
		"delete-range --key-format tuple --prefix ()": `2 ^--prefix, --from or --to is empty`,
		"get --key-format tuple user/1":               `2 ^KEY: neither a tuple`,
		"put k (1) --value-format tuple":              `2 ^--value-format: only keys can be tuples`,
	})
}

func TestLoadNamesKeysAsTuples(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{}), extraArgs: []string{"--key-format", "tuple"}}
	u.expect("", "put", `("u", 1)`, "old")
	_, dumped, _ := call(t, "dump", "--key-format", "tuple", "--prefix", `("u")`, "--pd", u.pd)
	u.expect("", "put", `("u", 1)`, "new")
	_, _, stderr := callWith(t, dumped, "load", "--key-format", "tuple", "--pd", u.pd)
	require.Contains(t, stderr, `the existing key that blocks the load is ("u", 1)`)
	_, _, stderr = callWith(t, dumped, "load", "--replace", "--yes", "--key-format", "tuple", "--pd", u.pd)
	require.Contains(t, stderr, ` --key-format tuple --from '("u")' --to '"\x02u\x00\xff"' exports the data`)
	u.expect("1\n", "count", "--from", `("u")`, "--to", `"\x02u\x00\xff"`)
}

func TestTablesShowTuples(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{}), extraArgs: []string{"--key-format", "tuple"}}
	ctx, members := t.Context(), tuple.Of1[string](tuple.New("m"))
	db, err := tikvx.Open(ctx, []string{u.pd})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	for _, name := range []string{"a", "a\x00b"} {
		_, err = lease.Acquire(ctx, db, members.Key(name), lease.TTL(time.Hour))
		require.NoError(t, err)
	}
	tx, err := db.Begin(ctx, tikvx.Pessimistic())
	require.NoError(t, err)
	_, err = tx.Lock(ctx, [][]byte{members.Key("z")})
	require.NoError(t, err)
	u.expectWithInput(`("m", "b")`+"\r\n", "", "split", "-")
	for want, args := range map[string][]string{
		`value\n\("m", "a"\) +\d+ +\w+ *\n$`: {"leases", "--prefix", `("m", "a")`},
		` \("m", "z"\) +\("m", "z"\)\n$`:     {"locks"},
		` "" +\("m", "b"\)\n`:                {"regions"},
	} {
		status, out, stderr := call(t, append(args, "--key-format", "tuple", "--pd", u.pd)...)
		require.Zero(t, status, stderr)
		require.Regexp(t, want, out)
	}
	watch := watchFlags{keys: rangeFlags{keys: tupleKeys}}
	line := watch.appendChange(nil, &tikvx.Change{Key: members.Key("a"), Value: []byte("v"), CommitTS: 7})
	require.Equal(t, "7\tput\t"+`("m", "a")`+"\tv\n", string(line))
}

func TestBackupCommandsReadAndShowTuples(t *testing.T) {
	t.Parallel()
	f := newBackupFixture(t, sim.Config{})
	_, stop := f.start("--key-format", "tuple", "--prefix", `("u")`, "--every", "1h")
	f.expectWithInput(`put ("u", "a", 7) 1`+"\n"+`put ("u", "a\x00") 2`+"\ncommit", "", "shell")
	stop()
	require.Regexp(t, `^\S+Z\t\d+\tput\t\("u", "a", 7\)\t1\n$`,
		f.expectBackup(0, "listed", "changes", "--key-format", "tuple", "--prefix", `("u", "a")`))
	require.Contains(t, f.expectBackup(0, "", "status", "--key-format", "tuple"), `that begin with ("u")`)
	f.expectWithInput("delete-range --all\ncommit", "", "shell")
	f.expectBackup(0, `replace the keys that begin with \("u", "a"\) in .*add 1,`, "restore",
		"--key-format", "tuple", "--prefix", `("u", "a")`, "--yes", "--pd", f.pd)
	f.expectWithInput("scan", `("u", "a", 7)`+"\t1\n", "shell")
}
