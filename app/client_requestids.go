package app

import "github.com/tikvx/tikvx/ports"

// TaskID names the task that requests belong to, such as one SQL statement. A store's read pool accounts the
// coprocessor requests with the same ID and timestamp together, and lowers their priority as their total time grows.
// TiKV distinguishes tasks by the low 16 bits. The default is 0: all requests at one timestamp are one task.
func TaskID(id uint64) RequestOption {
	return idsOption(func(ids *ports.RequestIDs) { ids.Task = id })
}

// The flags of [TraceID]. They can be combined.
const (
	// TraceImmediately makes a store log trace events at once, instead of buffering them.
	TraceImmediately uint64 = 1 << iota
	// TraceRequests selects the events of requests and responses.
	TraceRequests
	// TraceWrites selects the detailed events of writes.
	TraceWrites
	// TraceReads selects the detailed events of reads.
	TraceReads
)

// maxTraceID is the maximum length of a trace ID, which every request repeats.
const maxTraceID = 256

// TraceID sends a trace ID with requests, under which a store logs the events that flags select, such as
// [TraceRequests]. Stores without trace events ignore both. An ID of more than 256 bytes causes [ErrMisuse]. The
// default is no ID.
func TraceID(id []byte, flags uint64) RequestOption {
	if len(id) > maxTraceID {
		return invalidOption("TraceID", "longer than 256 bytes")
	}
	trace := string(id)
	return idsOption(func(ids *ports.RequestIDs) { ids.Trace, ids.TraceFlags = trace, flags })
}

// idsOption is an option that changes the IDs of requests.
type idsOption func(*ports.RequestIDs)

func (o idsOption) applyTxn(t *Txn)               { o.apply(&t.snapshot.options.attributes) }
func (o idsOption) applySnapshot(s *readSettings) { o.apply(&s.attributes) }
func (o idsOption) applyRaw(s *rawSettings)       { o.apply(&s.options.Attributes) }
func (o idsOption) applyRange(s *rangeSettings)   { o.apply(&s.attributes) }

// apply replaces the IDs with a changed copy, because views share them.
func (o idsOption) apply(a *ports.Attributes) {
	var ids ports.RequestIDs
	if a.IDs != nil {
		ids = *a.IDs
	}
	o(&ids)
	a.IDs = &ids
}
