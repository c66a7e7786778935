package main

import (
	"context"
	"slices"
	"strings"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/core/key"
)

// allTxnKeys names the keys in the prompt of a command that leaves raw keys alone.
const allTxnKeys = "all transactional keys "

// scope describes the cluster and keyspace of the range, for a confirmation prompt. For a command that the stores would
// execute across keyspaces, scope fails without --keyspace or --all-keyspaces.
func (r *rangeFlags) scope(ctx context.Context, db *tikvx.Client, t *target) (string, error) {
	switch {
	case t.keyspace != "" && r.allKeyspaces:
		return "", usageError("--keyspace and --all-keyspaces cannot be used together")
	case t.keyspace != "":
		return " in " + t.describe(), nil
	case r.crossesKeyspaces:
		return r.scopeAcrossKeyspaces(ctx, db, t)
	}
	if uses, err := t.seemsToUseKeyspaces(ctx, db); err != nil || !uses {
		return " in " + t.describe(), err
	}
	return " outside the keyspaces of " + t.describe() + ", where TiDB keeps its data (--keyspace selects a keyspace)", nil
}

func (r *rangeFlags) scopeAcrossKeyspaces(ctx context.Context, db *tikvx.Client, t *target) (string, error) {
	list, err := keyspacesOf(ctx, db)
	if err != nil {
		return "", err
	}
	listed := slices.ContainsFunc(list, isNotDefault)
	if listed && !r.allKeyspaces {
		return "", usageError("the cluster has several keyspaces: select one with --keyspace, " +
			"or all of them with --all-keyspaces")
	}
	uses, err := t.seemsToUseKeyspaces(ctx, db)
	if err != nil { // the probe only words the prompt
		uses = listed
	}
	if !uses {
		return " in " + t.describe(), nil
	}
	switch bounds, err := r.parse(); {
	case !reachesEachKeyspace(bounds, list):
		return " in " + t.describe() + " (the bounds must include the keyspace prefix, and do not apply within each " +
			"keyspace; TiDB's keys begin with m or t)", err
	case string(bounds.Start) < "u":
		return " in all keyspaces of " + t.describe() + ", and in TiDB's data outside them", err
	default:
		return " in all keyspaces of " + t.describe(), err
	}
}

// reachesEachKeyspace reports whether a range of stored keys has transactional keys of the default keyspace, and of
// each keyspace in list.
func reachesEachKeyspace(r tikvx.KeyRange, list []tikvx.Keyspace) bool {
	misses := func(k tikvx.Keyspace) bool {
		return !r.Overlaps(key.Codec{Keyspace: &key.Keyspace{ID: k.ID}}.Stored(tikvx.KeyRange{}))
	}
	return !misses(tikvx.Keyspace{}) && !slices.ContainsFunc(list, misses)
}

// describe names the command's cluster, and its keyspace if it has one.
func (t *target) describe() string {
	cluster := "the cluster at " + escaped(strings.Join(t.pd, ","))
	if t.keyspace == "" {
		return cluster
	}
	return "the keyspace " + escaped(t.keyspace) + " of " + cluster
}

// allKeys names the kind of keys that a command changes, for a confirmation prompt. A keyspace can hold both kinds.
func (t *target) allKeys(raw bool) string {
	switch {
	case raw:
		return "all raw keys "
	case t.keyspace != "":
		return allTxnKeys
	}
	return "all keys "
}

// requireKeyspace rejects a deletion of r that names no keyspace, if the cluster uses keyspaces. The stores would apply
// it to TiDB's keys if the range begins with m or t (TiKV: src/storage/mod.rs: check_api_version).
func (t *target) requireKeyspace(ctx context.Context, db *tikvx.Client, r tikvx.KeyRange, raw bool) error {
	if t.keyspace != "" || t.simulated || t.hasNoKeyspaces {
		return nil
	}
	switch uses, err := t.usesKeyspaces(ctx, db, probeKey(r.Start, raw)); {
	case err != nil:
		t.note("nothing was deleted: the read that checks for keyspaces has failed")
		return err
	case !uses:
		return nil
	}
	text := "nothing was deleted: the cluster has keyspaces; name a keyspace with --keyspace"
	if t.shell != nil {
		text += " when you start tikvx shell"
	}
	return usageError(text)
}
