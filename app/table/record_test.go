package table_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

var noon = time.Date(2031, 5, 6, 12, 0, 0, 0, time.UTC)

type (
	Aggregate struct{ events []string }
	Day       time.Time
	secret    string
	level     int
	remark    struct{ Note string }
	tree      struct {
		Kids   []*tree
		Parent *tree `json:"-"`
	}
	// emptyMessage and opaqueMessage have the fields that protobuf generates.
	emptyMessage struct {
		state         *int
		unknownFields []byte
		sizeCache     int32
	}
	opaqueMessage struct {
		state      *int
		hiddenName string
	}
	// counter can be encoded only through a pointer.
	counter struct{ n int }
	// stamped borrows the methods of its time, and dated has its own.
	stamped struct {
		time.Time
		By *big.Int
	}
	dated struct {
		time.Time
		Self *dated
	}
	// Audit and Source have the same names, so a struct that embeds both stores neither.
	Audit struct {
		Created time.Time
		Total   *big.Int
		Next    *diverse
	}
	Source Audit
)

func (secret) MarshalText() ([]byte, error)     { return []byte("hidden"), nil }
func (level) MarshalText() ([]byte, error)      { return []byte("high"), nil }
func (*emptyMessage) ProtoReflect()             {}
func (*opaqueMessage) ProtoReflect()            {}
func (c *counter) MarshalJSON() ([]byte, error) { return json.Marshal(c.n) }
func (d dated) MarshalJSON() ([]byte, error)    { return json.Marshal(d.Format(time.DateOnly)) }

func (d *dated) UnmarshalJSON(text []byte) (err error) {
	d.Self = d
	d.Time, err = time.Parse(`"`+time.DateOnly+`"`, string(text))
	return err
}

type diverse struct {
	ID string
	Aggregate
	*sync.RWMutex
	remark
	Audit
	*Source
	Lock     *sync.Mutex
	Link     *url.URL
	Skipped  string `json:"-"`
	cache    map[string]int
	Big      *big.Int
	Name     sql.NullString
	Seen     sql.NullTime
	Count    sql.Null[int64]
	Raw      json.RawMessage
	Number   json.Number
	At       time.Time
	Empty    []string `json:",omitempty"`
	Zero     float64  `json:",omitempty"`
	Single   float32
	Quoted   int64 `json:",string"`
	Addr     netip.Addr
	ByTime   map[time.Time]string
	Set      map[int]struct{}
	Counters map[string]counter
	Tree     *tree
	Any      any
	Nothing  *emptyMessage
	Opaque   *opaqueMessage
	Zone     *time.Location
	Due      Day
	Embeds   struct{ Day }
	Wraps    struct{ Aggregate }
	Stamped  stamped
	Dated    *dated
	Text     string
}

// bothDeclarations returns the table of users from Define, and one from New.
func bothDeclarations() []*table.Table[diverse] {
	byFunction := table.New(tuple.Space(ids), func(r diverse) []byte { return ids.Key(r.ID) })
	return []*table.Table[diverse]{define[diverse](), byFunction}
}

func TestRecordsOfCorrectProgramsAreStored(t *testing.T) {
	held := new(sync.Mutex)
	held.Lock()
	link, _ := url.Parse("https://example.com/a%2Fb?q=1#top")
	root, day := &tree{}, &dated{Time: noon}
	root.Kids, day.Self = []*tree{{Parent: root}}, day
	records := map[string]diverse{
		"zero":           {},
		"embedded state": {Aggregate: Aggregate{events: []string{"made"}}, RWMutex: new(sync.RWMutex), remark: remark{"n"}},
		"held lock":      {Lock: held},
		"URL":            {Link: link},
		"omitted":        {Skipped: "x", cache: map[string]int{"a": 1}, Tree: root, Source: &Source{}},
		"large numbers":  {Big: new(big.Int).Lsh(big.NewInt(1), 99), Quoted: math.MaxInt64},
		"fractions":      {Number: "1.0", Single: 0.1, Zero: math.Copysign(0, -1)},
		"SQL":            {Name: sql.NullString{String: "a"}, Seen: sql.NullTime{Time: noon}, Count: sql.Null[int64]{V: 1}},
		"raw":            {Raw: json.RawMessage(`{ "b": "<", "a": 12345678901234567890 }`)},
		"times":          {At: time.Now().In(time.FixedZone("x", 3600)), ByTime: map[time.Time]string{time.Now(): "a"}},
		"collections":    {Empty: []string{}, Set: map[int]struct{}{1: {}}, Addr: netip.MustParseAddr("::1")},
		"empty message":  {Nothing: &emptyMessage{state: new(1), unknownFields: nil, sizeCache: 1}},
		"methods":        {Stamped: stamped{Time: noon}, Dated: day},
		"any": {Any: map[string]any{
			"i": 7, "f": float32(0.1), "big": 1e300, "ms": noon.UnixMilli(), "t": noon, "s": remark{"x"}, "l": []string{"a"},
			"b": []byte{255}, "n": json.Number("19.90"), "nil": (*int)(nil), "e": level(1), "m": map[int]string{1: "a"},
			"exact": uint64(1e18), "keys": map[level]int{1: 1}, "digits": "1445078208190291969",
		}},
	}
	run(t, func(w world) {
		for _, declared := range bothDeclarations() {
			for name, record := range records {
				require.NoError(w, w.try(save(declared, record)), name)
			}
		}
	})
}

func TestRecordsThatWouldNotBeReadBackAreRefused(t *testing.T) {
	const large = 1445078208190291969
	private, _ := url.Parse("https://ada:secret@example.com/")
	cycle := &diverse{}
	cycle.Audit.Next = cycle
	records := map[string][]diverse{
		"Link.User":     {{Link: private}},
		"Zone":          {{Zone: time.FixedZone("x", 3600)}},
		"Due":           {{Due: Day(noon)}},
		"Embeds.Day":    {{Embeds: struct{ Day }{Day(noon)}}},
		"Wraps":         {{Wraps: struct{ Aggregate }{Aggregate{events: []string{"made"}}}}},
		"Opaque":        {{Opaque: &opaqueMessage{state: nil, hiddenName: "x"}}},
		"Text":          {{Text: "Köln"[:2]}},
		"At":            {{At: time.Date(1965, 1, 1, 0, 0, 0, 0, time.FixedZone("MMT", -2670))}},
		"ByTime":        {{ByTime: map[time.Time]string{time.Now(): "\xff"}}},
		"Counters":      {{Counters: map[string]counter{"a": {1}}}},
		"Audit.Created": {{Audit: Audit{Created: noon}}},
		"Source.Total":  {{Source: &Source{Total: big.NewInt(1)}}},
		"Audit.Next":    {*cycle},
		"Stamped.By":    {{Stamped: stamped{noon, big.NewInt(1)}}},
		"Any.Err":       {{Any: struct{ Err error }{io.EOF}}},
		"Any": {
			{Any: map[string]any{"\xff": 1}}, {Any: map[string]any{"id": int64(large)}}, {Any: []any{io.EOF}},
			{Any: json.Number(fmt.Sprint(int64(large)))}, {Any: []*big.Int{big.NewInt(-large)}},
		},
	}
	run(t, func(w world) {
		for _, declared := range bothDeclarations() {
			for path, lossy := range records {
				for _, record := range lossy {
					err := w.refuses(app.ErrMisuse, save(declared, diverse{ID: "whole"}, record))
					require.ErrorContains(w, err, "its field "+path+" would not be read back")
					require.NotContains(w, err.Error(), "secret")
				}
			}
		}
		w.do(save(define[diverse](), diverse{ID: "1"}))
		w.refuses(app.ErrMisuse, change(define[diverse](), "1", func(r *diverse) { r.Due = Day(noon) }))
		w.refuses(app.ErrMisuse, save(define[diverse](), diverse{Any: selfContaining()}))
		texts := table.New(tuple.Space(cities), func(string) []byte { return cities.Key("") })
		require.ErrorContains(w, w.refuses(app.ErrMisuse, save(texts, "\xff")), "it would not be read back")
	})
}

func selfContaining() any {
	m := map[string]any{}
	m["self"] = m
	return m
}

func TestKeyMustFollowFromWhatIsStored(t *testing.T) {
	hidden := table.New(tuple.Space(ids), func(r diverse) []byte { return ids.Key(r.Skipped) })
	run(t, func(w world) {
		require.ErrorContains(w, w.refuses(app.ErrMisuse, save(hidden, diverse{Skipped: "x"})), `its key in ("rec") changes`)
	})
}

func TestNegativeZeroIsIndexedAsZero(t *testing.T) {
	type station struct {
		ID      string
		Degrees float64 `json:",omitempty"`
		Lows    []float64
		Thread  any
	}
	byDegrees, byLows := tuple.Of1[float64](users.Sub("degrees")), tuple.Of1[float64](users.Sub("lows"))
	stations := define[station](table.On(byDegrees, "Degrees"), table.On(byLows, "Lows"))
	negative := math.Round(-0.3)
	run(t, func(w world) {
		count := func(r app.KeyRange) int {
			found, _, err := stations.Page(w.ctx, w.snapshot(), table.Query{Range: r, Limit: 10})
			w.NoErr(err)
			return len(found)
		}
		hill := station{ID: "hill", Degrees: negative, Lows: []float64{negative}}
		w.do(save(stations, station{ID: "coast"}, hill, station{ID: "peak", Degrees: -6}))
		require.Equal(w, 2, count(byDegrees.With(0).Range()))
		require.Equal(w, 1, count(byDegrees.Range(tuple.Before(0.0))))
		require.Equal(w, 1, count(byLows.With(0).Range()))
		require.True(w, math.Signbit(hill.Lows[0]), "the caller's record is not modified")

		// An earlier release has stored -0, whose entry is valid until the record is written.
		for _, stored := range []string{`{"ID":"old","Lows":[-0]}`, `{"ID":"old","Degrees":-0}`} {
			w.do(bypass(userIDs.Key("old"), stored))
			w.NoErr(stations.Build(w.ctx, w.db, table.BuildOptions{Repair: true}))
			w.do(touch(stations, "old"))
			require.NotContains(w, string(w.data()[string(userIDs.Key("old"))]), "-0")
			w.NoErr(stations.Check(w.ctx, w.snapshot()))
		}
	})
}

func TestNegativeZeroStaysInAnID(t *testing.T) {
	type point struct{ X float64 }
	xs := tuple.Of1[float64](users.Sub("id"))
	points := table.Define[point](users, table.ID(xs, "X"), table.On(tuple.Of1[float64](users.Sub("x")), "X"))
	run(t, func(w world) {
		negative := math.Copysign(0, -1)
		w.do(save(points, point{negative}))
		found, err := points.Get(w.ctx, w.snapshot(), xs.Key(negative))
		w.NoErr(err)
		require.True(w, math.Signbit(found.X))
	})
}

type reading struct {
	At    time.Time
	Volts int
}

// hundredReadings returns readings that are 250 microseconds apart.
func hundredReadings() (all []reading) {
	for i := range 100 {
		all = append(all, reading{noon.Add(time.Duration(i) * 250 * time.Microsecond), i})
	}
	return all
}

func TestTimeInAnIDIsExact(t *testing.T) {
	times := tuple.Of1[time.Time](users.Sub("id"))
	readings := table.Define[reading](users, table.ID(times, "At"))
	run(t, func(w world) {
		w.do(save(readings, hundredReadings()...))
		stored, _, err := readings.Page(w.ctx, w.snapshot(), table.Query{Range: times.Range(), Limit: 200})
		w.NoErr(err)
		require.Equal(w, hundredReadings(), stored)
	})
}

func TestPutReplacesNoRecordOfAnotherInstant(t *testing.T) {
	millis := tuple.Of1[int64](users.Sub("id"))
	readings := table.Define[reading](users, table.ID(millis, "At"))
	first, second := hundredReadings()[1], hundredReadings()[2]
	run(t, func(w world) {
		w.refuses(app.ErrKeyExists, save(readings, hundredReadings()...))
		w.do(save(readings, first), save(readings, reading{first.At.In(time.FixedZone("", 3600)), 7}))
		require.ErrorContains(w, w.refuses(app.ErrKeyExists, save(readings, second)), "another At in the same millisecond")
		w.do(func(ctx context.Context, tx *app.Txn) error {
			return readings.Update(ctx, tx, millis.Key(noon.UnixMilli()), func(r *reading) error { *r = second; return nil })
		}, save(readings, second))
	})
}
