package table_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// leaf is a type of which generated records consist.
type leaf struct {
	// values is a slice of the type. Only its last element may be one that JSON loses.
	values reflect.Value
	// space returns a space whose element a field of the type can give. It is nil if there is none.
	space func(tuple.Space) fmt.Stringer
}

func keyLeaf[E tuple.Element, T any](values ...T) leaf {
	return leaf{reflect.ValueOf(values), func(s tuple.Space) fmt.Stringer { return tuple.Of1[E](s) }}
}

var leaves = []leaf{
	keyLeaf[string]("", "a", "<\x00é", "\xff"),
	keyLeaf[int64](0, int64(math.MinInt64), 7),
	keyLeaf[uint64](0, uint64(math.MaxUint64)),
	keyLeaf[bool](false, true),
	keyLeaf[float64](0, math.Copysign(0, -1), 0.1, -1e300),
	keyLeaf[[]byte]([]byte{}, []byte{0, 255}),
	keyLeaf[[]byte]([3]byte{}, [3]byte{1: 1}),
	keyLeaf[uuid.UUID](uuid.UUID{}, uuid.Max()),
	keyLeaf[deviceID](deviceID{}, deviceID{1}),
	keyLeaf[string](0, stars(2)),
	keyLeaf[string](netip.Addr{}, netip.IPv6Loopback()),
	keyLeaf[int64](time.Time{}, noon.Add(1)),
	keyLeaf[time.Time](time.Time{}, noon.Add(1).In(time.FixedZone("", 3600)), noon.In(time.FixedZone("", 61))),
	{values: reflect.ValueOf([]float32{0, 0.1})},
	{values: reflect.ValueOf([]Day{{}, Day(noon)})},
	{values: reflect.ValueOf([]any{7, "a", []any{1.5, true}, map[string]int64{"a": 1 << 53}, []int64{1<<53 + 1}})},
}

// shape is a generated type.
type shape struct {
	reflect.Type
	// fill draws a value.
	fill func(*rapid.T, reflect.Value)
	// keys maps the paths that can give keys to their spaces. The path of the type itself is "".
	keys map[string]func(tuple.Space) fmt.Stringer
}

func drawLeaf(t *rapid.T) shape {
	l := leaves[rapid.IntRange(0, len(leaves)-1).Draw(t, "leaf")]
	s := shape{Type: l.values.Type().Elem(), fill: func(t *rapid.T, v reflect.Value) {
		v.Set(l.values.Index(rapid.IntRange(0, l.values.Len()-1).Draw(t, "value")))
	}}
	if l.space != nil {
		s.keys = map[string]func(tuple.Space) fmt.Stringer{"": l.space}
	}
	return s
}

// drawShape draws a leaf or a struct, perhaps within a pointer, a slice or a map.
func drawShape(t *rapid.T, depth int) shape {
	inner := drawLeaf(t)
	isLeaf := depth == 0 || rapid.IntRange(0, 2).Draw(t, "nesting") > 0
	if !isLeaf {
		inner = drawStruct(t, depth-1)
	}
	var s shape
	if isLeaf {
		s.keys = inner.keys
	}
	var add func(container, element reflect.Value)
	switch rapid.IntRange(0, 5).Draw(t, "wrapper") {
	case 0:
		s.Type, add = reflect.PointerTo(inner.Type), func(v, e reflect.Value) { v.Set(e.Addr()) }
	case 1:
		s.Type, add = reflect.SliceOf(inner.Type), func(v, e reflect.Value) { v.Set(reflect.Append(v, e)) }
	case 2:
		s.Type, s.keys = reflect.MapOf(reflect.TypeFor[int](), inner.Type), nil
		add = func(v, e reflect.Value) {
			if v.IsNil() {
				v.Set(reflect.MakeMap(v.Type()))
			}
			v.SetMapIndex(reflect.ValueOf(v.Len()), e)
		}
	default:
		return inner
	}
	s.fill = func(t *rapid.T, v reflect.Value) {
		for range rapid.IntRange(0, 2).Draw(t, "length") {
			element := reflect.New(inner.Type).Elem()
			inner.fill(t, element)
			add(v, element)
		}
	}
	return s
}

// drawStruct draws a struct with an ID, which stays empty. Two of its fields may have the same name.
func drawStruct(t *rapid.T, depth int) shape {
	fields := []reflect.StructField{{Name: "ID", Type: reflect.TypeFor[string]()}}
	var shapes []shape
	keys := map[string]func(tuple.Space) fmt.Stringer{}
	for i := range rapid.IntRange(1, 4).Draw(t, "fields") {
		s, name := drawShape(t, depth), fmt.Sprint("F", i)
		tags := []string{"", ",omitempty", ",omitzero", fmt.Sprint("renamed", i)}
		if s.Type == reflect.TypeFor[*time.Time]() { // omitzero asks for a pointer to the zero time to become nil
			tags = tags[:2]
		}
		if s.Kind() == reflect.Int64 || s.Kind() == reflect.Uint64 {
			tags = append(tags, ",string", ",omitempty,string")
		}
		tag := reflect.StructTag(fmt.Sprintf("json:%q", rapid.SampledFrom(tags).Draw(t, "tag")))
		fields = append(fields, reflect.StructField{Name: name, Type: s.Type, Tag: tag})
		shapes = append(shapes, s)
		for path, space := range s.keys {
			keys["."+name+path] = space
		}
	}
	for i := range 2 * (rapid.IntRange(0, 7).Draw(t, "clash") / 7) {
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("C", i), Type: leaves[1].values.Type().Elem()})
		fields[len(fields)-1].Tag = `json:"clash"`
		shapes = append(shapes, shape{fill: func(t *rapid.T, v reflect.Value) {
			v.SetInt(rapid.Int64Range(0, 1).Draw(t, "clashing"))
		}})
	}
	return shape{Type: reflect.StructOf(fields), keys: keys, fill: func(t *rapid.T, v reflect.Value) {
		for i, s := range shapes {
			s.fill(t, v.Field(1+i))
		}
	}}
}

// meaning returns a text that is the same for two values if a user would call them equal.
func meaning(v reflect.Value) string {
	var parts []string
	switch kind := v.Kind(); {
	case !v.IsValid():
		return "nil"
	case kind == reflect.Pointer, kind == reflect.Interface:
		return meaning(v.Elem())
	case v.CanConvert(reflect.TypeFor[time.Time]()):
		return v.Convert(reflect.TypeFor[time.Time]()).Interface().(time.Time).UTC().String()
	case v.CanFloat():
		return new(big.Rat).SetFloat64(v.Float()).RatString()
	case v.CanInt():
		return fmt.Sprint(v.Int())
	case kind == reflect.Slice:
		for _, element := range v.Seq2() {
			parts = append(parts, meaning(element))
		}
	case kind == reflect.Map:
		for key, element := range v.Seq2() {
			parts = append(parts, meaning(key)+":"+meaning(element))
		}
		slices.Sort(parts)
	case kind == reflect.Struct && v.Type().Name() == "":
		for _, field := range v.Fields() {
			parts = append(parts, meaning(field))
		}
	default:
		return fmt.Sprintf("%#v", v.Interface())
	}
	return "(" + strings.Join(parts, ", ") + ")"
}

// survivesJSON reports whether package json gives a record back.
func survivesJSON(w world, record reflect.Value) bool {
	text, err := json.Marshal(record.Interface())
	w.NoErr(err)
	decoded := reflect.New(record.Type().Elem())
	w.NoErr(json.Unmarshal(text, decoded.Interface()))
	return meaning(decoded) == meaning(record)
}

// A record is read back equal, or its write fails, and no other write fails. The description gives the program's keys.
func TestGeneratedRecordsAreReadBackOrRefused(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := drawStruct(rt, 2)
		var indexes []table.Part
		for _, path := range slices.Sorted(maps.Keys(s.keys)) {
			index := table.On(s.keys[path](users.Sub(path)), path[1:])
			if rapid.Bool().Draw(rt, "omit zero") {
				index = index.OmitZero()
			}
			indexes = append(indexes, index)
		}
		records := make([]reflect.Value, 4)
		for i := range records {
			records[i] = reflect.New(s.Type)
			s.fill(rt, records[i].Elem())
		}
		declared := table.DefineType(s.Type, users, table.ID(userIDs, "ID"), indexes...)
		for _, f := range tryOnce(t, sim.Config{}, func(w world) { w.writeGenerated(declared, records) }) {
			rt.Fatalf("%v: %v", s.Type, f)
		}
	})
}

// writeGenerated replaces one record by each of the given ones, alternately with Put and Update.
func (w world) writeGenerated(declared table.Untyped, records []reflect.Value) {
	key := userIDs.Key("")
	w.do(declared.Put(reflect.New(records[0].Type().Elem()).Interface()))
	for i, record := range records {
		write := declared.Put(record.Interface())
		if i%2 == 0 { // the indentation makes Update merge the texts
			var indented bytes.Buffer
			w.NoErr(json.Indent(&indented, w.data()[string(key)], "", " "))
			w.do(bypass(key, indented.String()), declared.Update(key, func(any) {}))
			require.JSONEq(w, indented.String(), string(w.data()[string(key)]))
			w.do(bypass(key, indented.String()))
			write = declared.Update(key, func(old any) { reflect.ValueOf(old).Elem().Set(record.Elem()) })
		}
		if !survivesJSON(w, record) {
			w.refuses(app.ErrMisuse, write)
			continue
		}
		w.do(write)
		read, err := declared.Get(w.ctx, w.snapshot(), key)
		w.NoErr(err)
		require.Equal(w, meaning(record), meaning(reflect.ValueOf(read)))
		w.requireDescribedKeys()
	}
}
