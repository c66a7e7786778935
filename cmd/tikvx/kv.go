package main

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/internal/tableguard"
)

func getCommand(t *target) *cobra.Command {
	keys := t.keyFlags()
	var out printer
	var at readAtFlag
	cmd := &cobra.Command{
		Use: "get KEY", Short: "Print the value of a key", Args: exactArgs(1),
		Long: "Print the value of a key. On a terminal the value is escaped and ends with a newline; a pipe or a\n" +
			"file gets exactly the bytes of the value. Exit status 1 means that the key does not exist.",
		Example: "  tikvx get greeting\n" +
			"  tikvx get photo | cmp - photo.jpg\n" +
			"  tikvx get photo -o copy.jpg\n" +
			`  tikvx get --key-format escaped 'user\x00'   # a key as terminals show it`,
		RunE: func(cmd *cobra.Command, args []string) error {
			key, err := keys.parse("KEY", args[0])
			if err != nil {
				return err
			}
			if err := cmp.Or(out.check(), at.parse(cmd, keys.raw)); err != nil {
				return err
			}
			show := func(value []byte, err error) error {
				if err != nil {
					return err
				}
				if err = out.open(t); err == nil {
					err = out.value(key, value)
				}
				return out.close(err)
			}
			return t.run(cmd, job{
				raw: keys.raw, keys: tikvx.SingleKey(key),
				do:    func(ctx context.Context, db *tikvx.Client) error { return show(get(ctx, db, keys.raw, &at, key)) },
				inTxn: func(ctx context.Context, tx *tikvx.Txn) error { return show(tx.Get(ctx, key)) },
			})
		},
	}
	keys.add(cmd)
	out.add(cmd)
	at.add(cmd)
	return cmd
}

func get(ctx context.Context, db *tikvx.Client, raw bool, at *readAtFlag, key []byte) ([]byte, error) {
	if raw {
		return db.Raw().Get(ctx, key)
	}
	snap, err := at.snapshot(ctx, db)
	if err != nil {
		return nil, err
	}
	return snap.Get(ctx, key)
}

func putCommand(t *target) *cobra.Command {
	keys := t.keyFlags()
	var values valueFlags
	var ttl time.Duration
	var unordered unorderedFlag
	var allowEmpty allowEmptyFlag
	cmd := &cobra.Command{
		Use: "put KEY VALUE", Aliases: []string{"set"}, Short: "Set a key", Args: valueArgs(2),
		Long: "Set a key. If VALUE is -, the value is read from standard input; if it is @FILE, from that file. All\n" +
			"bytes are stored, including a final newline, unless --value-format says otherwise.\n\n" + rawWriteHelp,
		Example: "  tikvx put greeting hello\n" +
			"  tikvx put photo @photo.jpg\n" +
			"  date | tikvx put now - --value-format text   # without the newline at the end\n" +
			"  tikvx put -- temperature -5   # arguments that begin with - go after --",
		RunE: func(cmd *cobra.Command, args []string) error {
			if ttl != 0 && !keys.raw {
				return usageError("--ttl needs --raw: transactional keys do not expire")
			}
			if err := unordered.check(keys.raw); err != nil {
				return err
			}
			key, err := keys.parse("KEY", args[0])
			if err != nil {
				return err
			}
			value, err := values.parse(cmd.Context(), t, args[1])
			if err != nil {
				return err
			}
			write := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, value) }
			put := func(ctx context.Context, db *tikvx.Client) error {
				if keys.raw {
					return db.Raw(unordered.options()...).Put(ctx, key, value, tikvx.TTL(ttl))
				}
				return db.Update(ctx, write)
			}
			return t.run(cmd, job{
				raw: keys.raw, write: true, keys: tikvx.SingleKey(key),
				plain:   plainWriteIf(!keys.raw, tableguard.Write{Range: tikvx.SingleKey(key), Value: append([]byte{}, value...)}),
				options: []tikvx.ClientOption{allowEmpty.option()}, do: put, inTxn: write,
			})
		},
	}
	keys.add(cmd)
	values.add(cmd)
	unordered.add(cmd)
	t.addMixKinds(cmd)
	t.addIgnoreTables(cmd)
	allowEmpty.add(cmd)
	cmd.Flags().Var(newDurationFlag(&ttl, 0), "ttl", "with --raw, let the key expire after this time; 0 means never")
	return cmd
}

func delCommand(t *target) *cobra.Command {
	var unordered unorderedFlag
	keys := t.keyFlags()
	cmd := &cobra.Command{
		Use: "del KEY", Aliases: []string{"delete"}, Short: "Delete a key", Args: exactArgs(1),
		Long: "Delete a key. It is not an error if the key does not exist.\n\n" + rawWriteHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := unordered.check(keys.raw); err != nil {
				return err
			}
			key, err := keys.parse("KEY", args[0])
			if err != nil {
				return err
			}
			write := func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(key) }
			del := func(ctx context.Context, db *tikvx.Client) error {
				if keys.raw {
					return db.Raw(unordered.options()...).Delete(ctx, key)
				}
				return db.Update(ctx, write)
			}
			return t.run(cmd, job{
				raw: keys.raw, write: true, deletes: true, keys: tikvx.SingleKey(key), do: del, inTxn: write,
				plain: plainWriteIf(!keys.raw, tableguard.Write{Range: tikvx.SingleKey(key)}),
			})
		},
	}
	keys.add(cmd)
	unordered.add(cmd)
	t.addMixKinds(cmd)
	t.addIgnoreTables(cmd)
	return cmd
}

// rawWriteHelp ends the help of put and del.
const rawWriteHelp = `The command rejects a key that belongs to a table; use "tikvx table" for those.
To find the table, it reads the prefixes of a tuple key, so their regions must respond.

Outside keyspaces, the command checks the region that it writes and the cluster's first regions.
Unless you add --mix-kinds, a raw write fails if it finds transactional keys there, and a transactional
write fails if it finds only raw keys.`
