package network

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// TimestampService is PD's separate timestamp service (PD: pkg/tso/keyspace_group_manager.go). Keyspace group 0 has the
// allocator of the simulated PD; those of all other groups are [GroupLead] ahead of it.
type TimestampService struct {
	// On: the service allocates timestamps. Otherwise PD's leader does, and there are no groups.
	On bool
	// Groups are those of the keyspaces that are not in group 0.
	Groups map[ports.KeyspaceID]uint32
}

// GroupLead is how far the other groups are ahead. Each allocator follows the clock on a tick of its own, every 50 ms
// (PD: tso-update-physical-interval).
const GroupLead = 20 * time.Millisecond

// InOtherGroup returns what another group allocates when group 0 allocates ts.
func InOtherGroup(ts ports.Timestamp) ports.Timestamp {
	return ports.ComposeTimestamp(ts.Physical()+GroupLead.Milliseconds(), ts.Logical())
}

var _ ports.TimestampServiceSource = (*Client)(nil)

// HasTimestampService implements [ports.TimestampServiceSource].
func (c *Client) HasTimestampService() bool { return c.network.Service.On }

// inGroup makes the timestamp of an event one of the client's keyspace group.
func (c *Client) inGroup(ev *ports.Event) {
	if s := &c.network.Service; s.On && c.keyspace != nil && s.Groups[c.keyspace.ID] != 0 {
		ev.TS, ev.KeyspaceGroup = InOtherGroup(ev.TS), s.Groups[c.keyspace.ID]
	}
}
