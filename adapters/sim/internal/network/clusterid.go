package network

import "github.com/tikvx/tikvx/ports"

// ClusterID is the default ID of a simulated cluster.
const ClusterID = 7_000_001

var _ ports.ClusterSource = (*Client)(nil)

// ClusterID implements [ports.ClusterSource].
func (c *Client) ClusterID() uint64 { return c.network.ClusterID }
