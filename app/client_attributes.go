package app

import (
	"unicode/utf8"

	"github.com/tikvx/tikvx/ports"
)

// notUTF8 describes an argument that cannot go into a string field of a request. A store that fails to decode a request
// closes the stream, which fails the concurrent calls too.
const notUTF8 = "not valid UTF-8"

// HighPriority asks the stores to schedule requests before others. The default is
// normal priority.
func HighPriority() PriorityOption { return priorityOption(ports.PriorityHigh) }

// LowPriority asks the stores to schedule requests after others.
func LowPriority() PriorityOption { return priorityOption(ports.PriorityLow) }

type priorityOption ports.Priority

func (o priorityOption) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o priorityOption) applySnapshot(s *readSettings) { s.attributes.Priority = ports.Priority(o) }
func (o priorityOption) applyRaw(s *rawSettings)       { s.options.Attributes.Priority = ports.Priority(o) }

// NotFillCache keeps the data that is read out of the stores' block caches. Use it for scans of data that other readers
// do not need. By default reads fill the caches.
func NotFillCache() ReadOption { return notFillCache{} }

type notFillCache struct{}

func (o notFillCache) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (notFillCache) applySnapshot(s *readSettings) { s.notFillCache = true }

// RequestOption is an option for transactions, snapshots, raw views and range jobs.
type RequestOption = PriorityOption

// ResourceTag sets the resource group tag of requests, by which TiKV's Top SQL groups its statistics. The default is no
// tag.
func ResourceTag(tag []byte) RequestOption { return resourceTag(tag) }

type resourceTag string

func (o resourceTag) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceTag) applySnapshot(s *readSettings) { s.attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroupTag = string(o) }
func (o resourceTag) applyRange(s *rangeSettings)   { s.attributes.ResourceGroupTag = string(o) }

// RequestSource sets the request source, a label in TiKV's resource accounting. The default is no label.
// The label must be valid UTF-8.
func RequestSource(label string) ReadOption {
	if !utf8.ValidString(label) {
		return invalidOption("RequestSource", notUTF8)
	}
	return requestSource(label)
}

type requestSource string

func (o requestSource) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o requestSource) applySnapshot(s *readSettings) { s.attributes.RequestSource = string(o) }

// ResourceGroup sets the resource group that is charged for requests; see [WithResourceGroup]. The name "" selects no
// group. The default is the client's group. The name must be valid UTF-8.
func ResourceGroup(name string) RequestOption {
	if !utf8.ValidString(name) {
		return invalidOption("ResourceGroup", notUTF8)
	}
	return resourceGroup(name)
}

type resourceGroup string

func (o resourceGroup) applyTxn(t *Txn)               { o.applySnapshot(&t.snapshot.options) }
func (o resourceGroup) applySnapshot(s *readSettings) { s.attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRaw(s *rawSettings)       { s.options.Attributes.ResourceGroup = string(o) }
func (o resourceGroup) applyRange(s *rangeSettings)   { s.attributes.ResourceGroup = string(o) }

// Unlimited exempts requests from waiting for their resource group's tokens; it affects neither a scan's [Limit] nor
// the size [Limits]. The group is still charged, so its other calls wait longer. Use it for background work that must
// not be delayed.
func Unlimited() RequestOption { return unlimitedOption{} }

type unlimitedOption struct{}

func (o unlimitedOption) applyTxn(t *Txn)             { o.applySnapshot(&t.snapshot.options) }
func (unlimitedOption) applySnapshot(s *readSettings) { s.attributes.Unlimited = true }
func (unlimitedOption) applyRaw(s *rawSettings)       { s.options.Attributes.Unlimited = true }
func (unlimitedOption) applyRange(s *rangeSettings)   { s.attributes.Unlimited = true }

func (o withResourceGroup) applyClient(s *clientSettings) { s.attributes.ResourceGroup = string(o) }

// TaskID names the task that requests belong to, such as one SQL statement. A store's read pool adds up the time of the
// coprocessor requests with the same ID and timestamp, and lowers their priority as that total grows. TiKV
// distinguishes tasks by the low 16 bits. The default is 0: all requests at one timestamp are one task.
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

// TraceID sends a trace ID with requests. A store logs the requests' trace events under that ID, and flags, such as
// [TraceRequests], selects the events. A store that does not support trace events ignores the ID and the flags. An ID
// of more than 256 bytes causes [ErrMisuse]. The default is no ID.
func TraceID(id []byte, flags uint64) RequestOption {
	if len(id) > maxTraceID {
		return invalidOption("TraceID", "must be at most 256 bytes long")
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

// apply replaces a.IDs with a changed copy, because other snapshots or raw views may share the old value.
func (o idsOption) apply(a *ports.Attributes) {
	var ids ports.RequestIDs
	if a.IDs != nil {
		ids = *a.IDs
	}
	o(&ids)
	a.IDs = &ids
}
