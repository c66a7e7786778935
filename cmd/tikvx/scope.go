package main

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/tikvx/tikvx"
)

// scope describes the cluster and keyspace of the range, for a confirmation prompt. If a cluster has keyspaces, its
// stores reject most requests that name none. For a command that they would execute across all keyspaces instead, scope
// fails without --all-keyspaces.
func (r *rangeFlags) scope(ctx context.Context, db *tikvx.Client, t *target) (string, error) {
	cluster := "the cluster at " + escaped(strings.Join(t.pd, ","))
	if t.keyspace != "" {
		if r.allKeyspaces {
			return "", usageError("--keyspace and --all-keyspaces cannot be used together")
		}
		return " in the keyspace " + escaped(t.keyspace) + " of " + cluster, nil
	}
	list, err := db.Admin().Keyspaces(ctx)
	if err != nil && !errors.Is(err, tikvx.ErrUnsupported) { // an old PD has no keyspaces
		return "", err
	}
	if !slices.ContainsFunc(list, func(k tikvx.Keyspace) bool { return k.Name != "DEFAULT" }) {
		return " in " + cluster, nil
	}
	if r.crossesKeyspaces && !r.allKeyspaces {
		return "", usageError("the cluster has several keyspaces: select one with --keyspace, " +
			"or all of them with --all-keyspaces")
	}
	return " in all keyspaces of " + cluster, nil
}
