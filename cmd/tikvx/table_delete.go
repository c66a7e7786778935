package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

func tableDeleteCommand(t *target) *cobra.Command {
	var f writeFlags
	return f.addTo(&cobra.Command{
		Use: "delete TABLE VALUE...", Aliases: []string{"del"}, Short: "Delete a record, with its index entries",
		Args: minArgs(2),
		Long: "Delete the record whose ID has the given values. If it does not exist, the command says so, but that is\n" +
			"not an error.\n\n" + tableHelp,
		Example: "  tikvx table delete people 1",
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.run(cmd, t, args[0], func(ctx context.Context, o *openTable) error {
				key, err := o.id().whole(args[1:])
				if err != nil {
					return err
				}
				existed := false
				err = o.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
					if existed, err = tx.Exists(ctx, key); err != nil || !existed {
						return err
					}
					return o.docs.Delete(ctx, tx, key)
				})
				if err == nil && !existed {
					t.note("%s has no such record", o.name())
				}
				return err
			})
		},
	})
}
