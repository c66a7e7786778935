package simtest

import (
	"bytes"
	"runtime"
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
