package pd

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// maxKeyspace is the greatest keyspace (PD: pkg/keyspace/constant: MaxValidKeyspaceID).
const maxKeyspace ports.KeyspaceID = 0xFFFFFF

// keyspaceName is what a keyspace can be called (PD: pkg/keyspace/util.go: namePattern).
var keyspaceName = regexp.MustCompile(`^[-A-Za-z0-9_]{1,20}$`)

// CompleteKeyspaces adds the default keyspace to others, and says what is wrong with those.
func CompleteKeyspaces(others []ports.Keyspace) ([]ports.Keyspace, error) {
	list := []ports.Keyspace{{ID: ports.DefaultKeyspace, Name: "DEFAULT"}}
	for _, k := range others {
		switch {
		case k.ID == ports.DefaultKeyspace || k.ID > maxKeyspace || !keyspaceName.MatchString(k.Name):
			return nil, fmt.Errorf("keyspace %d %q", k.ID, k.Name)
		case slices.ContainsFunc(list, func(o ports.Keyspace) bool { return o.ID == k.ID || o.Name == k.Name }):
			return nil, fmt.Errorf("keyspace %d %q twice", k.ID, k.Name)
		}
		list = append(list, k)
	}
	slices.SortFunc(list, func(a, b ports.Keyspace) int { return int(a.ID) - int(b.ID) })
	return list, nil
}

// KeyspaceBounds returns the bounds of regions that PD makes with a keyspace, in its key space: those of its
// transactional keys (PD: pkg/keyspace/util.go: MakeRegionBound). The default keyspace has none here.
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

// keyspace returns a keyspace of PD, nil when there is none.
func (d *Driver) keyspace(is func(*ports.Keyspace) bool) *ports.Keyspace {
	for i := range d.config.Keyspaces {
		if k := &d.config.Keyspaces[i]; is(k) {
			return k
		}
	}
	return nil
}

// Keyspace returns a keyspace by its name, false when there is none.
func (d *Driver) Keyspace(name string) (ports.Keyspace, bool) {
	if k := d.keyspace(func(k *ports.Keyspace) bool { return k.Name == name }); k != nil {
		return *k, true
	}
	return ports.Keyspace{}, false
}

func (d *Driver) keyspaceByID(id ports.KeyspaceID) *ports.Keyspace {
	return d.keyspace(func(k *ports.Keyspace) bool { return k.ID == id })
}

// tellKeyspace answers with a keyspace, whatever its state. PD's master branch does not find one by its name until its
// regions are split (PD: server/keyspace_service.go: LoadKeyspace). Here that also holds for its id, which a client
// has only from the name.
func (d *Driver) tellKeyspace(a *ports.AdminReply, is func(*ports.Keyspace) bool) {
	k := d.keyspace(is)
	if k == nil || d.Now().Sub(0) < d.config.KeyspaceSplitTime {
		refused(a, ports.AdminRefusedNoKeyspace)
		return
	}
	a.Keyspace = *k
}

// ErrKeyspace is the error of a change that a keyspace does not allow.
var ErrKeyspace = errors.New("sim: keyspace")

// nextStates are the states that a keyspace can be given, by its present one; every state can be given again
// (PD: pkg/keyspace/util.go: stateTransitionTable).
var nextStates = [...][]ports.KeyspaceState{
	ports.KeyspaceEnabled:   {ports.KeyspaceEnabled, ports.KeyspaceDisabled},
	ports.KeyspaceDisabled:  {ports.KeyspaceDisabled, ports.KeyspaceEnabled, ports.KeyspaceArchived},
	ports.KeyspaceArchived:  {ports.KeyspaceArchived, ports.KeyspaceTombstone},
	ports.KeyspaceTombstone: {ports.KeyspaceTombstone},
}

// SetKeyspaceState changes the state of a keyspace, as an operator does to take it out of service. The default keyspace
// stays as it is (PD: pkg/keyspace/keyspace.go: UpdateKeyspaceStateByID).
func (d *Driver) SetKeyspaceState(id ports.KeyspaceID, state ports.KeyspaceState) error {
	k := d.keyspaceByID(id)
	switch {
	case k == nil:
		return fmt.Errorf("%w: there is no %d", ErrKeyspace, id)
	case id == ports.DefaultKeyspace:
		return fmt.Errorf("%w: the default one cannot be changed", ErrKeyspace)
	case !slices.Contains(nextStates[k.State], state):
		return fmt.Errorf("%w: %d cannot go from state %d to state %d", ErrKeyspace, id, k.State, state)
	}
	k.State = state
	return nil
}

// createKeyspace makes a keyspace with the next number, and cuts its regions (PD: pkg/keyspace/keyspace.go:
// CreateKeyspace, splitKeyspaceRegion).
func (d *Driver) createKeyspace(name string, a *ports.AdminReply) {
	switch _, there := d.Keyspace(name); {
	case there:
		refused(a, ports.AdminRefusedKeyspaceExists)
		return
	case !keyspaceName.MatchString(name):
		refused(a, ports.AdminRefusedArgument)
		return
	}
	k := ports.Keyspace{ID: d.config.Keyspaces[len(d.config.Keyspaces)-1].ID + 1, Name: name}
	d.config.Keyspaces = append(slices.Clip(d.config.Keyspaces), k)
	for _, bound := range KeyspaceBounds([]ports.Keyspace{k}) {
		d.Regions.Split(bound)
	}
	a.Keyspace = k
}

func (d *Driver) changeKeyspace(req *ports.AdminRequest, a *ports.AdminReply) {
	k := d.keyspaceByID(req.Keyspace)
	switch {
	case k == nil:
		refused(a, ports.AdminRefusedNoKeyspace)
	case k.ID == ports.DefaultKeyspace:
		refused(a, ports.AdminRefusedReserved)
	case d.SetKeyspaceState(k.ID, req.State) != nil:
		refused(a, ports.AdminRefusedKeyspaceState)
	default:
		a.Keyspace = *k
	}
}
