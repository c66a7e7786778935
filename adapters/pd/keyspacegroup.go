package pd

import "github.com/tikvx/tikvx/ports"

var _ ports.TimestampServiceSource = (*Client)(nil)

// HasTimestampService implements [ports.TimestampServiceSource]. PD's library asks for the mode when the client opens,
// and every three seconds from then on.
func (c *Client) HasTimestampService() bool { return c.members.hasTSOService.Load() }
