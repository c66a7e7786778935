package message

import (
	"reflect"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// copyRare returns a deep copy of a rare command's request.
func copyRare(req ports.Request) ports.Request {
	if req == nil {
		return nil
	}
	c := reflect.New(reflect.TypeOf(req).Elem())
	c.Elem().Set(reflect.ValueOf(req).Elem())
	deepCopy(c.Elem(), slices.Clone[[]byte])
	return c.Interface().(ports.Request)
}

// headerOf returns the header of a reply.
func headerOf(reply ports.Reply) *ports.ReplyHeader {
	return reflect.ValueOf(reply).Elem().FieldByName("ReplyHeader").Addr().Interface().(*ports.ReplyHeader)
}

// deepCopy replaces every list and pointer that is reachable from v with a copy. Byte strings are copied with clone.
// Nil values stay nil.
func deepCopy(v reflect.Value, clone func([]byte) []byte) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			deepCopy(v.Field(i), clone)
		}
	case reflect.Pointer:
		if v.IsNil() {
			return
		}
		c := reflect.New(v.Type().Elem())
		c.Elem().Set(v.Elem())
		deepCopy(c.Elem(), clone)
		v.Set(c)
	case reflect.Slice:
		if v.IsNil() {
			return
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes(clone(v.Bytes()))
			return
		}
		c := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c, v)
		for i := range c.Len() {
			deepCopy(c.Index(i), clone)
		}
		v.Set(c)
	default: // numbers and strings need no copy
	}
}

// wipe zeroes everything that is reachable from a deep copy. It skips the contents of byte strings, because Release
// poisons their buffer as a whole.
func wipe(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			wipe(v.Field(i))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			wipe(v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			break
		}
		for i := range v.Len() {
			wipe(v.Index(i))
		}
	default:
	}
	v.SetZero()
}
