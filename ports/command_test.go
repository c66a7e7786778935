package ports_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestEveryCommandIsDescribed(t *testing.T) {
	names, methods, numbers := map[string]bool{}, map[string]bool{}, map[uint32]bool{0: true}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		c := v.Command()
		require.NotEmpty(t, c.Name, "verb %d", v)
		require.Equal(t, v.Opaque(), c.Method == "", c.Name)
		require.False(t, names[c.Name] || methods[c.Method] && !v.Opaque(), "%s is described twice", c.Name)
		require.False(t, c.Batch != 0 && numbers[c.Batch], "%s has the number of another command", c.Name)
		names[c.Name], methods[c.Method], numbers[c.Batch] = true, true, true
		require.Equal(t, c.Raw, v.Raw(), c.Name)
		require.Equal(t, c.Effect == ports.EffectProposed, v.Proposes(), c.Name)
		require.Equal(t, c.StoreLevel, v.StoreLevel(), c.Name)
		require.Equal(t, c.Long, v.Long(), c.Name)
		require.Equal(t, c.Once, v.Once(), c.Name)
		require.False(t, c.Once && c.Effect == ports.EffectNone, "%s can be repeated", c.Name)
		require.False(t, c.StoreLevel && v.Proposes(), "%s: only regions propose", c.Name)
	}
	for _, req := range requests {
		name := reflect.TypeOf(req).Elem().Name()
		if !req.Verb().Opaque() { // these commands share one type
			require.Equal(t, name, req.Verb().Command().Name+"Request")
		}
	}
	invalid := ports.Verb(ports.Verbs)
	require.Zero(t, invalid.Command())
	require.False(t, invalid.Raw() || invalid.Proposes() || invalid.StoreLevel() || invalid.Long() || invalid.Once())
}

// KeysOf returns the keys in a request's key field. Split keys are region bounds, and are not returned.
func TestKeysOfEveryRequest(t *testing.T) {
	for _, req := range requests {
		name, v := reflect.TypeOf(req).Elem().Name(), reflect.New(reflect.TypeOf(req).Elem())
		var want []string
		if f := keyField(v.Elem()); f.IsValid() && name != "SplitRegionRequest" {
			want = setKeys(f)
		}
		var got []string
		keys := ports.KeysOf(v.Interface().(ports.Request))
		require.True(t, keys.All(func(key []byte) bool {
			got = append(got, string(key))
			return true
		}))
		require.Equal(t, want, got, name)
		require.Equal(t, len(want) == 0, keys.All(func([]byte) bool { return false }), name)
		if len(want) > 1 {
			require.False(t, keys.All(func(key []byte) bool { return string(key) == "a" }), name)
		}
	}
}

// keyField returns the field of a request that holds its keys. Primary counts only if there is no other key field.
func keyField(v reflect.Value) reflect.Value {
	for _, name := range []string{"Key", "Keys", "Mutations", "Pairs", "Primary"} {
		if f := v.FieldByName(name); f.IsValid() {
			return f
		}
	}
	return reflect.Value{}
}

func setKeys(f reflect.Value) []string {
	switch f.Interface().(type) {
	case []byte:
		f.SetBytes([]byte("a"))
		return []string{"a"}
	case [][]byte:
		f.Set(reflect.ValueOf([][]byte{[]byte("a"), []byte("b")}))
	case []ports.Mutation:
		f.Set(reflect.ValueOf([]ports.Mutation{{Key: []byte("a")}, {Key: []byte("b")}}))
	case []ports.KV:
		f.Set(reflect.ValueOf([]ports.KV{{Key: []byte("a")}, {Key: []byte("b")}}))
	}
	return []string{"a", "b"}
}

// The snapshot reads are exactly the requests with a field TS.
func TestReadTSOfEveryRequest(t *testing.T) {
	for _, req := range requests {
		v := reflect.New(reflect.TypeOf(req).Elem())
		want := ports.Timestamp(0)
		if f := v.Elem().FieldByName("TS"); f.IsValid() {
			want = 7
			f.SetUint(uint64(want))
		}
		require.Equal(t, want, ports.ReadTS(v.Interface().(ports.Request)), reflect.TypeOf(req))
	}
}

// Each range field of a request is in the command table, except for the range in PD's key space.
func TestRangesOfEveryRequest(t *testing.T) {
	a, b := ports.KeyRange{Start: []byte("a")}, ports.KeyRange{Start: []byte("b")}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		req := ports.NewRequest(v)
		var want, got []ports.KeyRange
		for s, i := reflect.ValueOf(req).Elem(), 0; i < s.NumField(); i++ {
			switch f := s.Field(i).Addr().Interface().(type) {
			case *ports.KeyRange:
				*f, want = a, append(want, a)
			case *[]ports.KeyRange:
				*f, want = []ports.KeyRange{a, b}, append(want, a, b)
			}
		}
		if v == ports.VerbStoreSafeTS {
			want = nil
		}
		require.True(t, ports.RangesOf(req).All(func(r ports.KeyRange) bool {
			got = append(got, r)
			return true
		}))
		require.Equal(t, want, got, "%T", req)
		require.Equal(t, len(want) == 0, ports.RangesOf(req).All(func(ports.KeyRange) bool { return false }), "%T", req)
	}
}

func TestTxnOfEveryRequest(t *testing.T) {
	// These commands have a start_ts, but hooks do not count them as requests of that transaction.
	administrative := []ports.Verb{
		ports.VerbMvccGetByStartTS, ports.VerbPrepareFlashbackToVersion, ports.VerbFlashbackToVersion,
	}
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		req, want := ports.NewRequest(v), ports.Timestamp(0)
		for _, name := range []string{"TS", "StartTS", "LockTS"} {
			if f := reflect.ValueOf(req).Elem().FieldByName(name); f.IsValid() {
				want = 7
				f.SetUint(uint64(want))
			}
		}
		if slices.Contains(administrative, v) {
			want = 0
		}
		require.Equal(t, want, ports.TxnOf(req), "%T", req)
	}
}

// foreignRequest is a request type that the command table does not know.
type foreignRequest ports.Verb

func (r foreignRequest) Verb() ports.Verb { return ports.Verb(r) }

func TestForeignRequestsHaveNoKeys(t *testing.T) {
	for _, req := range []ports.Request{nil, foreignRequest(0), foreignRequest(ports.VerbGet), foreignRequest(255)} {
		require.Zero(t, ports.KeysOf(req))
		require.Zero(t, ports.RangesOf(req))
		require.Zero(t, ports.ReadTS(req))
		require.Zero(t, ports.TxnOf(req))
		require.Nil(t, ports.MapKeys(req, nil, nil))
	}
}

func TestMapKeysLeavesEmptyOptionalFieldsEmpty(t *testing.T) {
	prefixed := func(key []byte) []byte { return append([]byte("x"), key...) }
	require.Equal(t, &ports.CommitRequest{}, ports.MapKeys(&ports.CommitRequest{}, prefixed, nil))
	require.Equal(t, &ports.FlushRequest{}, ports.MapKeys(&ports.FlushRequest{}, prefixed, nil))
	prewrite := ports.MapKeys(&ports.PrewriteRequest{}, prefixed, nil)
	require.Equal(t, &ports.PrewriteRequest{Primary: []byte("x")}, prewrite, "the primary of a prewrite is required")
	withoutKeys := &ports.StoreSafeTSRequest{}
	require.Same(t, withoutKeys, ports.MapKeys(withoutKeys, nil, nil))
}
