package watchmodel

// Txn is a transaction that writes one-letter keys.
type Txn struct {
	Keys string
	// OnePhase commits the keys, which must be in one region, without locks. Rollback rolls them back.
	OnePhase, Rollback bool
	// Vanish removes the locks without a row, as a rollback without a record does. The stores keep tracking them, as they
	// do while another client watches the region.
	Vanish bool
	// Rewrite prewrites each key twice with different values, as two flushes of a pipelined transaction do.
	Rewrite bool
	// Early makes the transaction prewrite its keys and get its commit timestamp before the watch's start.
	Early bool
}

// Config is a configuration. The watch's range is ["a", "q").
type Config struct {
	Name string
	// Bounds lists the start keys of all regions except the first, one letter each. Regions alternate between two stores.
	Bounds string
	Txns   []Txn
	// SplitAt lists the keys at which regions may be split, in this order.
	SplitAt string
	// Merges, Breaks and GCs are the numbers of merges, broken streams and GC rounds that may happen.
	Merges, Breaks, GCs int
	// Resolves is how often the stores may send resolved timestamps while other steps remain. With EarlyResolves they also
	// send them to registrations that are still scanning.
	Resolves      int
	EarlyResolves bool
	// LateSnapshots makes a scan's snapshot a step of its own, so that live rows can precede it.
	LateSnapshots bool
	// Stalls is how often the watch may stand still for long enough to search for locks, while other steps remain.
	Stalls int
	// SlowCaller makes the caller ask for the next batch in a separate step, instead of as soon as it gets a batch.
	SlowCaller bool
	// Room is the number of changes that the buffer holds, or 0 for any number.
	Room int
	// Spills makes a catch-up follow each full buffer. DiskErrors is how often a SlowCaller may fail to store or read it.
	Spills     bool
	DiskErrors int
}

// Configurations returns the configurations of `make explore`.
func Configurations() []Config {
	one, across := []Txn{{Keys: "b"}}, []Txn{{Keys: "bm"}}
	quick := func(keys string) Txn { return Txn{Keys: keys, OnePhase: true} }
	return []Config{
		{Name: "watch of one region: calm", Txns: []Txn{{Keys: "b"}, {Keys: "b", OnePhase: true}}, Resolves: 2},
		{Name: "watch of one region: late snapshot", Txns: one, Resolves: 2, LateSnapshots: true, EarlyResolves: true},
		{Name: "watch of one region: break", Txns: one, Resolves: 2, Breaks: 1, LateSnapshots: true},
		{Name: "watch of one region: rollback", Txns: []Txn{{Keys: "b", Rollback: true}, {Keys: "b"}}, Resolves: 1},
		{Name: "watch of one region: early commit", Txns: []Txn{{Keys: "bc", Early: true}}, Resolves: 2, Breaks: 1},
		{Name: "watch of one region: two flushes", Txns: []Txn{{Keys: "b", Rewrite: true}}, Resolves: 2, Breaks: 1},
		{
			Name: "watch of one region: gc", Txns: []Txn{{Keys: "b", OnePhase: true}, {Keys: "b", OnePhase: true}},
			Resolves: 1, Breaks: 1, GCs: 1,
		},
		{
			Name: "watch of one region: full buffer", Txns: []Txn{{Keys: "c", OnePhase: true}, {Keys: "b"}},
			Resolves: 2, Room: 1, SlowCaller: true,
		},
		{Name: "watch of one region: stall+break", Txns: one, Resolves: 1, Stalls: 1, Breaks: 1},
		{
			Name: "watch of one region: stale lock", Txns: []Txn{{Keys: "c", Vanish: true, Early: true}, {Keys: "b"}},
			Resolves: 2, Stalls: 1,
		},
		{Name: "watch of one region: split", Txns: across, SplitAt: "k", Resolves: 1},
		{Name: "watch of one region: split+break", Txns: across, SplitAt: "k", Breaks: 1},
		{Name: "watch of two regions: calm", Bounds: "k", Txns: across, Resolves: 2},
		{Name: "watch of two regions: break", Bounds: "k", Txns: across, Resolves: 1, Breaks: 1},
		{Name: "watch of two regions: merge", Bounds: "k", Txns: across, Resolves: 1, Merges: 1},
		{
			Name: "watch that spills: disk error", Txns: []Txn{quick("c"), quick("b"), quick("b")},
			Resolves: 2, Room: 1, SlowCaller: true, Spills: true, DiskErrors: 1,
		},
		{
			Name: "watch that spills: break", Txns: []Txn{quick("c"), quick("b"), {Keys: "b"}},
			Resolves: 2, Room: 1, Spills: true, Breaks: 1,
		},
		{
			Name: "watch that spills: large commit", Txns: []Txn{quick("c"), quick("b"), quick("bc")},
			Resolves: 2, Room: 1, Spills: true, GCs: 1,
		},
		{
			Name: "watch that spills: slow disk", Txns: []Txn{quick("c"), quick("b"), quick("b")},
			Resolves: 1, Room: 1, SlowCaller: true, Spills: true, Stalls: 1,
		},
	}
}
