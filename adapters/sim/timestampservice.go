package sim

import "github.com/tikvx/tikvx/ports"

// SetTimestampService changes whether PD's separate timestamp service allocates timestamps; see
// [Config.TimestampService]. Clients see the change at once.
func (w *World) SetTimestampService(on bool) { w.network.Service.On = on }

// SetKeyspaceGroup moves a keyspace to a keyspace group of the timestamp service, as a split or a merge of groups does.
// All keyspaces begin in group 0. The timestamps of other groups are 20 ms ahead, so a request that resolves a lock
// with such a timestamp is a [Violation].
func (w *World) SetKeyspaceGroup(id ports.KeyspaceID, group uint32) {
	s := &w.network.Service
	if s.Groups == nil {
		s.Groups = map[ports.KeyspaceID]uint32{}
	}
	s.Groups[id] = group
}

var _ ports.TimestampServiceSource = (*WallClient)(nil)

// HasTimestampService implements [ports.TimestampServiceSource].
func (c *WallClient) HasTimestampService() (has bool) {
	c.wall.Do(func(*World) { has = c.client.HasTimestampService() })
	return has
}
