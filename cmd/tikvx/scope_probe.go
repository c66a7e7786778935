package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
)

const (
	// defaultKeyspace is in PD's list for every cluster, even one with API version 1 (PD: pkg/keyspace/keyspace.go:
	// Bootstrap).
	defaultKeyspace = "DEFAULT"
	// optionalLookupTimeout limits a request to PD without whose response the command can continue.
	optionalLookupTimeout = 2 * time.Second
)

// usesKeyspaces reports whether the cluster keeps its users' keys in keyspaces. db has no keyspace.
//
// PD's list is not enough: stores with API version 2 may have only the default keyspace, and PD also creates keyspaces
// for stores with version 1, which cannot serve them. A raw read in the region of the key near therefore comes first.
// Stores with version 2 reject every raw request without a keyspace.
func (t *target) usesKeyspaces(ctx context.Context, db *tikvx.Client, near []byte) (bool, error) {
	_, err := app.AccessOf(db.SnapshotAt(0)).RawProbe().Get(ctx, key.AppendMemcomparable(nil, near))
	switch {
	case rejectedByAPI(err, "V2"):
		return true, nil
	case err != nil && ctx.Err() != nil:
		return false, err
	case err != nil && !errors.Is(err, tikvx.ErrNotFound):
		return listsKeyspaces(ctx, db)
	}
	// The store has accepted version 1. A simulated store may accept version 2 as well.
	lookup, cancel := context.WithTimeout(ctx, optionalLookupTimeout)
	defer cancel()
	listed, _ := listsKeyspaces(lookup, db) // listed is false after an error
	t.hasNoKeyspaces = !listed || t.rejectsKeyspaces(ctx)
	return !t.hasNoKeyspaces, nil
}

// listsKeyspaces reports whether PD lists a keyspace besides the default one.
func listsKeyspaces(ctx context.Context, db *tikvx.Client) (bool, error) {
	list, err := db.Admin().Keyspaces(ctx)
	if errors.Is(err, tikvx.ErrUnsupported) { // an old PD has no keyspaces
		return false, nil
	}
	return slices.ContainsFunc(list, func(k tikvx.Keyspace) bool { return k.Name != defaultKeyspace }), err
}

// rejectsKeyspaces reports whether a read in the default keyspace fails because the stores have API version 1.
func (t *target) rejectsKeyspaces(ctx context.Context) bool {
	db, err := t.open(ctx, true, []tikvx.ClientOption{tikvx.WithKeyspace(defaultKeyspace)})
	if err == nil {
		_, err = db.Raw().Get(ctx, []byte{0})
		_ = db.Close(ctx) // the client has only read
	}
	return rejectedByAPI(err, "V1")
}

// rejectedByAPI reports whether a store has rejected a request because it has the given API version. V1 includes V1ttl.
func rejectedByAPI(err error, version string) bool {
	return errors.Is(err, tikvx.ErrRejected) && strings.Contains(err.Error(), "the cluster has API version "+version)
}
