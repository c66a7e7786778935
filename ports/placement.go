package ports

// QueryKind is the type of a [Query].
type QueryKind uint8

// The types of queries.
const (
	// QueryRegion looks up the region that contains Key.
	QueryRegion QueryKind = iota
	// QueryRegionByEnd looks up the region that contains the keys just below Key. An empty Key selects the last region.
	QueryRegionByEnd
	// QueryRegions lists up to Limit consecutive regions that overlap [Key, End).
	QueryRegions
	// QueryStore looks up one store. An unknown store fails with [CauseNotFound]. A removed store is returned as a
	// tombstone.
	QueryStore
	// QueryStores lists all stores except tombstones.
	QueryStores
	// QueryRegionByID looks up Region. The result is empty if PD has no such region.
	QueryRegionByID
)

// Query is a request to PD for region or store metadata. Keys are in PD's key space. Fresh rules out responses from PD
// followers and caches. Buckets also requests the regions' buckets. PD followers do not return buckets, and
// [QueryRegions] returns them only if PD supports BatchScanRegions.
type Query struct {
	Kind    QueryKind
	Key     []byte
	End     []byte
	Limit   int
	Store   StoreID
	Region  RegionID
	Fresh   bool
	Buckets bool
	// Separate forbids sharing the response of an identical query that is already in flight.
	Separate bool
	// Keys, if set, lets [QueryRegions] skip the regions that contain none of them. They are sorted, distinct and within
	// [Key, End). An implementation may ignore them.
	Keys [][]byte
}

// Placement is all that a client needs from PD, apart from timestamps. To change one call, embed a Placement in a type
// that overrides the method.
type Placement interface {
	// Ask looks up region and store metadata. Every call results in exactly one [EventPlaced] or [EventRefused] with the
	// call's token. The query is borrowed until the call returns. Results may be stale, and a list of regions may have
	// gaps.
	Ask(q *Query, deadline Instant, tok Tok, sink Sink)
	SafePointSource
	FeatureSource
	ClusterSource
	KeyspaceUser
	Admin
	ServiceGC
}
