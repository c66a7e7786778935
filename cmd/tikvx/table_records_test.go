package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type person struct {
	ID, Email, Name, City string
	Year                  int16    `json:",omitempty"`
	Tags                  []string `json:",omitempty"`
}

type login struct {
	ID      int
	User    string
	Expires time.Time
}

var (
	personSpace = tuple.New("people")
	personIDs   = tuple.Of1[string](personSpace.Sub("id"))
	emails      = tuple.Of1[string](personSpace.Sub("email"))
	cities      = tuple.Of2[string, string](personSpace.Sub("city"))
	years       = tuple.Of1[int16](personSpace.Sub("year"))
	people      = definePeople[person](table.On(years, "Year").Later())

	loginSpace = tuple.New("session")
	loginIDs   = tuple.Of1[int](loginSpace.Sub("id"))
	logins     = table.Define[login](loginSpace, table.ID(loginIDs, "ID"),
		table.ExpiresAt(loginSpace.Sub("expiry"), "Expires"))
)

func definePeople[R any](more ...table.Part) *table.Table[R] {
	return table.Define[R](personSpace, table.ID(personIDs, "ID"),
		append(more, table.UniqueOn(emails, "Email").OmitZero(), table.On(cities, "City", "Name"))...)
}

// operator has the commands and a client of one cluster.
type operator struct {
	cli
	cluster *serve.Cluster
	db      *tikvx.Client
}

// newOperator returns a cluster with three people.
func newOperator(t *testing.T, cfg sim.Config) operator {
	c := servedCluster(t, cfg)
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(context.Background())) })
	o := operator{steppedCLI(t, c), c, db}
	require.NoError(t, store(o, people, person{"a", "a@x", "Ada", "Oslo", 1990, []string{"admin"}},
		person{"b", "b@x", "Bob", "Oslo", -5, nil}, person{"c", "", "Cy", "Rome", 2000, nil}))
	return o
}

func store[R any](o operator, to *table.Table[R], records ...R) error {
	return o.db.Update(o.t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
		return to.Put(ctx, tx, records...)
	})
}

// try runs a line whose words may have single quotes. It returns the status, the output and the messages.
func (o operator) try(input, line string) string {
	var words []string
	for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(line, -1) {
		words = append(words, strings.Trim(word, "'"))
	}
	status, out, stderr := o.call(input, append([]string{"--pd", o.pd}, words...)...)
	return fmt.Sprint(status, " ", regexp.MustCompile("  +").ReplaceAllString(out, " | "), stderr)
}

// match runs lines, each of which is followed by a pattern of its result.
func (o operator) match(linesAndResults ...string) {
	o.t.Helper()
	for i := 0; i < len(linesAndResults); i += 2 {
		require.Regexp(o.t, "(?s)^"+linesAndResults[i+1], o.try("", linesAndResults[i]), linesAndResults[i])
	}
}

// refuses is like match, and requires that the lines change nothing.
func (o operator) refuses(linesAndResults ...string) {
	o.t.Helper()
	before := o.data(tikvx.KeyRange{})
	o.match(linesAndResults...)
	require.Equal(o.t, before, o.data(tikvx.KeyRange{}))
}

func (o operator) snapshot() *tikvx.Snapshot {
	s, err := o.db.Snapshot(o.t.Context())
	require.NoError(o.t, err)
	return s
}

func (o operator) data(r tikvx.KeyRange) map[string]string {
	data := map[string]string{}
	for kv, err := range o.snapshot().Scan(o.t.Context(), tikvx.Within(r)) {
		require.NoError(o.t, err)
		data[tuple.Format(kv.Key)] = string(kv.Value)
	}
	return data
}

// file writes a temporary file, and returns its path.
func (o operator) file(text string) string {
	path := filepath.Join(o.t.TempDir(), "input")
	require.NoError(o.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestTableQueries(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	for line, want := range map[string]string{
		`get people a`: "a", `get '("people", "id")' c`: "c", `get people --index email b@x`: "b",
		`query people`: "abc", `query people b`: "b", `query people --after a --reverse`: "cb",
		`query people --index city Oslo`: "ab", `query people --index city Oslo Bob`: "b", `query people --index city Os`: "",
		`query people --index '("people", "city")' Oslo --from B`: "b", `query people --index email`: "ab",
		`query people --index year --from -5 --to 2000`: "ba", `query people --index year --after -5 --through 2000`: "ac",
		`query people --index year --reverse --limit 2`: "ca", `query people --index year -- -5`: "b",
	} {
		result, got := o.try("", "table "+line), ""
		for _, m := range regexp.MustCompile(`(?m)^(?:0 )?{"ID":"(.)",.*}$`).FindAllStringSubmatch(result, -1) {
			got += m[1]
		}
		require.Equal(t, want, got, "%s: %s", line, result)
		require.Regexp(t, "^0 ", result, line)
	}
	o.match(
		`table count people`, "0 3\n$", `table count people --index city Oslo --json`, `0 {"count":2}\n$`,
		`table get people z`, "1 .*no such record", `table get nobody a`, "1 .*is no table",
		`table get people --index phone 1`, `1 .*has no index \("people", "phone"\)`,
		`table get people --index city Oslo Ada`, "2 .*not a unique index", `table get people a b`, "2 .*too many values",
		`table query people --index year x`, "2 .*Year must be an integer", `table query people --index year null`, "2 ",
		`table query people a --from b`, "2 .*--from: too many", `table query people --from b --to a`, "2 .*end before",
		`table query people --index ''`, "2 .*--index is empty", `table query people --limit 0`, "2 ",
		`table query '(people)'`, "2 .*TABLE must be", `table qeury people`, "2 .*did you mean query",
		`table '("people")'`, `2 .*give the space of its records, \("people", "id"\)`,
	)
}

func TestTableDescribe(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	require.Equal(t, `0 member | type
ID | string
Email | string
Name | string
City | string
Year | int16
Tags | []string

space | kind | key | state | build
("people", "id") | id | (ID string) | ready | done
("people", "city") | sorted | (City string, Name string) | ready | done
("people", "email") | unique | (Email string) without zeros | ready | done
("people", "year") | sorted | (Year integer) | ready, optional | done
`, o.try("", "table describe people"))
	o.match("table describe people --json", `0 {"table":.*"definition":{"kind":"sorted","fields":\[{"name":"Year"`)
}

func TestTablePutAndDelete(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	o.refuses(
		`table put people '{"ID":"d","Emial":"d@x"}'`, `2 .*line 1: the table has no member "Emial", only ID, Email`,
		`table put people '{"Name":"Di"}'`, `2 .*lacks the member "ID"`, `table put people '{"ID":null}'`, `2 .*lacks`,
		`table put people '{"ID":"d","Year":32768}'`, `2 .*"Year" must be an integer that fits the type int16`,
		`table put people '{"ID":"d","Year":1.0}'`, `2 .*"Year" must be`, `table put people '{"ID":4}'`, `2 .*a string`,
		`table put people '{"ID":"d","Tags":[1]}'`, `2 .*a value in the member "Tags" must be a string`,
		`table put people '{"ID":"d","id":"e"}'`, `2 .*"ID" is repeated`, `table put people '[]'`, `2 .*one JSON object`,
		`table put people '{"ID":"d","Email":"a@x"}'`, `5 .*unique index.*the key is \("people", "email", "a@x"\)`,
		`table put people -`, `2 .*no record`, `table put people @missing`, `2 `,
		"table put people '@"+o.file("{\"ID\":\"d\"}\n\n{\"ID\":\"e\"\n")+"'", `2 .*line 3: .*not valid JSON`,
		"table put people '@"+o.file("{\"ID\":\"d\"}\n{\"ID\":\"d\"}")+"'", `2 .*line 2: .*same ID as that of line 1`,
		`table delete people z`, "0 .*no such record", `table delete people a b`, "2 ",
	)
	o.match(`table delete people a`, "0 $",
		"table put people '@"+o.file("\ufeff{\r\n \"id\": \"b\", \"Email\": \"a@x\"\r\n}")+"'", "0 $")
	found, err := people.Get(t.Context(), o.snapshot(), emails.Key("a@x"))
	require.NoError(t, err)
	require.Equal(t, person{ID: "b", Email: "a@x"}, found)

	var lines strings.Builder
	for i := range putBatchRecords + 2 {
		fmt.Fprintf(&lines, `{"ID":"%d","Email":"%d"}`+"\n", i, i%(putBatchRecords+1))
	}
	require.Regexp(t, "^5 .*the records before line 257 are stored, but the next 2 have failed",
		o.try(lines.String(), "table put people -"))
	o.match("table count people", "0 258\n")
	require.NoError(t, people.Check(t.Context(), o.snapshot()))
}

func TestTablePutChecksNestedTypes(t *testing.T) {
	t.Parallel()
	type node struct {
		ID     string
		Sizes  map[uint8][2]float32
		Device *uuid.UUID
		Born   time.Time
		Host   netip.Addr
		Extra  any
		Parts  []struct{ Node *node }
	}
	o, space := newOperator(t, sim.Config{}), tuple.New("node")
	nodes := table.Define[node](space, table.ID(tuple.Of1[string](space.Sub("id")), "ID"))
	require.NoError(t, store(o, nodes, node{}))
	for members, want := range map[string]string{
		`"Sizes":{"255":[1,2.5]},"Device":null,"Extra":[{}],"Parts":[{"Node":{"Parts":[]}}]`: "0 $",

		`"Host":"::1"`: "2 .*values of Host.*--unchecked", `"Sizes":{"256":[1,2]}`: "2 .*each key",
		`"Sizes":[]`: "2 .*object", `"Extra":[1e999]`: "2 .*float64",
		`"Sizes":{"1":[1]}`: "2 .*of 2 elements", `"Sizes":{"1":[1,1e39]}`: "2 .*float32", `"Born":"today"`: "2 .*a time",
		`"Device":"00112233445566778899aabbccddeeff"`: "2 .*a UUID", `"Parts":[7]`: "2 .*an object",
		`"Parts":[{"Node":{"Parts":[{"Nod":null}]}}]`: `2 .*no member "Parts.Nod"`,
	} {
		o.match(`table put node '{"ID":"1",`+members+`}'`, want)
	}
	o.match(`table put node '{"ID":"2","Host":"::1"}' --unchecked`, "0 $")
	for _, err := range nodes.Scan(t.Context(), o.snapshot(), table.Query{Range: space.Sub("id").Range()}) {
		require.NoError(t, err)
	}
}

// mixed has a field of each type that a key can have.
type mixed struct {
	Tenant uuid.UUID `json:"tenant"`
	//lint:ignore SA5008 encoding/json names this member "-"
	Number  int64  `json:"-,"`
	Text    string `json:"te.xt,omitempty"`
	Small   int8   `json:",omitzero"`
	Large   uint64
	Flag    *bool `json:",omitempty"`
	Score   float64
	Hash    []byte
	Tags    []string `json:",omitempty"`
	Times   []time.Time
	Expires *time.Time
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

func randomMixed(random *rand.Rand) (m mixed) {
	text := func() string { return pick(random, "", "a", "a\x00", "é\n", "<\u2028>", "\U0001F600", `"\`) }
	at := func() time.Time {
		zone := time.FixedZone("", pick(random, 0, 3600, -9000))
		return pick(random, time.Time{}, time.Unix(random.Int64N(1<<34)-1<<33, random.Int64N(1e9)).In(zone))
	}
	m.Tenant[random.IntN(16)] = pick[byte](random, 0, 1, 255)
	m.Number = pick(random, math.MinInt64, 0, math.MaxInt64, random.Int64(), -random.Int64N(1000))
	m.Text, m.Small = text(), pick[int8](random, -128, 0, 127)
	m.Large = pick(random, 0, math.MaxUint64, random.Uint64())
	m.Flag = pick(random, nil, new(false), new(true))
	m.Score = pick(random, 0, math.Copysign(0, -1), math.MaxFloat64, math.SmallestNonzeroFloat64, random.NormFloat64())
	m.Hash = pick(random, nil, []byte{}, []byte{0, 255})
	for range random.IntN(4) {
		m.Tags, m.Times = append(m.Tags, text()), append(m.Times, at())
	}
	m.Expires = pick(random, nil, &time.Time{}, new(time.Unix(1<<33+random.Int64N(1000), random.Int64N(1e9))))
	return m
}

// The command gets the JSON of the records that the library writes into another cluster. Later rounds overwrite some.
func TestLibraryAndCommandWriteIdenticalKeys(t *testing.T) {
	t.Parallel()
	space := tuple.Of1[float64](tuple.Of1[int](tuple.New("é")).With(-7)).With(0.5)
	ids := tuple.Of2[uuid.UUID, int64](space.Sub("id"))
	all := table.Define[mixed](space, table.ID(ids, "Tenant", "Number"),
		table.On(tuple.Of4[string, int8, uint64, float64](space.Sub("scalars")), "Text", "Small", "Large", "Score"),
		table.On(tuple.Of3[float64, []byte, int8](space.Sub("set")), "Score", "Hash", "Small").OmitZero(),
		table.On(tuple.Of3[bool, string, []byte](space.Sub("tags")), "Flag", "Tags", "Hash"),
		table.UniqueOn(tuple.Of3[int64, uuid.UUID, int64](space.Sub("times")), "Times", "Tenant", "Number").OmitZero(),
		table.ExpiresAt(space.Sub("expiry"), "Expires"))
	library, command := newOperator(t, sim.Config{}), newOperator(t, sim.Config{})
	require.NoError(t, store(library, all, mixed{}))
	require.NoError(t, store(command, all, mixed{}))
	rounds := uint64(10)
	if testing.Short() {
		rounds = 2
	}
	for seed := range rounds {
		random, seen := rand.New(rand.NewPCG(seed, 0)), map[string]bool{}
		var records []mixed
		var lines strings.Builder
		for range 120 {
			if m := randomMixed(random); !seen[string(ids.Key(m.Tenant, m.Number))] {
				seen[string(ids.Key(m.Tenant, m.Number))], records = true, append(records, m)
				require.NoError(t, json.NewEncoder(&lines).Encode(m))
			}
		}
		require.NoError(t, store(library, all, records...))
		command.expectWithInput(lines.String(), "", "table", "put", space.String(), "-")

		gone := records[0]
		require.NoError(t, library.db.Update(t.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return all.Delete(ctx, tx, ids.Key(gone.Tenant, gone.Number))
		}))
		command.match(fmt.Sprintf("table delete '%v' -- %v %d", space, gone.Tenant, gone.Number), "0 $")
		require.Equal(t, library.data(space.Range()), command.data(space.Range()), "seed %d", seed)
	}
	require.NoError(t, all.Check(t.Context(), command.snapshot()))
	library.match("table check '"+space.String()+"'", "0 5 of 5")
}

func TestTableCheckAndRepair(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	intact := o.data(personSpace.Range())
	const bypass, repair = " --ignore-tables --key-format tuple ", "table repair people --trust-description"
	o.match(
		"table check people", "0 3 of 3 indexes checked", "del"+bypass+`'("people", "email", "a@x")'`, "0 $",
		"table check people", `1 .*run "tikvx table repair".*the key is \("people", "email", "a@x"\)`,
		"table repair people", "2 .*with --trust-description", repair, "0 3 indexes match", "table check people", "0 ",
	)
	require.Equal(t, intact, o.data(personSpace.Range()), "the optional index stays optional")
	o.match(
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Year":"x"}'`, "0 $",
		"table check people", `1 .*the field Year .*correct the value at \("people", "id", "c"\)`,
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Email":"a@x"}'`, "0 $",
		repair, `5 .*change the record whose key is \("people", "id", "c"\), and repeat`,
		`table put people '{"ID":"c","Email":"c@x"}' --trust-description`, "0 $", repair, "0 ",
	)
	require.NoError(t, people.Check(t.Context(), o.snapshot()))
}

// A program that uses New does not update the description when it reuses a space.
func TestTableWithAStaleDefinitionIsNotWritten(t *testing.T) {
	t.Parallel()
	o, space := newOperator(t, sim.Config{}), tuple.New("users")
	ids, names := tuple.Of1[string](space.Sub("id")), tuple.Of1[string](space.Sub("name"))
	defined := table.Define[person](space, table.ID(ids, "ID"), table.On(names, "Name").Later())
	plain := func(indexes ...table.Index[person]) *table.Table[person] {
		return table.New(tuple.Space(ids), func(p person) []byte { return ids.Key(p.ID) }, indexes...)
	}
	lower := plain(table.Sorted(tuple.Space(names), func(p person) []byte { return names.Key(strings.ToLower(p.Name)) }))
	refusesWrites := func(name string) {
		why := `2 .*nothing was changed.*the keys of \("users", "` + name + `"\).*has reused this space`
		o.refuses(`table put users '{"ID":"c"}'`, why, "table delete users a", why, "table repair users", why,
			"table sweep users", why, "table get users a", "[01] ")
	}
	require.NoError(t, store(o, defined, person{ID: "a", Name: "Ada"}))
	require.NoError(t, store(o, plain(), person{ID: "b", Name: "bob"})) // drops the optional index

	// The build stops at its wait, and after a batch of entries and one of records. The index is not ready yet.
	for range 3 {
		ctx, stop := context.WithCancel(t.Context())
		err := lower.Build(ctx, o.db, table.BuildOptions{OnProgress: func(table.Progress) { stop() }})
		require.ErrorIs(t, err, context.Canceled)
		require.NoError(t, o.sleep(t.Context(), 2*time.Minute))
	}
	o.match("table describe users", "0 .*building")
	refusesWrites("name")
	require.NoError(t, lower.Build(t.Context(), o.db, table.BuildOptions{}))
	refusesWrites("name")

	o.match("delete-range --yes"+asTuples+`--prefix '("users", "id")'`, "0 ")
	byName := table.New(tuple.Space(ids), func(p person) []byte { return ids.Key(p.Name) })
	require.NoError(t, store(o, byName, person{ID: "a", Name: "Ada"}))
	refusesWrites("id")
}

func TestTableSweep(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	soon := o.snapshot().TS().Time().Add(time.Hour)
	require.NoError(t, store(o, logins, login{ID: 1}, login{ID: 2, Expires: soon}, login{ID: 3, Expires: soon}))
	require.NoError(t, o.sleep(t.Context(), 2*time.Hour))
	o.match(
		"table count session", "0 1\n$", "table get session 2", "1 ", "table sweep session", "0 2 expired records removed\n$",
		`table put session '{"ID":1,"Expires":"2001-01-01T00:00:00Z"}'`, "0 .*expiry has passed for 1 of the records",
		`table put session '{"ID":1,"Expires":"1970-01-01T00:00:00Z"}'`, "2 .*before 1980",
		"table sweep people", "2 .*nothing to sweep",
	)
	require.Empty(t, o.data(loginIDs.Range()))
}

func TestTableWithAFunctionIsOnlyRead(t *testing.T) {
	t.Parallel()
	o, space := newOperator(t, sim.Config{}), tuple.New("users")
	ids, lower := tuple.Of1[string](space.Sub("id")), tuple.Of1[string](space.Sub("lower"))
	byLower := table.Unique(tuple.Space(lower), func(p person) []byte {
		return lower.Key(strings.ToLower(p.Email))
	}).Later()
	earlier := table.New(tuple.Space(ids), func(p person) []byte { return ids.Key(p.ID) }, byLower)
	users := table.Define[person](space, table.ID(ids, "ID"), byLower)
	require.NoError(t, store(o, earlier, person{ID: "a", Email: "A@x"}))
	o.match("table get users a", "1 .*is no table", `table get '("users", "id")' a`, "5 .*not described")
	require.NoError(t, store(o, users, person{ID: "b"}))
	o.match("table get users a", "5 .*call Build")
	require.NoError(t, users.Build(t.Context(), o.db, table.BuildOptions{}))
	const why = "2 .*a function of the program computes"
	o.refuses(
		"table get users a", `0 {"ID":"a","Email":"A@x"[^\n]*\n$`, "table get users --index lower a@x", why,
		`table put users '{"ID":"c"}'`, why, "table delete users a", why, "table repair users", why, "table sweep users", why,
		"table check users", "0 0 of 1 .*not checked", "table describe users", `0 .*unique \| \(a function\)`,
	)
}

func TestTableWithADamagedDescription(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	for key, value := range map[string]string{
		`("odd")`: `{"table":"(\"odd\", 1)","members":[],"keys":{"(\"odd\", 1)":{"kind":"id","fields":[{"name":"A",` +
			`"type":"bool"}]},"(\"far\")":{"kind":"sorted","fields":[{"name":"A","type":"bool"}]}}}`,
		`("odd", 1)`: `{"indexes":{"(\"far\")":{"state":"ready"}}}`,
		`("later")`:  `{"table":"(\"later\", 1)","keys":{},"new":1}`, `("later", 1)`: `{"indexes":{}}`,
	} {
		o.expect("", "put", "--ignore-tables", "--key-format", "tuple", key, value)
	}
	o.match("table query odd", "5 .*description .* is invalid", "table query later", "5 .*upgrade tikvx")
}

func TestTableUnlistsAMember(t *testing.T) {
	t.Parallel()
	type untagged struct {
		ID, Email, Name, City string
		Year                  int16
	}
	o, old := newOperator(t, sim.Config{}), definePeople[untagged](table.On(years, "Year"))
	require.ErrorIs(t, store(o, old, untagged{ID: "a"}), table.ErrOutdated)
	o.refuses("table unlist people Tags", `2 .*let programs erase the member "Tags"`,
		"table unlist people id --yes", "2 .*ID",
		"table unlist people Year --yes", "2 .*first drop it", "table unlist people Phone --yes", "1 .*no member")
	require.Regexp(t, "^0 ", o.try("yes\n", "table unlist people tags"))
	o.match(`table put people '{"ID":"d"}'`, "0 $")
	require.NoError(t, store(o, old, untagged{ID: "a"}))
}

// A client can use a catalog for a second, so the index is building for that long. A change restarts the drop.
func TestTableDropTakesTwoSteps(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	step, catalog, waits := o.sleep, tuple.Space(personIDs).Key(), 0
	ready, began := o.data(personSpace.Range())[peopleSpace], o.snapshot().TS().Time()
	o.sleep = func(ctx context.Context, d time.Duration) error {
		require.Contains(t, o.data(personSpace.Range())[peopleSpace], `year\")":{"state":"building"`)
		if waits++; waits == 1 {
			require.NoError(t, o.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put(catalog, []byte(ready))
			}))
		}
		return step(ctx, d)
	}
	o.expect("", "table", peopleSpace, "--drop", yearSpace, "--yes")
	require.GreaterOrEqual(t, waits, 2)
	require.Greater(t, o.snapshot().TS().Time().Sub(began), 2*time.Second)
	require.NotContains(t, o.data(personSpace.Range())[peopleSpace], "year")
}

func TestTableList(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	plain := tuple.Of1[int](tuple.New("plain").Sub("id"))
	require.NoError(t, store(o, table.New(tuple.Space(plain), plain.Key), 1))
	for i := range 2 {
		space := tuple.Of1[int](tuple.New("tenant")).With(i).Sub("logins")
		require.NoError(t, store(o, table.Define[login](space, table.ID(tuple.Of1[int](space.Sub("id")), "ID")), login{}))
	}
	require.NoError(t, o.db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < (idleReadsOfSpace+2)*listPage && err == nil; i++ {
			err = tx.Put(tuple.Of1[int](tuple.New("order")).Key(i), []byte("{}"))
		}
		return err
	}))
	require.Equal(t, `0 table | records | indexes | described
("people") | ("people", "id") | 3 | true
("plain", "id") | ("plain", "id") | 0 | false
tikvx: ("order") has many other keys, and was not searched to its end; give it as PREFIX to search it
`, o.try("", "table list"))
	o.match("table list tenant --json",
		`0 {"table":"\(\\"tenant\\", 0, [^\n]*\n{"table":"\(\\"tenant\\", 1, [^\n]*true}\n$`,
		"table list --depth 3", `0 .*"plain".*"tenant", 1`, "table list people", `0 .*"people"`,
		"table list order", "0 tikvx: no table was found", "table list --depth 0", "2 ")
}

// The commands of the manual and of the help work in their order.
func TestTableRecordCommandsAsPrinted(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../docs/cli.md")
	require.NoError(t, err)
	var help string
	for _, cmd := range tableCommand(&target{}).Commands() {
		help += cmd.Example + "\n"
	}
	for _, text := range []string{string(manual), help} {
		o := newOperator(t, sim.Config{})
		require.NoError(t, store(o, logins, login{}))
		path := o.file(`{"ID":"1","Email":"ada@example.com"}`)
		lines := regexp.MustCompile(`(?m)^ *tikvx (table [a-z].*?)(?: +#.*| > .*)?$`).FindAllStringSubmatch(text, -1)
		require.Greater(t, len(lines), 10)
		for _, m := range lines {
			if strings.HasPrefix(m[1], "table get") && text == help { // the help sorts the commands by name
				o.match("table put people '@"+path+"'", "0 ")
			}
			require.Regexp(t, "^0 ", o.try("yes\n", strings.Replace(m[1], "@people.jsonl", "'@"+path+"'", 1)), m[1])
		}
	}
}
