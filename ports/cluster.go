package ports

// ClusterSource is the part of a [Placement] that identifies the cluster.
type ClusterSource interface {
	// ClusterID returns the ID that PD assigned to the cluster at bootstrap. It is safe for concurrent use.
	ClusterID() uint64
}
