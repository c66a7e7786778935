package pd

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// maxKeyspace is the highest valid keyspace ID (PD: pkg/keyspace/constant: MaxValidKeyspaceID).
const maxKeyspace ports.KeyspaceID = 0xFFFFFF

// keyspaceNamePattern matches valid keyspace names (PD: pkg/keyspace/util.go: namePattern).
var keyspaceNamePattern = regexp.MustCompile(`^[-A-Za-z0-9_]{1,20}$`)

// CompleteKeyspaces returns others and the default keyspace, sorted by ID. It returns an error if an ID or a name is
// invalid or repeated.
func CompleteKeyspaces(others []ports.Keyspace) ([]ports.Keyspace, error) {
	list := []ports.Keyspace{{ID: ports.DefaultKeyspace, Name: "DEFAULT"}}
	for _, k := range others {
		switch {
		case k.ID == ports.DefaultKeyspace || k.ID > maxKeyspace || !keyspaceNamePattern.MatchString(k.Name):
			return nil, fmt.Errorf("keyspace %d %q is invalid: an ID is from 1 to %d, and a name has 1 to 20 letters, "+
				`digits, "-" or "_"`, k.ID, k.Name, maxKeyspace)
		case slices.ContainsFunc(list, func(o ports.Keyspace) bool { return o.ID == k.ID || o.Name == k.Name }):
			return nil, fmt.Errorf("keyspace %d %q repeats the ID or the name of another keyspace", k.ID, k.Name)
		}
		list = append(list, k)
	}
	slices.SortFunc(list, func(a, b ports.Keyspace) int { return int(a.ID) - int(b.ID) })
	return list, nil
}

// KeyspaceBounds returns the encoded split keys that PD creates for the keyspaces: the bounds of their transactional
// key ranges (PD: pkg/keyspace/util.go: MakeRegionBound). The simulator creates none for the default keyspace.
func KeyspaceBounds(list []ports.Keyspace) [][]byte {
	var bounds [][]byte
	for _, k := range list {
		if k.ID == ports.DefaultKeyspace {
			continue
		}
		for _, id := range []ports.KeyspaceID{k.ID, k.ID + 1} {
			prefix := []byte{'x', byte(id >> 16), byte(id >> 8), byte(id)}
			if id > maxKeyspace {
				prefix = []byte{'x' + 1, 0, 0, 0}
			}
			bounds = append(bounds, mvcc.AppendEncoded(nil, prefix))
		}
	}
	return bounds
}

// findKeyspace returns the first matching keyspace, or nil.
func (d *Driver) findKeyspace(match func(*ports.Keyspace) bool) *ports.Keyspace {
	for i := range d.config.Keyspaces {
		if k := &d.config.Keyspaces[i]; match(k) {
			return k
		}
	}
	return nil
}

// Keyspace returns the keyspace with the given name and reports whether it exists.
func (d *Driver) Keyspace(name string) (ports.Keyspace, bool) {
	if k := d.findKeyspace(func(k *ports.Keyspace) bool { return k.Name == name }); k != nil {
		return *k, true
	}
	return ports.Keyspace{}, false
}

func (d *Driver) keyspaceByID(id ports.KeyspaceID) *ports.Keyspace {
	return d.findKeyspace(func(k *ports.Keyspace) bool { return k.ID == id })
}

// loadKeyspace replies with the matching keyspace, in any state. PD's master branch does not find a keyspace by name
// until its regions are split (PD: server/keyspace_service.go: LoadKeyspace). The simulator treats lookups by ID the
// same way, because a client gets the ID from the name.
func (d *Driver) loadKeyspace(a *ports.AdminReply, match func(*ports.Keyspace) bool) {
	k := d.findKeyspace(match)
	if k == nil || d.Now().Sub(0) < d.config.KeyspaceSplitTime {
		reject(a, ports.AdminRefusedNoKeyspace)
		return
	}
	a.Keyspace = *k
}

// ErrKeyspace is returned for an invalid change of a keyspace's state.
var ErrKeyspace = errors.New("sim: keyspace")

// stateTransitions lists the allowed next states for each keyspace state. Setting the current state again is always
// allowed (PD: pkg/keyspace/util.go: stateTransitionTable).
var stateTransitions = [...][]ports.KeyspaceState{
	ports.KeyspaceEnabled:   {ports.KeyspaceEnabled, ports.KeyspaceDisabled},
	ports.KeyspaceDisabled:  {ports.KeyspaceDisabled, ports.KeyspaceEnabled, ports.KeyspaceArchived},
	ports.KeyspaceArchived:  {ports.KeyspaceArchived, ports.KeyspaceTombstone},
	ports.KeyspaceTombstone: {ports.KeyspaceTombstone},
}

// SetKeyspaceState changes the state of a keyspace, as an operator does to take it out of service. The default keyspace
// cannot be changed (PD: pkg/keyspace/keyspace.go: UpdateKeyspaceStateByID).
func (d *Driver) SetKeyspaceState(id ports.KeyspaceID, state ports.KeyspaceState) error {
	k := d.keyspaceByID(id)
	switch {
	case k == nil:
		return fmt.Errorf("%w: no keyspace has the ID %d", ErrKeyspace, id)
	case id == ports.DefaultKeyspace:
		return fmt.Errorf("%w: the default keyspace cannot be changed", ErrKeyspace)
	case !slices.Contains(stateTransitions[k.State], state):
		return fmt.Errorf("%w: the state of keyspace %d cannot change from %s to %s", ErrKeyspace, id, k.State, state)
	}
	k.State = state
	return nil
}

// createKeyspace creates a keyspace with the next ID and splits regions at its bounds (PD: pkg/keyspace/keyspace.go:
// CreateKeyspace, splitKeyspaceRegion).
func (d *Driver) createKeyspace(name string, a *ports.AdminReply) {
	switch _, exists := d.Keyspace(name); {
	case exists:
		reject(a, ports.AdminRefusedKeyspaceExists)
		return
	case !keyspaceNamePattern.MatchString(name):
		reject(a, ports.AdminRefusedArgument)
		return
	}
	k := ports.Keyspace{ID: d.config.Keyspaces[len(d.config.Keyspaces)-1].ID + 1, Name: name}
	d.config.Keyspaces = append(slices.Clip(d.config.Keyspaces), k)
	for _, bound := range KeyspaceBounds([]ports.Keyspace{k}) {
		d.OnRequest(func() bool { return d.Regions.Split(bound) })
	}
	a.Keyspace = k
}

func (d *Driver) updateKeyspaceState(req *ports.AdminRequest, a *ports.AdminReply) {
	k := d.keyspaceByID(req.Keyspace)
	switch {
	case k == nil:
		reject(a, ports.AdminRefusedNoKeyspace)
	case k.ID == ports.DefaultKeyspace:
		reject(a, ports.AdminRefusedReserved)
	case d.SetKeyspaceState(k.ID, req.State) != nil:
		reject(a, ports.AdminRefusedKeyspaceState)
	default:
		a.Keyspace = *k
	}
}
