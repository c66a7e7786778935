package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/internal/tablecache"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tableguard"
)

func tableDropIndexCommand(t *target) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use: "drop-index TABLE INDEX", Short: "Let programs that lack an index write again", Args: exactArgs(2),
		SuggestFor: []string{"drop"},
		Long: "Remove an index from a table's catalog, so that programs that lack the index can write again, for\n" +
			"example after a rollback. Reads through the index then fail, a running build of it stops, and a unique\n" +
			"index no longer prevents duplicates. No record or entry is deleted. The program's next call of Build\n" +
			"adds the index again. The command asks for confirmation, and takes a second. If it is interrupted, run\n" +
			"it again.\n\n" + tableHelp + "\n" + indexHelp + "\n" +
			"For a table without a description, give the space of its records and the space of the index.",
		Example: "  tikvx table drop-index people year",
		RunE: func(cmd *cobra.Command, args []string) error {
			space, err := parseTableName("TABLE", args[0])
			if err != nil {
				return err
			}
			drop := func(ctx context.Context, db *tikvx.Client) error {
				s, err := db.Snapshot(ctx)
				if err != nil {
					return err
				}
				records, name, err := findIndex(ctx, s, space, args[1])
				if err != nil {
					return err
				}
				return dropIndex(ctx, db, t, records, name, yes)
			}
			return t.run(cmd, job{keys: tableguard.SpaceRange(space), timeoutPerCall: true, do: drop})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

// findIndex returns the own key of the records' space of any table, and the name of the index that the user has given.
func findIndex(ctx context.Context, r tikvx.Reader, space []byte, index string) (records []byte, name string, _ error) {
	stored, err := findTable(ctx, r, space)
	if err != nil {
		return nil, "", err
	}
	if stored == nil {
		stored = &tableguard.Table{Records: space} // readCatalog says what the space holds instead
	}
	name, err = indexName(stored, "INDEX", index)
	return stored.Records, name, err
}

// dropIndex removes one listing, in two steps. A build that marks an index as ready also writes the catalog, so one of
// the two transactions runs again, and each batch of a build reads the catalog.
func dropIndex(ctx context.Context, db *tikvx.Client, t *target, space []byte, name string, yes bool) error {
	read := func(ctx context.Context, r tikvx.Reader) (tableformat.Catalog, error) {
		c, err := readCatalog(ctx, r, space)
		if _, listed := c.Indexes[name]; err == nil && !listed {
			err = absentError("the table has no index " + name + `; "tikvx table list" lists the indexes`)
		}
		return c, err
	}
	if !yes {
		var c tableformat.Catalog
		err := db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) (err error) {
			c, err = read(ctx, s)
			return err
		})
		if err != nil {
			return err
		}
		effect := "reads through it will fail"
		if c.Indexes[name].Unique {
			effect += ", and it will not prevent duplicates"
		}
		if err := t.confirm(ctx, "drop the index "+name+": "+effect); err != nil {
			return err
		}
	}
	for attempt := 1; ; attempt++ {
		isLast, err := dropStep(ctx, db, t, space, name, read)
		switch {
		case err == nil && isLast:
			return nil
		case err != nil && !errors.Is(err, tikvx.ErrConflict):
			return err
		case attempt == maxDropAttempts:
			return errors.New("other processes keep changing the catalog; stop the index's build, and run the command again")
		}
	}
}

// maxDropAttempts is the number of transactions after which a drop gives up.
const maxDropAttempts = 10

// dropStep makes one transaction of a drop, and reports whether that is the last.
func dropStep(
	ctx context.Context, db *tikvx.Client, t *target, space []byte, name string,
	read func(context.Context, tikvx.Reader) (tableformat.Catalog, error),
) (isLast bool, _ error) {
	tx, err := db.Begin(ctx) // --timeout would limit the wait within Update
	if err != nil {
		return false, err
	}
	defer func() { _ = tx.Rollback(ctx) }() // an optimistic transaction has nothing on the stores
	c, err := read(ctx, tx)
	if err != nil {
		return false, err
	}
	clock := tablecache.Clock{Now: db.Timestamp, Sleep: t.sleep}
	if clock.Sleep == nil {
		clock.Sleep = func(ctx context.Context, d time.Duration) error { sleep(ctx, d); return nil }
	}
	if isLast, err = clock.Drop(ctx, c, []string{name}); err != nil {
		return false, err
	}
	if err := tx.Put(space, tableformat.Encode(c)); err != nil {
		return false, err
	}
	_, err = tx.Commit(ctx)
	return isLast, err
}
