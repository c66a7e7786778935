package ports_test

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// fill sets every field that is reachable from v. Lists get one element, down to the given nesting depth.
func fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, depth)
		}
	case reflect.Slice:
		if depth > 0 {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0), depth-1)
		}
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("text")
	default:
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	}
}

// wipe zeroes every list element that is reachable from v.
func wipe(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			wipe(field)
		}
	case reflect.Slice:
		for i := range v.Len() {
			wipe(v.Index(i))
			v.Index(i).SetZero()
		}
	default:
	}
}

func TestKeyErrorCloneSharesNoMemory(t *testing.T) {
	var want, e ports.KeyError
	fill(reflect.ValueOf(&want).Elem(), 3)
	fill(reflect.ValueOf(&e).Elem(), 3)
	require.NotEmpty(t, e.Lock.Shared[0].Secondaries[0])
	clone := e.Clone()
	wipe(reflect.ValueOf(&e).Elem())
	require.Equal(t, &want, clone)
	require.NotEqual(t, want, e)
}

func TestMvccInfoCloneSharesNoMemory(t *testing.T) {
	make := func() ports.MvccInfo {
		info := ports.MvccInfo{Lock: &ports.MvccLock{}}
		fill(reflect.ValueOf(info.Lock).Elem(), 3)
		fill(reflect.ValueOf(&info.Writes).Elem(), 3)
		fill(reflect.ValueOf(&info.Values).Elem(), 3)
		return info
	}
	info := make()
	clone := info.Clone()
	wipe(reflect.ValueOf(info.Lock).Elem())
	wipe(reflect.ValueOf(&info.Writes).Elem())
	wipe(reflect.ValueOf(&info.Values).Elem())
	require.Equal(t, make(), clone)
}
