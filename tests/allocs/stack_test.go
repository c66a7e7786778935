//go:build !race

package allocs

import (
	"context"
	"runtime/debug"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

// The calls are rejected at once, so only their early growth can have made room on the stack. Some of the depths are
// just below the size of a stack, whichever size new goroutines start with.
func TestAllocsOfStackHappenAtTheStartOfACall(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection may shrink a stack
	c, _ := open(t, 1)
	raw := c.Raw()
	var noContext context.Context
	for name, call := range map[string]func() error{
		"view":    func() error { return c.View(noContext, nil) },
		"update":  func() error { return c.Update(noContext, nil) },
		"raw get": func() error { return errorOf(raw.Get(noContext, nil)) },
	} {
		for depth := range 200 {
			var err error
			moved := make(chan bool)
			go beneath(depth, func() {
				err = call()
				moved <- movesStack()
			})
			require.False(t, <-moved, "%s beneath %d frames", name, depth)
			require.ErrorIs(t, err, app.ErrMisuse)
		}
	}
}

// beneath calls f beneath a number of small frames.
func beneath(frames int, f func()) {
	if frames == 0 {
		f()
		return
	}
	var frame [64]byte
	keepOnStack(frame[:])
	beneath(frames-1, f)
}

// movesStack reports whether a frame of 2 KiB makes the stack grow.
//
//go:noinline
func movesStack() bool {
	var local byte
	before := uintptr(unsafe.Pointer(&local))
	useLargeFrame()
	return before != uintptr(unsafe.Pointer(&local))
}

//go:noinline
func useLargeFrame() {
	var frame [2 << 10]byte
	keepOnStack(frame[:])
}
