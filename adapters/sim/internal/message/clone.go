package message

import (
	"reflect"
	"slices"
)

// Clone returns a deep copy of a message, or of a pointer to a message. The copy shares no memory with the original.
func Clone[T any](m T) T {
	c := reflect.New(reflect.TypeOf(m)).Elem()
	c.Set(reflect.ValueOf(m))
	deepCopy(c, slices.Clone[[]byte])
	return c.Interface().(T)
}
