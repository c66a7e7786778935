package ports

// CoprocessorRequest runs a plan on key ranges of one region, at a timestamp (coprocessor.Request).
type CoprocessorRequest struct {
	// Kind is the type of the plan, such as 103 for a DAG. Data is the encoded plan.
	Kind int64
	Data []byte
	// SchemaVersion is the version of the schema that the plan assumes. Only TiFlash reads it.
	SchemaVersion int64
	TS            Timestamp
	// Ranges ascend and do not overlap, also for a plan that scans backwards. They must lie within the region. An empty
	// End does not mean unbounded here: the store finds no key in such a range.
	Ranges []KeyRange
	// PageRows and PageBytes end the request after about that many result rows, or scanned bytes. 0 means no limit.
	PageRows, PageBytes uint64
	// BucketVersion is the version of the buckets by which the ranges were cut. A store with newer buckets returns
	// [FaultBucketVersionNotMatch]. 0 skips the check. The version also applies to Tasks.
	BucketVersion uint64
	// Cache asks whether the result may be cached. If the region's data version equals CachedVersion, the store does not
	// run the plan, and reports a cache hit.
	Cache         bool
	CachedVersion uint64
	// Tasks run the same plan on other regions of the same store. They never use the cache.
	Tasks []CoprocessorTask
}

// CoprocessorTask names the ranges of a further region in a [CoprocessorRequest] (coprocessor.StoreBatchTask).
type CoprocessorTask struct {
	// ID identifies the task within its request.
	ID     uint64
	Region RegionVersion
	Peer   Peer
	Ranges []KeyRange
}

// CoprocessorResult is the result of a plan in one region: data, a lock or an error message.
type CoprocessorResult struct {
	// Data is the encoded result. Keys in it keep their keyspace prefix.
	Data []byte
	// Lock is the lock that blocked the plan, or nil.
	Lock *Lock
	// Text is the store's error message. It may contain keys: never show it unredacted. Conflict is true if the message
	// reports a write conflict under [IsolationRCCheckTS], for which the protocol has no field.
	Text     string
	Conflict bool
}

// CoprocessorReply is the reply to [CoprocessorRequest], or one reply of its stream.
type CoprocessorReply struct {
	ReplyHeader
	CoprocessorResult
	// Scanned is the interval that a page or a streamed reply covers, including the gaps between the ranges. It is nil if
	// the reply covers all of the ranges. Some stores set only the bound at which the scan has stopped.
	Scanned *KeyRange
	// CacheHit is true if the region's data version equals the request's CachedVersion. The reply then has neither Data
	// nor Scanned. Cacheable is true if the result is valid for later timestamps while the region stays at DataVersion.
	CacheHit, Cacheable bool
	DataVersion         uint64
	// BucketVersion is the version of the region's current buckets, or 0 if it has none.
	BucketVersion uint64
	// Tasks has the replies to the request's tasks, even if the request's own region returns a region error. Any task
	// may be missing.
	Tasks []CoprocessorTaskReply
}

// CoprocessorTaskReply is the reply to a [CoprocessorTask].
type CoprocessorTaskReply struct {
	ID uint64
	// Fault is the task's region error, or nil.
	Fault *RegionFault
	CoprocessorResult
	// Work has the task's execution details. The [Expense] of the whole reply includes them.
	Work Work
}

// Verb implements [Request].
func (*CoprocessorRequest) Verb() Verb { return VerbCoprocessor }

// Verb implements [Reply].
func (*CoprocessorReply) Verb() Verb { return VerbCoprocessor }
