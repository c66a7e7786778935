package app

import (
	"context"

	"github.com/tikvx/tikvx/ports"
)

// Keyspace is a separate namespace of keys for one application; see [WithKeyspace].
type Keyspace = ports.Keyspace

// KeyspaceState is the life cycle state of a keyspace; see [Admin.SetKeyspaceState].
type KeyspaceState = ports.KeyspaceState

// Keyspaces returns the cluster's keyspaces in all states, ordered by ID.
func (a *Admin) Keyspaces(ctx context.Context) (_ []Keyspace, err error) {
	const op = "keyspaces"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminKeyspaces})
	if err != nil {
		return nil, err
	}
	return reply.Keyspaces, nil
}

// CreateKeyspace creates an enabled keyspace. The name may have up to 20 letters, digits, hyphens and underscores (PD
// 8.5 accepts up to 64); other names cause [ErrMisuse]. If the name is taken, the call fails with [ErrRejected].
//
// PD responds after it has split off the keyspace's regions, which can take 30 seconds. A keyspace cannot be removed;
// see [Admin.SetKeyspaceState].
func (a *Admin) CreateKeyspace(ctx context.Context, name string) (_ Keyspace, err error) {
	const op = "create keyspace"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if problem := checkKeyspaceName(name); problem != "" {
		return Keyspace{}, misuse(op, "name", problem)
	}
	reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminCreateKeyspace, Name: name})
	if err != nil {
		return Keyspace{}, err
	}
	return reply.Keyspace, nil
}

// SetKeyspaceState changes the state of a keyspace. An enabled keyspace can be disabled and enabled again. A disabled
// keyspace can be archived, and an archived one can become a tombstone. These two steps are irreversible.
//
// No client can be opened on a keyspace that is not enabled. Open clients that reach PD notice the change within about
// a minute. Their reads, writes, commits and GC then fail with [ErrRejected] until the keyspace is enabled again.
func (a *Admin) SetKeyspaceState(ctx context.Context, name string, s KeyspaceState) (err error) {
	const op = "set keyspace state"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if problem := checkKeyspaceName(name); problem != "" {
		return misuse(op, "name", problem)
	}
	if s > ports.KeyspaceTombstone {
		return misuse(op, "state", "unknown")
	}
	reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminKeyspace, Name: name})
	if err != nil {
		return err
	}
	r := ports.AdminRequest{Kind: ports.AdminSetKeyspaceState, Keyspace: reply.Keyspace.ID, State: s}
	_, err = a.callPD(ctx, op, r)
	return err
}
