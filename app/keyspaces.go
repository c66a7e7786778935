package app

import (
	"context"

	"github.com/tikvx/tikvx/ports"
)

// Keyspace is a share of the cluster's keys that one application has to itself; see [WithKeyspace].
type Keyspace = ports.Keyspace

// KeyspaceState is what may be done with a keyspace.
type KeyspaceState = ports.KeyspaceState

// Keyspaces returns the keyspaces of the cluster, by ID, whatever their states.
func (a *Admin) Keyspaces(ctx context.Context) (_ []Keyspace, err error) {
	const op = "keyspaces"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	reply, err := a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminKeyspaces})
	if err != nil {
		return nil, err
	}
	return reply.Keyspaces, nil
}

// CreateKeyspace makes a keyspace, which is enabled. The name has at most 20 letters, digits, hyphens and underscores,
// or the call is [ErrMisuse]; PD 8.5 also accepts up to 64. A name that another keyspace has is [ErrRejected].
//
// PD answers when it has cut the keyspace's regions, which can take 30 seconds. A keyspace is never removed; see
// [Admin.SetKeyspaceState].
func (a *Admin) CreateKeyspace(ctx context.Context, name string) (_ Keyspace, err error) {
	const op = "create keyspace"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if wrong := checkKeyspaceName(name); wrong != "" {
		return Keyspace{}, misuse(op, "name", wrong)
	}
	reply, err := a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: name})
	if err != nil {
		return Keyspace{}, err
	}
	return reply.Keyspace, nil
}

// SetKeyspaceState changes the state of a keyspace. An enabled one can be disabled and enabled again. A disabled one
// can be archived, and an archived one become a tombstone: from these there is no way back.
//
// No client can be opened with a keyspace that is not enabled. Those that are open notice the change in about a minute,
// if they reach PD: their reads, writes and commits, and their garbage collection, are [ErrRejected] from then on,
// until the keyspace is enabled again.
func (a *Admin) SetKeyspaceState(ctx context.Context, name string, s KeyspaceState) (err error) {
	const op = "set keyspace state"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if wrong := checkKeyspaceName(name); wrong != "" {
		return misuse(op, "name", wrong)
	}
	if s > ports.KeyspaceTombstone {
		return misuse(op, "state", "unknown")
	}
	reply, err := a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: name})
	if err != nil {
		return err
	}
	_, err = a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminSetKeyspaceState, Keyspace: reply.Keyspace.ID, State: s})
	return err
}
