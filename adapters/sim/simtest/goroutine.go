package simtest

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"strconv"
)

// goroutineID returns the ID of the calling goroutine, which package runtime exposes only in stack traces. The ID
// identifies an actor, because the driver's Enter hook receives no other identification.
func goroutineID() uint64 {
	var buf [64]byte
	_, rest, _ := bytes.Cut(buf[:runtime.Stack(buf[:], false)], []byte(" "))
	digits, _, _ := bytes.Cut(rest, []byte(" "))
	id, err := strconv.ParseUint(string(digits), 10, 64)
	if err != nil {
		panic("simtest: a stack trace begins without the goroutine's number: " + string(buf[:]))
	}
	return id
}

// callStack returns the stack of the calling goroutine.
func callStack() []byte {
	buf := make([]byte, 64<<10)
	return buf[:runtime.Stack(buf, false)]
}

// creatorID returns the ID of the goroutine that started the calling one, or 0 if a timer did.
func creatorID() uint64 {
	_, creator, _ := bytes.Cut(debug.Stack(), []byte("\ncreated by "))
	creator, _, _ = bytes.Cut(creator, []byte("\n"))
	_, digits, _ := bytes.Cut(creator, []byte(" in goroutine "))
	id, _ := strconv.ParseUint(string(digits), 10, 64)
	return id
}

// allStacks returns the stacks of all goroutines, the caller's first.
func allStacks() string {
	for size := 1 << 20; ; size *= 4 {
		buf := make([]byte, size)
		if n := runtime.Stack(buf, true); n < size {
			return string(buf[:n])
		}
	}
}
