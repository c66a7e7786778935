package simtest

// callKind says how faults and searches treat a call. The name of a call serves only to look up its kind, and in
// messages.
type callKind uint8

const (
	// opaqueCall may depend on timestamps, old versions or regions, which the state of a reduced search omits.
	opaqueCall callKind = iota
	// watchCall is an opaque call that waits for changes.
	watchCall
	// inspectingCall is opaque only while tasks run. The checks at the end of a run make such calls.
	inspectingCall
	// plainCall is a step whose result follows from the state, as are the kinds below unless they say otherwise.
	plainCall
	// deletionCall deletes a range, and may report its progress to a function of the application.
	deletionCall
	// rawCall reads or writes raw keys.
	rawCall
	// lockCall can take pessimistic locks.
	lockCall
	// statusCall asks about another transaction.
	statusCall
	// snapshotCall opens a snapshot. Inside a View it belongs to the View's step.
	snapshotCall
	// updateCall, viewCall and statementCall run a function of the application.
	updateCall
	viewCall
	statementCall
	// snapshotRead has the same result at any time, unless the client calls AwaitStep or a commit is in flight.
	snapshotRead
	// finishingCall is a step only if the client calls AwaitStep.
	finishingCall
)

// kindOf classifies the call with the given [app.CallStart].Op. A call that is not listed is opaque, which is safe: it
// is a step, and switches reduction off.
func kindOf(op string) callKind {
	switch op {
	case "watch", "follow", "wait for change":
		return watchCall
	case "timestamp", "locks":
		return inspectingCall
	case "begin", "flush":
		return plainCall
	case "delete range":
		return deletionCall
	case "raw get", "raw batch get", "raw ttl", "raw scan", "raw scan of ranges", "raw checksum", "raw coprocessor",
		"raw put", "raw batch put", "raw delete", "raw batch delete", "raw delete range",
		"raw compare and swap", "raw put if absent", "raw compare and delete":
		return rawCall
	case "lock", "get for update", "batch get for update":
		return lockCall
	case "resolve outcome", "abort transaction":
		return statusCall
	case "snapshot":
		return snapshotCall
	case "update", "batch":
		return updateCall
	case "view":
		return viewCall
	case "statement":
		return statementCall
	case "get", "batch get", "exists", "scan":
		return snapshotRead
	case "commit", "rollback":
		return finishingCall
	}
	return opaqueCall
}

// internalKindOf is kindOf for a call that an [operation] makes.
func internalKindOf(op string) callKind {
	switch op {
	case "timestamp":
		return plainCall
	case "begin": // at a timestamp that an earlier step has got
		return snapshotRead
	}
	return kindOf(op)
}

// isOpaque reports whether a task that makes the call rules out reduction.
func (c *call) isOpaque() bool {
	return c.kind == opaqueCall || c.kind == watchCall || c.kind == inspectingCall
}

// isWatch reports whether the call waits for changes.
func (c *call) isWatch() bool { return c.kind == watchCall }

// locks reports whether the call can take pessimistic locks.
func (c *call) locks() bool { return c.kind == lockCall }

// runsFunction reports whether the call runs a function of the application, and passes on its error.
func (c *call) runsFunction() bool {
	return c.kind == updateCall || c.kind == viewCall || c.kind == statementCall
}
