package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// completionTimeout is how long a shell waits for the cluster.
const completionTimeout = 2 * time.Second

// completes lets shells offer names that the cluster knows, for the first words of a command and for flags.
func (t *target) completes(
	words int, names func(_ context.Context, _ *tikvx.Client, args []string) ([]string, error),
) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		const noFiles = cobra.ShellCompDirectiveNoFileComp
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		t.keyspace, t.ownKeyspace, t.group = "", true, "" // a part of the name may be there already
		if len(args) >= words || t.resolve(cmd) != nil || t.simulated {
			return nil, noFiles
		}
		db, err := t.open(ctx, false, nil)
		if err != nil {
			return nil, noFiles
		}
		defer func() { _ = db.Close(ctx) }()
		list, err := names(ctx, db, args)
		if err != nil {
			return nil, noFiles
		}
		return list, noFiles
	}
}
