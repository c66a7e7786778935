package util

import "cmp"

// Common values for [RequestSource.SetRequestSourceType].
const (
	InternalTxnOthers = "others"
	InternalTxnMeta   = InternalTxnOthers
	InternalTxnGC     = "gc"
	InternalTxnStats  = "stats"

	InternalTxnStoreCacheRefresh = "store_cache_refresh"
)

// Common values for [RequestSource.SetExplicitRequestSourceType].
const (
	ExplicitTypeEmpty      = ""
	ExplicitTypeBackground = "background"
	ExplicitTypeBR         = "br"
	ExplicitTypeDDL        = "ddl"
	ExplicitTypeDumpling   = "dumpling"
	ExplicitTypeImport     = "import"
	ExplicitTypeLightning  = "lightning"
	ExplicitTypeStats      = "stats"
)

// SourceUnknown is the label of a [RequestSource] that has neither type. It is not sent to the stores.
const SourceUnknown = "unknown"

// RequestSource holds the parts of the label under which the stores account for requests. Transactions and snapshots
// embed it. As in client-go, it must not be changed concurrently with their other calls.
type RequestSource struct {
	RequestSourceInternal     bool
	RequestSourceType         string
	ExplicitRequestSourceType string
}

// SetRequestSourceInternal makes the label begin with "internal" instead of "external".
func (r *RequestSource) SetRequestSourceInternal(internal bool) { r.RequestSourceInternal = internal }

// SetRequestSourceType sets the second part of the label.
func (r *RequestSource) SetRequestSourceType(name string) { r.RequestSourceType = name }

// SetExplicitRequestSourceType sets the third part of the label, which is omitted if it equals the second.
func (r *RequestSource) SetExplicitRequestSourceType(name string) { r.ExplicitRequestSourceType = name }

// GetRequestSource returns the label, such as "external_sync_background". It returns [SourceUnknown] if r is nil or has
// neither type.
func (r *RequestSource) GetRequestSource() string {
	if r == nil || r.RequestSourceType == "" && r.ExplicitRequestSourceType == "" {
		return SourceUnknown
	}
	scope := "external_"
	if r.RequestSourceInternal {
		scope = "internal_"
	}
	label := scope + cmp.Or(r.RequestSourceType, SourceUnknown)
	if explicit := r.ExplicitRequestSourceType; explicit != "" && explicit != r.RequestSourceType {
		label += "_" + explicit
	}
	return label
}
