package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestTablePutAndDelete(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	o.refuses(
		`table put people '{"ID":"d","Emial":"d@x"}'`, `2 .*line 1: the table has no member "Emial", only ID, Email`,
		`table put people '{"Name":"Di"}'`, `2 .*lacks the member "ID"`, `table put people '{"ID":null}'`, `2 .*lacks`,
		`table put people '{"ID":"d","Year":32768}'`, `2 .*"Year" must be an integer that fits the type int16`,
		`table put people '{"ID":"d","Year":1.5}'`, `2 .*"Year" must be`, `table put people '{"ID":4}'`, `2 .*a string`,
		`table put people '{"ID":"d","Tags":[1]}'`, `2 .*a value in the member "Tags" must be a string`,
		`table put people '{"ID":"d","id":"e"}'`, `2 .*"ID" is repeated`, `table put people '[]'`, `2 .*one JSON object`,
		`table put people '{"ID":"d","Email":"a@x"}'`,
		`2 .*line 1: the unique key \("people", "email", "a@x"\) belongs to the stored record \("people", "id", "a"\)`,
		`table set people '{"ID":"a","City":"Rome"}'`, `2 .*unknown command "set"`, `table put people ''`, `2 .*no record`,
		`table put people -`, `2 .*no record`, `table put people @missing`, `2 `,
		"table put people '@"+o.file("{\"ID\":\"d\"}\n\n{\"ID\":\"e\"\n")+"'", `2 .*line 3: .*not valid JSON`,
		"table put people '@"+o.file("{\"ID\":\"d\"}\n{\"ID\":\"d\"}")+"'", `2 .*line 2: .*same ID as that of line 1`,
		`table delete people z`, "0 .*no such record", `table delete people a b`, "2 ",
	)
	o.match(`table delete people a`, "0 $",
		"table put people '@"+o.file("\ufeff{\r\n \"id\": \"b\", \"Email\": \"a@x\"\r\n}")+"'",
		"0 0 records added, 1 replaced\n$")
	found, err := people.Get(t.Context(), o.snapshot(), emails.Key("a@x"))
	require.NoError(t, err)
	require.Equal(t, person{ID: "b", Email: "a@x"}, found)
}

// The bad record follows a whole transaction of good ones.
func TestTablePutChecksTheWholeInputFirst(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	var good strings.Builder
	for i := range putBatchRecords + 1 {
		fmt.Fprintf(&good, `{"ID":"%d","Email":"%[1]d"}`+"\r", i)
	}
	before := o.data(tikvx.KeyRange{})
	for bad, want := range map[string]string{
		`{"ID":"z","Email":"7"}`:   `the same unique key as that of line 8: \("people", "email", "7"\)`,
		`{"ID":"z","Email":"256"}`: "the same unique key as that of line 257",

		`{"ID":"a","Email":"a@x"} {"ID":"z","Email":"a@x"}`: "the same unique key as that of line 258",
		`{"ID":"z","Email":"b@x"}`:                          `belongs to the stored record \("people", "id", "b"\)`,

		`{"ID":"z","City":"` + strings.Repeat("x", 8000) + `"}`: `key in the index \("people", "city"\)`,
	} {
		require.Regexp(t, "^2 tikvx: nothing was changed: line 258: .*"+want, o.try(good.String()+bad, "table put people -"))
	}
	require.Equal(t, before, o.data(tikvx.KeyRange{}))

	// Only the commit notices this damage.
	require.NoError(t, o.db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put(emails.Key("256"), personIDs.Key("256"))
	}))
	require.Regexp(t, `^5 tikvx: 256 of 257 records are stored \(256 records added, 0 replaced\), but .*unique index`,
		o.try(good.String(), "table put people - --trust-description"))
}

type device struct {
	ID            int
	Socket, State string
}

func TestTablePutRestoresMovedUniqueKeys(t *testing.T) {
	t.Parallel()
	o, space := newOperator(t, sim.Config{}), tuple.New("devices")
	devices := table.Define[device](space, table.ID(tuple.Of1[int](space.Sub("id")), "ID"),
		table.UniqueOn(tuple.Of1[string](space.Sub("socket")), "Socket"))
	all := make([]device, 2*putBatchRecords+20)
	for i := range all {
		all[i] = device{i, fmt.Sprint("s", i), "good"}
	}
	require.NoError(t, store(o, devices, all...))
	intact, export := o.data(space.Range()), o.try("", "table query devices")[len("0 "):]

	for i := range all {
		all[i].State = "overwritten"
	}
	all[300].Socket, all[530].Socket = "spare", "s300"
	all[1].Socket, all[520].Socket = "s520", "s1"
	require.NoError(t, store(o, devices, all...))
	require.Equal(t, "0 0 records added, 532 replaced\n", o.try(export, "table put devices -"))
	require.Equal(t, intact, o.data(space.Range()))
}

// Each record takes the key of the next one. Only the cycle needs one transaction.
func TestTablePutDividesAChainOfDonors(t *testing.T) {
	t.Parallel()
	records := make([]*inputRecord, 3*putBatchRecords)
	for i := range slices.Backward(records) {
		records[i] = &inputRecord{line: i, donors: slices.Clone(records[i+1 : min(i+2, len(records))])}
	}
	require.Len(t, cutBatches(donorsFirst(records)), 3)
	records[len(records)-1].donors = records[:1]
	require.Len(t, cutBatches(donorsFirst(records)), 1)
}

func TestTablePutStoresNoRecordBeforeItsDonors(t *testing.T) {
	t.Parallel()
	quarterBatch := make(document, putBatchBytes/4)
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		records := make([]*inputRecord, 200)
		for i := range records {
			records[i] = &inputRecord{doc: quarterBatch}
		}
		for range random.IntN(250) {
			r := pick(random, records...)
			r.donors = append(r.donors, pick(random, records...))
		}
		stored := map[*inputRecord]int{}
		for _, batch := range cutBatches(donorsFirst(records)) {
			for _, r := range batch {
				stored[r]++
			}
			for _, r := range batch {
				require.False(t, slices.ContainsFunc(r.donors, func(d *inputRecord) bool { return stored[d] != 1 }), seed)
			}
		}
		require.Len(t, stored, len(records), seed)
	}
}

// A record that has expired has no unique key, whether it is stored or in the input.
func TestTablePutIgnoresExpiredRecords(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	single := table.Define[login](loginSpace, table.ID(loginIDs, "ID"),
		table.ExpiresAt(loginSpace.Sub("expiry"), "Expires"),
		table.UniqueOn(tuple.Of1[string](loginSpace.Sub("user")), "User"))
	soon := o.snapshot().TS().Time().Add(time.Hour)
	require.NoError(t, store(o, single, login{1, "ada", soon}, login{2, "bob", soon}, login{ID: 3, User: "cy"}))
	require.NoError(t, o.sleep(t.Context(), 2*time.Hour))
	const input = `{"ID":2,"User":"bob"} {"ID":4,"User":"ada"} {"ID":5,"User":"cy","Expires":"2001-01-01T00:00:00Z"}`
	require.Regexp(t, "^0 2 records added, 0 replaced\n.*passed for 1 ", o.try(input, "table put session -"))
	require.NoError(t, single.Check(t.Context(), o.snapshot()))
}

// Tools whose numbers are floats write 3.0, and round large integers.
func TestTablePutOfNumbersFromOtherTools(t *testing.T) {
	t.Parallel()
	type post struct {
		ID    int64
		Votes map[string][]*uint8
		Score float64
	}
	o, space := newOperator(t, sim.Config{}), tuple.New("posts")
	posts := table.Define[post](space, table.ID(tuple.Of1[int64](space.Sub("id")), "ID"),
		table.On(tuple.Of1[float64](space.Sub("score")), "Score"))
	require.NoError(t, store(o, posts, post{ID: 3}, post{ID: 1445078208190291969}))
	for _, id := range []string{"1.445078208190292e18", "9007199254740992.0", "3.0000000000000000001", "1e-999999999"} {
		o.match(`table put posts '{"ID":`+id+`}'`, `2 .*"ID" must be an integer`)
	}
	o.match(
		`table put posts '{"ID":3.0, "Votes":{"a":[-0.0, 2.5E1, null]}, "Score":2.0}'`, "0 0 records added, 1 replaced\n$",
		"table get posts 3", `0 {"ID":3,"Votes":{"a":\[0,25,null]},"Score":2.0}\n$`,
		`table put posts '{"ID":3,"Score":-0.0}'`, "0 ", "table count posts --index score 0", "0 2\n$",
		`table put posts '{"ID":1445078208190292000}'`, "0 1 records added, 0 replaced\n$",
	)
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
		`"Sizes":{"255":[1,2.5]},"Device":null,"Extra":[{}],"Parts":[{"Node":{"Parts":[]}}]`: "0 1 records added",

		`"Host":"::1"`: "2 .*values of Host.*--unchecked", `"Sizes":{"256":[1,2]}`: "2 .*each key",
		`"Sizes":[]`: "2 .*object", `"Extra":[1e999]`: "2 .*float64",
		`"Sizes":{"1":[1]}`: "2 .*of 2 elements", `"Sizes":{"1":[1,1e39]}`: "2 .*float32", `"Born":"today"`: "2 .*a time",
		`"Device":"00112233445566778899aabbccddeeff"`: "2 .*a UUID", `"Parts":[7]`: "2 .*an object",
		`"Parts":[{"Node":{"Parts":[{"Nod":null}]}}]`: `2 .*no member "Parts.Nod"`,
	} {
		o.match(`table put node '{"ID":"1",`+members+`}'`, want)
	}
	o.match(`table put node '{"ID":"2","Host":"::1"}' --unchecked`, "0 1 records added",
		"table check node", "0 .*any value of Host")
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
		require.Regexp(t, "^0 ", command.try(lines.String(), "table put '"+space.String()+"' -"))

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
		"table check users", "5 0 of 1 .*not all indexes were checked: a function", "table check users --index lower", why,
		"table check users --index id", "0 0 of 1 indexes checked, and no damage found in 2 records\n$",
		"table describe users", `0 .*unique \| \(a function\)`,
	)
}
