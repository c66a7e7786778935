package network

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// TimestampService configures PD's separate timestamp service (PD: pkg/tso/keyspace_group_manager.go). Keyspace group 0
// uses the simulated PD's allocator. All other groups are [GroupLead] ahead of it.
type TimestampService struct {
	// On makes the service allocate timestamps. Otherwise the PD leader allocates them, and there are no keyspace groups.
	On bool
	// Groups maps keyspaces to their keyspace groups. Keyspaces without an entry are in group 0.
	Groups map[ports.KeyspaceID]uint32
}

// GroupLead is how far the other groups' timestamps are ahead of group 0. In PD, each allocator updates its physical
// time independently every 50 ms (PD: tso-update-physical-interval).
const GroupLead = 20 * time.Millisecond

// InOtherGroup returns the timestamp that another keyspace group allocates when group 0 allocates ts.
func InOtherGroup(ts ports.Timestamp) ports.Timestamp {
	return ports.ComposeTimestamp(ts.Physical()+GroupLead.Milliseconds(), ts.Logical())
}

var _ ports.TimestampServiceSource = (*Client)(nil)

// HasTimestampService implements [ports.TimestampServiceSource].
func (c *Client) HasTimestampService() bool { return c.network.Service.On }

// applyKeyspaceGroup converts the event's timestamp to a timestamp of the client's keyspace group.
func (c *Client) applyKeyspaceGroup(ev *ports.Event) {
	if s := &c.network.Service; s.On && c.keyspace != nil && s.Groups[c.keyspace.ID] != 0 {
		ev.TS, ev.KeyspaceGroup = InOtherGroup(ev.TS), s.Groups[c.keyspace.ID]
	}
}
