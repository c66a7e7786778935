package pd

import "github.com/tikvx/tikvx/ports"

var _ ports.TimestampServiceSource = (*Client)(nil)

// HasTimestampService implements [ports.TimestampServiceSource]. PD's client library queries PD's service mode when the
// client opens, and then every three seconds.
func (c *Client) HasTimestampService() bool { return c.members.hasTSOService.Load() }
