package suite

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"
)

// RunKeyspaces creates a keyspace in a new API V2 cluster and checks that it is isolated from DEFAULT. It then runs the
// transaction and RawKV checks in the keyspace, and disables it.
func RunKeyspaces(ctx context.Context, pd string, s RawStores, progress func(name string)) error {
	const name = "suite"
	progress("DEFAULT is there in a new cluster, and another keyspace is created")
	standard, err := tikvx.Open(ctx, []string{pd}, tikvx.WithKeyspace("DEFAULT"))
	if err != nil {
		return err
	}
	defer standard.Close(ctx) //nolint:errcheck // the checks are over
	if _, err := standard.Admin().CreateKeyspace(ctx, name); err != nil {
		return err
	}
	in := tikvx.WithKeyspace(name)
	apart := check{"keyspaces, and raw and transactional keys, are apart",
		func(ctx context.Context, db *tikvx.Client, key string) error {
			return checkIsolated(ctx, key, standard, db)
		}}
	split := check{"regions are split inside a keyspace", func(ctx context.Context, db *tikvx.Client, _ string) error {
		return SplitAlphabet(ctx, db)
	}}
	if err := run(ctx, pd, Default, append([]check{apart, split}, Default.checks()...), progress, in); err != nil {
		return err
	}
	if err := RunRaw(ctx, pd, s, progress, in); err != nil {
		return err
	}
	progress("a keyspace that is disabled cannot be opened")
	if err := standard.Admin().SetKeyspaceState(ctx, name, ports.KeyspaceDisabled); err != nil {
		return err
	}
	db, err := tikvx.Open(ctx, []string{pd}, in)
	if err == nil {
		err = db.Close(ctx)
	}
	return expectError(err, tikvx.ErrRejected)
}

// checkIsolated writes the same key with RawKV and with a transaction in each of several empty keyspaces. Unbounded
// scans must find the key once, with that keyspace's value.
func checkIsolated(ctx context.Context, key string, clients ...*tikvx.Client) error {
	for i, db := range clients {
		err := db.Raw().Put(ctx, []byte(key), fmt.Append(nil, "raw", i))
		if err := errors.Join(err, put(ctx, db, key, fmt.Sprint("txn", i))); err != nil {
			return err
		}
	}
	for i, db := range clients {
		err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			want := []string{fmt.Sprint("=txn", i)}
			return errors.Join(expectScan(ctx, tx, key, want), expectScan(ctx, tx, key, want, tikvx.Reverse()))
		})
		if err := errors.Join(err, expectRaw(ctx, db.Raw(), []byte(key), fmt.Sprint("raw", i))); err != nil {
			return err
		}
	}
	return nil
}
