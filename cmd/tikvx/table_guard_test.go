package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableguard"
	"github.com/tikvx/tikvx/ports"
)

const asTuples = " --key-format tuple "

// withPlainTable adds a table without a description, whose spaces have no common parent.
func (o operator) withPlainTable() operator {
	ids, users := tuple.Of1[int](tuple.New("login")), tuple.Of1[string](tuple.New("by").Sub("user"))
	require.NoError(o.t, store(o, table.New(tuple.Space(ids), func(l login) []byte { return ids.Key(l.ID) },
		table.Sorted(tuple.Space(users), func(l login) []byte { return users.Key(l.User) })), login{ID: 1, User: "m"}))
	o.match("put"+asTuples+`'("a")' x`, "0 $") // the index does not begin the cluster's keys
	return o
}

func TestPlainWritesRefuseTheKeysOfTables(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{}).withPlainTable()
	for key, name := range map[string]string{
		`("people", "id", "a")`: "people", `("people", "id", "new")`: "people", `("people", "id")`: "people",
		`("people")`: "people", `("people", "email", "a@x")`: "people", `("people", "year", 1, "x")`: "people",
		`("login", 1)`: "login", `("login", 2)`: "login", `("by", "user", "m", 1)`: "login", `("by", "user")`: "login",
		`("by", "user", "a", 1)`: "login", `("by", "user", "z", 1)`: "login",
	} {
		refusal := `2 .*belongs to the table \("` + name + `"\).*"tikvx table `
		o.refuses("put"+asTuples+"'"+key+"' x", refusal+`put"`, "del"+asTuples+"'"+key+"'", refusal+`delete"`)
	}
	before := o.data(personSpace.Range())
	require.Regexp(t, `^2 .*line 2: .*the table \("people"\).*--ignore-tables when you start`,
		o.try("put a 1\ndel (\"people\", \"id\", \"a\")\ncommit\n", "shell"))
	require.Equal(t, before, o.data(personSpace.Range()))
	o.match("get a", "1 ")
	require.Equal(t, "0 ", o.try("del (\"people\", \"id\", \"a\")\ncommit\n", "shell --ignore-tables"))
}

func TestPlainWritesNearTablesWork(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{}).withPlainTable()
	o.expect("", "table", "drop-index", peopleSpace, yearSpace, "--yes")
	for _, key := range []string{
		`("people", "count")`, `("people", "idea", 1)`, `("people", "id\x00", 1)`, `("people2", "id", "a")`, `("peopl")`,
		`("people", "year", 1990, "a")`, `("by")`, `("by", "users", 1)`, `("logins", 1)`, `(1, 2)`, `"\x02people"`,
	} {
		o.match("put"+asTuples+"'"+key+"' x", "0 $", "del"+asTuples+"'"+key+"'", "0 $")
	}
	// These values resemble a catalog and a description, or point into a table.
	for _, value := range []string{
		`{"indexes":{},"name":"x"}`, `{"table":"oak","keys":{}}`, `\x02people\x00\x02id\x00\x02a\x00`,
	} {
		o.match("put"+asTuples+`'("mine")' --value-format escaped '`+value+"'", "0 $",
			"put"+asTuples+`'("mine", 1)' x`, "0 $")
	}
}

func TestDeleteRangeRefusesAPartOfATable(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{}).withPlainTable()
	const remove, refusal = "delete-range --yes" + asTuples, "2 .*only a part of the table"
	o.refuses(
		remove+`--prefix '("people", "id", "a")'`, refusal, remove+`--prefix '("people", "email")'`, refusal,
		remove+`--to '("people", "f")' --from '("p")'`, refusal, remove+`--from '("people", "id", "b")'`, refusal,
		remove+`--prefix '("by")'`, refusal, remove+`--to '("c")'`, refusal,
		remove+`--from '("login", 1)' --to '("m")'`, refusal,
		remove+`--prefix '("people", "other")'`, "0 0 keys", remove+`--from '("c")' --to '("d")'`, "0 0 keys",
	)
	o.match(
		"table drop-index people year --yes", "0 ", remove+"--prefix '"+yearSpace+"'", "0 3 keys",
		remove+`--prefix '("login")'`, "0 2 keys", remove+`--prefix '("by")'`, "0 1 keys", remove+`--to '("b")'`, "0 1 keys",
		remove+`--prefix '("people")'`, "0 ",
	)
	require.Empty(t, o.data(tableguard.AllSpaces()))
}

func TestImportsRefuseTheKeysOfTables(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	dump, intact := filepath.Join(t.TempDir(), "dump"), o.data(personSpace.Range())
	o.match("dump"+asTuples+`--prefix '("people")' -o '`+dump+"'", "0 ")
	pairs := o.file(strings.TrimPrefix(o.try("", "scan --json"), "0 "))
	load := func(flags string, keys ...string) string {
		path := o.file("key\tvalue\n" + strings.Join(keys, "\tx\n") + "\tx\n")
		return "load" + asTuples + flags + " '" + path + "' --dialect none"
	}
	var many []string
	for i := range tableguard.Batch + 1 {
		many = append(many, fmt.Sprintf(`("a", %d)`, i))
	}
	const record, refusal = `("people", "id", "z")`, `2 .*the table \("people"\).*"tikvx table put"`
	o.refuses(
		load("", record), refusal, load("--dry-run", record), refusal, load("", `("a")`, record), refusal,
		load("--overwrite", append(many, record)...), refusal, "load --overwrite '"+pairs+"'", refusal,
		load(`--replace --yes --prefix '("people", "id")'`, record), refusal, "load --edited --overwrite '"+dump+"'", refusal,
		load("--verify", record), "0 ",
	)
	o.match(
		load("--overwrite", `("a")`, `("people", "count")`, `("z")`), "0 ", "table delete people a", "0 ",
		"load --replace --yes '"+dump+"'", "0 ", "table delete people b", "0 ",
		"load --replace --yes"+asTuples+`--prefix '("people")' '`+pairs+"'", "0 ",
	)
	require.Equal(t, intact, o.data(personSpace.Range()))
	o.match(load("--ignore-tables", record), "0 ")
}

func TestADumpCannotRestoreAPartOfADescribedTable(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{}).withPlainTable()
	dump, intact := "'"+filepath.Join(t.TempDir(), "dump")+"'", o.data(tableguard.AllSpaces())
	o.match("dump -o "+dump, "0 ", "table delete people a", "0 ")
	load, refusal := "load "+dump+asTuples, `2 .*only a part of the table \("people"\)`
	o.refuses(
		load+`--prefix '("people", "id", "a")'`, refusal, load+`--prefix '("people", "id")' --replace --yes`, refusal,
		load+`--prefix '("people", "email")' --overwrite --dry-run`, refusal,
		load+`--prefix '("login")' --replace --yes`, `2 .*only a part of the table \("login"`,
		load+`--prefix '("by")' --replace --yes`, `2 .*only a part of the table \("login"`,
		load+`--prefix '("login")' --replace --yes --ignore-tables`, "0 ",
	)
	o.match(load+`--prefix '("people", "id", "a")' --ignore-tables`, "0 ", load+`--prefix '("people")'`, "0 ")
	require.Equal(t, intact, o.data(tableguard.AllSpaces()))
}

func TestATableWithoutIndexesTakesPlainWrites(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	ids := tuple.Of1[int](tuple.New("logins").Sub("id"))
	logins := table.New(tuple.Space(ids), func(l login) []byte { return ids.Key(l.ID) })
	for id := range 3 {
		require.NoError(t, store(o, logins, login{ID: id}))
	}
	o.match("delete-range --yes"+asTuples+`--from '("logins", "id", 0)' --to '("logins", "id", 2)'`, "0 2 keys",
		"del"+asTuples+`'("logins", "id", 2)'`, "0 $")
}

func TestRestoresKeepRecordsAndIndexesTogether(t *testing.T) {
	t.Parallel()
	o, dir := newOperator(t, sim.Config{}), t.TempDir()
	file := func(name string) string { return " '" + filepath.Join(dir, name) + "'" }
	const record, records = asTuples + `--prefix '("people", "id", "a")'`, asTuples + `--prefix '("people", "id")'`
	const whole, refusal = asTuples + `--prefix '("people")'`, `2 .*only a part of the table \("people"`
	intact, good := o.data(tableguard.AllSpaces()), fmt.Sprint(uint64(o.snapshot().TS()))
	o.match("dump -o"+file("all"), "0 ", "dump -o"+file("records")+records, "0 ", "table delete people a", "0 ",
		"put"+asTuples+`'("people", "id", "z")' {} --ignore-tables`, "0 ")
	flashback := "flashback --yes --at " + good + " --job" + file("job")
	o.refuses(flashback+record, refusal,
		"load --overwrite"+file("all"), `2 .*mix old and new keys of the table \("people"\).*--replace`)
	o.match("delete-range --yes"+whole, "0 ")
	o.refuses("load"+file("records"), refusal, flashback+records, refusal)
	o.match("load --verify"+file("records"), "0 ", flashback+whole, "0 ")
	require.Equal(t, intact, o.data(tableguard.AllSpaces()))
}

// The check reads nothing for a key that is no tuple, and no more for a long script than for a few keys.
func TestCostOfTheCheckForTables(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	o.data(tableguard.AllSpaces()) // it waits for the last commit
	var reads atomic.Int64
	o.cluster.Do(func(w *sim.World) {
		for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbBatchGet, ports.VerbScan} {
			w.Intercept(verb, func(*sim.Exchange) { reads.Add(1) })
		}
	})
	cost := func(input, line string) int64 {
		reads.Store(0)
		require.Equal(t, "0 ", o.try(input, line))
		return reads.Load()
	}
	require.Zero(t, cost("", "put user/1 x"))
	require.Zero(t, cost("", "put --ignore-tables"+asTuples+`'("order", 0)' x`))
	require.LessOrEqual(t, cost("", "put"+asTuples+`'("order", 1)' x`), int64(4))
	var script strings.Builder
	for i := range 300 {
		fmt.Fprintf(&script, "put (\"order\", %d, 1) x\n", i)
	}
	require.LessOrEqual(t, cost(script.String()+"commit\n", "shell"), int64(1+3*tableguard.NeighbourSamples))
}

// A write needs the regions of its key's prefixes, unless it ignores tables. It does not need those of its neighbours.
func TestAvailabilityOfTheCheckForTables(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	breakReads := func(verb ports.Verb) {
		o.cluster.Do(func(w *sim.World) { w.Intercept(verb, (*sim.Exchange).AnswerMalformed) })
	}
	const put = "put" + asTuples + `'("order", 1)' x`
	breakReads(ports.VerbScan)
	o.match(put, "0 $")
	breakReads(ports.VerbBatchGet)
	o.match(put, "[35] .*the read that checks for tables has failed", put+" --ignore-tables", "0 $", "put user/1 x", "0 $")
}
