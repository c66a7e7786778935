package ports

// ClusterSource identifies the cluster that a client is connected to. A [Placement] may implement it.
type ClusterSource interface {
	// ClusterID returns the ID that PD assigned to the cluster at bootstrap. It is safe for concurrent use.
	ClusterID() uint64
}
