package table_test

import (
	"encoding/json"
	"errors"
	"maps"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableformat"
)

type (
	deviceID uuid.UUID
	// stars is stored as text, also if it is zero. colour rejects its zero value.
	stars  int
	colour int
	// mixed is stored as a string only if it is zero.
	mixed int
)

func (s stars) MarshalText() ([]byte, error) { return []byte("<" + strings.Repeat("*", int(s))), nil }
func (s *stars) UnmarshalText(text []byte) error {
	*s = stars(len(text) - 1)
	return nil
}

func (c colour) MarshalText() ([]byte, error) {
	if c == 0 {
		return nil, errors.New("no colour")
	}
	return []byte("red"), nil
}

func (c *colour) UnmarshalText([]byte) error {
	*c = 1
	return nil
}

func (m mixed) MarshalJSON() ([]byte, error) {
	if m == 0 {
		return []byte(`"none"`), nil
	}
	return json.Marshal(int(m))
}

type ordinary struct {
	ID   string
	At   time.Time
	Home struct {
		City string `json:"city,omitempty"`
		Geo  struct{ Zip *int }
	} `json:"home,omitzero"`
	Device deviceID
	Hash   [3]byte `json:",omitzero"`
	Stars  stars   `json:",omitempty"`
	Votes  []stars
	Colour colour `json:",omitempty"`
	Addr   *netip.Addr
	Big    int64   `json:",string"`
	Maybe  *uint64 `json:",string"`
}

// requireDescribedKeys checks that the table of users has exactly the keys that its description gives its records.
func (w world) requireDescribedKeys() {
	d, data := w.description(), w.data()
	decoder := tableformat.NewDecoder(slices.Collect(maps.Values(d.Keys))...)
	idPrefix := tuple.Space(userIDs).Key()
	want := map[string]bool{string(users.Key()): true, string(idPrefix): true}
	for key, value := range data {
		if !userIDs.Range().Contains([]byte(key)) {
			continue
		}
		w.NoErr(errors.Join(decoder.Check(value), errorOf(d.Validate(value))))
		for name, definition := range d.Keys {
			space := users.Sub(strings.TrimSuffix(strings.TrimPrefix(name, `("users", "`), `")`))
			field := func(i int) reflect.Value { return decoder.Value(value, definition.Fields[i]) }
			for _, entry := range definition.Keys(space.Key(), field) {
				if definition.Kind == tableformat.Sorted {
					entry = append(entry, key[len(idPrefix):]...)
				}
				want[string(entry)] = true
			}
		}
	}
	require.Equal(w, slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(data)))
}

func TestOrdinaryFieldsGiveKeys(t *testing.T) {
	text := func(name string) tuple.Of1[string] { return tuple.Of1[string](users.Sub(name)) }
	zips, devices := tuple.Of1[int](users.Sub("zip")), tuple.Of1[deviceID](users.Sub("device"))
	hashes := tuple.Of1[[]byte](users.Sub("hash"))
	six := tuple.Of6[int64, uint64, string, []byte, time.Time, string](users.Sub("six"))
	records := define[ordinary](table.UniqueOn(text("city"), "Home.City"), table.UniqueOn(zips, "Home.Geo.Zip"),
		table.UniqueOn(devices, "Device").OmitZero(), table.UniqueOn(hashes, "Hash").OmitZero(),
		table.UniqueOn(text("stars"), "Stars"), table.UniqueOn(text("votes"), "Votes").OmitZero(),
		table.UniqueOn(text("colour"), "Colour"), table.UniqueOn(text("addr"), "Addr"),
		table.UniqueOn(six, "Big", "Maybe", "Stars", "Hash", "At", "Home.City"))
	full := ordinary{
		ID: "full", At: noon.Add(1), Device: deviceID{3: 1}, Hash: [3]byte{2: 9}, Stars: 2, Votes: []stars{0, 1}, Colour: 1,
		Addr: new(netip.MustParseAddr("::1")), Big: math.MinInt64, Maybe: new(uint64(math.MaxUint64)),
	}
	full.Home.City, full.Home.Geo.Zip = "Köln", new(0)
	want := map[string][][]byte{
		"full": {
			text("city").Key("Köln"), zips.Key(0), devices.Key(full.Device), hashes.Key(full.Hash[:]), text("stars").Key("<**"),
			text("votes").Key("<*"), text("colour").Key("red"), text("addr").Key("::1"),
			six.Key(math.MinInt64, math.MaxUint64, "<**", full.Hash[:], full.At, "Köln"),
		},
		"zero": {text("city").Key(""), text("stars").Key("<"), text("colour").Key("")},
	}
	run(t, func(w world) {
		w.do(save(records, full, ordinary{ID: "zero"}))
		data := w.data()
		require.Len(w, data, 4+len(want["full"])+len(want["zero"]))
		for id, keys := range want {
			for _, key := range keys {
				require.Equal(w, userIDs.Key(id), data[string(key)], tuple.Format(key))
			}
		}
		w.requireDescribedKeys()

		// Another program may write null, and omit members.
		w.do(bypass(userIDs.Key("zero"), `{"ID":"zero","Maybe":"7","home":null,"Stars":null,"Votes":[null]}`))
		w.NoErr(records.Build(w.ctx, w.db, table.BuildOptions{Repair: true}))
		w.requireDescribedKeys()

		// A query on the command line gives the same elements.
		key := tuple.Space(six).Key()
		for i, f := range w.description().Keys[six.String()].Fields {
			var err error
			key, err = f.AppendElement(key, []string{"-1", "2", "<*", "[0,0,9]", "2031-05-06T13:00:00.5+01:00", "x"}[i])
			w.NoErr(err)
		}
		require.Equal(w, six.Key(-1, 2, "<*", full.Hash[:], noon.Add(time.Second/2), "x"), key)
	})
}

// Such values would all have the same key.
func TestTextKeyMustBeStoredAsAString(t *testing.T) {
	records := table.Define[typed[mixed]](users, table.ID(userIDs, "Field"))
	run(t, func(w world) {
		require.ErrorContains(w, w.refuses(app.ErrMisuse, save(records, typed[mixed]{Field: 1})), "its member Field")
	})
}
