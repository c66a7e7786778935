//go:build (amd64 || arm64) && gc && !purego && !go1.28

package simtest

import (
	"reflect"
	"sync"
	"unsafe"
)

// This file reads the runtime's memory, so it is built only for the versions of Go that cmd/simtest supports. "make
// overlay" tests it on them.

// bubbleSize returns the number of goroutines in the caller's bubble, or 0 if it is not known. The others must be
// blocked. Package synctest reports remaining goroutines only at the bubble's end, when time has stopped.
// runtime.NumGoroutine is no substitute, because parallel tests change it.
func bubbleSize() int {
	layout, known := runtimeLayout()
	if !known {
		return 0
	}
	bubble := *(*unsafe.Pointer)(unsafe.Add(goroutineAddress(), layout.bubble))
	if bubble == nil {
		return 0
	}
	return *(*int)(unsafe.Add(bubble, layout.total))
}

// fieldOffsets has the offsets of the runtime's fields g.bubble and synctestBubble.total.
type fieldOffsets struct{ bubble, total uintptr }

// runtimeLayout finds the fields by their names, since their offsets differ between versions of Go, and with the
// overlay. It reports whether they exist and have the expected types.
var runtimeLayout = sync.OnceValues(func() (fieldOffsets, bool) {
	g := linkedType("*runtime.g")
	if g == nil {
		return fieldOffsets{}, false
	}
	bubble, found := g.Elem().FieldByName("bubble")
	if !found || bubble.Type.String() != "*runtime.synctestBubble" {
		return fieldOffsets{}, false
	}
	total, found := bubble.Type.Elem().FieldByName("total")
	return fieldOffsets{bubble.Offset, total.Offset}, found && total.Type.Kind() == reflect.Int
})

// linkedType returns the program's pointer type with the given name, or nil.
func linkedType(name string) reflect.Type {
	sections, offsets := typelinks()
	for i, section := range sections {
		for _, offset := range offsets[i] {
			var typed any // its first word is the address of its type
			*(*unsafe.Pointer)(unsafe.Pointer(&typed)) = unsafe.Add(section, offset)
			if t := reflect.TypeOf(typed); t.String() == name {
				return t
			}
		}
	}
	return nil
}

// typelinks lists the program's unnamed types. Go keeps this function for other packages (go.dev/issue/67401).
//
//go:linkname typelinks reflect.typelinks
func typelinks() (sections []unsafe.Pointer, offsets [][]int32)
