package app

// A new goroutine starts with about as much stack as the program's goroutines use while they wait, which is often less
// than a call needs. The runtime then moves the stack, at a cost that is proportional to the number of frames. The
// functions below make that happen at the start of a call, where the frames are fewest. The runtime checks for room on
// entry to a function, so their arrays are never written. Callers pass false, which the compiler cannot know here.
//
// Each size is a little less than the depth of its call with adapters/grpc and adapters/prometheus on amd64. A larger
// one would grow stacks that are large enough.

// growStackForView makes room for a view that reads one key.
//
//go:noinline
func growStackForView(use bool) {
	if use {
		var room [3840]byte
		keepOnStack(room[:])
	}
}

// growStackForRawGet makes room for a raw get.
//
//go:noinline
func growStackForRawGet(use bool) {
	if use {
		var room [2432]byte
		keepOnStack(room[:])
	}
}

// growStackForUpdate makes room for an update that commits.
//
//go:noinline
func growStackForUpdate(use bool) {
	if use {
		var room [6144]byte
		keepOnStack(room[:])
	}
}

// keepOnStack prevents the compiler from removing an unused array.
//
//go:noinline
func keepOnStack([]byte) {}
