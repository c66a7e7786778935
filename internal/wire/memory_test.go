package wire

import (
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// TestFramesReleaseMemory parses frames with decreasing numbers of commands. After Forget or the next Parse, the Frame
// must hold no reference to the previous input.
func TestFramesReleaseMemory(t *testing.T) {
	var frame Frame
	freed := make(chan int, 20)
	parse := func(commands int) {
		var body []byte
		var ids []uint64
		for i := range commands {
			body, ids = AppendCommand(body, ports.VerbRawGet, make([]byte, 64)), append(ids, uint64(i+1))
		}
		// Clip makes the cleanup refer to the memory of this body only.
		body = slices.Clip(AppendIDs(body, ids))
		runtime.AddCleanup(&body[0], func(n int) { freed <- n }, commands)
		require.NoError(t, frame.Parse(body))
	}
	for n := 10; n > 0; n-- {
		parse(n)
	}
	frame.Forget()
	for range 10 {
		runtime.GC()
		select {
		case <-freed:
		case <-time.After(10 * time.Second):
			t.Fatal("the memory of a frame was not released")
		}
	}
	runtime.KeepAlive(&frame)
}

// A Frame does not keep a very long command list for reuse.
func TestLongFramesAreNotKept(t *testing.T) {
	var body []byte
	ids := make([]uint64, 2*maxKeptCommands)
	for range ids {
		body = AppendCommand(body, ports.VerbNone, nil)
	}
	var frame Frame
	require.NoError(t, frame.Parse(AppendIDs(body, ids)))
	require.Len(t, frame.Commands, len(ids))
	frame.Forget()
	require.Zero(t, cap(frame.Commands))
}

// pathsToLocks returns the path from a message to each of its locks, as field numbers.
func pathsToLocks(typ reflect.Type, path []uint32) [][]uint32 {
	if typ == reflect.TypeFor[kvrpcpb.LockInfo]() {
		return [][]uint32{path}
	}
	var all [][]uint32
	for field := range typ.Fields() {
		inner := messageType(field.Type)
		if inner == nil {
			continue
		}
		tag := strings.Split(field.Tag.Get("protobuf"), ",")
		number, err := strconv.Atoi(tag[1])
		if err != nil {
			panic(err)
		}
		all = append(all, pathsToLocks(inner, append(slices.Clip(path), uint32(number)))...)
	}
	return all
}

// TestDeeplyNestedLocksAreMalformed decodes messages with deeply nested locks in every field that can contain locks.
// The generated code alone would overflow the stack.
func TestDeeplyNestedLocksAreMalformed(t *testing.T) {
	const members = 12 // LockInfo.shared_lock_infos
	nest := func(path []uint32, depth int) []byte {
		var body []byte
		for range depth {
			body = appendBytes(nil, members, body)
		}
		for _, number := range slices.Backward(path) {
			body = appendBytes(nil, number, body)
		}
		return body
	}
	paths := 0
	for _, x := range exchanges() {
		for _, path := range pathsToLocks(reflect.TypeOf(x.response).Elem(), nil) {
			paths++
			_, err := new(Decoder).Decode(x.verb, nest(path, 1))
			require.NoError(t, err, "%T %v", x.response, path)
			_, err = new(Decoder).Decode(x.verb, nest(path, 1000))
			require.ErrorIs(t, err, ErrMalformed, "%T %v", x.response, path)
		}
		for _, path := range pathsToLocks(reflect.TypeOf(x.request).Elem(), nil) {
			paths++
			_, err := DecodeRequest(x.verb, nest(path, 1000))
			require.ErrorIs(t, err, ErrMalformed, "%T %v", x.request, path)
		}
	}
	require.Greater(t, paths, 30)
}
