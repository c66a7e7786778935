package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
)

func tablePutCommand(t *target) *cobra.Command {
	var f writeFlags
	var unchecked bool
	cmd := f.addTo(&cobra.Command{
		Use: "put TABLE RECORD", Short: "Add or replace whole records, with their index entries",
		Args: valueArgs(2), SuggestFor: []string{"set", "insert", "load", "import"},
		Long: "Store a record, which is a JSON object. It replaces the whole record that has its ID, so a member that\n" +
			"you leave out becomes zero. If RECORD is -, JSON Lines are read from standard input; if it is @FILE,\n" +
			"from that file. They may be compressed with gzip. The command prints how many records it has added and\n" +
			"replaced. If you expected none to be added, your editor may have rounded large integers in the IDs.\n\n" +
			"The whole input is held in memory, and checked before the first write. The command rejects an unknown\n" +
			"member, a missing or repeated ID, a value that does not fit its type, and a key of a unique index that\n" +
			"two records would have. It takes 3.0 for an integer, if that is below 2^53. It cannot check a type that\n" +
			"has its own encoding, so such values need --unchecked.\n\n" +
			"A transaction stores 256 records, or more if they exchange unique keys; for many thousands of those,\n" +
			"raise --timeout. If the command stops early, run it again.\n\n" + tableHelp,
		Example: `  tikvx table put people '{"ID":"1","Name":"Ada","City":"Oslo"}'` + "\n" +
			"  tikvx table put people @people.jsonl",
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := t.readRecords(cmd.Context(), args[1])
			if err != nil {
				return err
			}
			return f.run(cmd, t, args[0], func(ctx context.Context, o *openTable) error {
				records, err := o.parseRecords(ctx, text, unchecked)
				var batches [][]*inputRecord
				if err == nil {
					batches, err = o.planPut(ctx, t, records)
				}
				if err != nil {
					return rewordedError{"nothing was changed: " + explainTable(err).Error(), err}
				}
				return o.put(ctx, t, batches, len(records))
			})
		},
	})
	cmd.Flags().BoolVar(&unchecked, "unchecked", false, "store values that only the table's program can check")
	return cmd
}

// putCounts says what has become of records. To store an expired record is to delete it.
type putCounts struct{ added, replaced, expired int }

// String implements [fmt.Stringer].
func (c putCounts) String() string {
	return fmt.Sprintf("%d records added, %d replaced", c.added, c.replaced)
}

// put stores each batch in a transaction, and prints the counts. total is the number of records.
func (o *openTable) put(ctx context.Context, t *target, batches [][]*inputRecord, total int) error {
	progress := t.startRecordProgress(total, "storing records")
	defer progress.end()
	var counts putCounts
	done := 0
	for _, batch := range batches {
		var more putCounts
		err := o.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
			more, err = o.putBatch(ctx, tx, batch)
			return err
		})
		if err != nil && done == 0 {
			return err
		}
		if err != nil {
			text := fmt.Sprintf("%d of %d records are stored (%v), but the next transaction has failed: %v",
				done, total, counts, explainTable(err))
			if statusOf(err) == statusUsage { // that status says that nothing was changed
				return errors.New(text)
			}
			return rewordedError{text, err}
		}
		counts = putCounts{counts.added + more.added, counts.replaced + more.replaced, counts.expired + more.expired}
		done += len(batch)
		progress.set(done)
	}
	progress.end()
	if counts.expired > 0 {
		t.note("warning: the expiry has passed for %d of the records, which are therefore deleted", counts.expired)
	}
	_, err := fmt.Fprintln(t.out, counts)
	return err
}

// putBatch writes records, and counts them.
func (o *openTable) putBatch(ctx context.Context, tx *tikvx.Txn, batch []*inputRecord) (c putCounts, _ error) {
	keys := make([][]byte, len(batch))
	for i, r := range batch {
		keys[i] = r.key
	}
	existed, err := o.exist(ctx, tx, keys)
	if err != nil {
		return c, err
	}
	if err := o.docs.Put(ctx, tx, documentsOf(batch)...); err != nil {
		return c, err
	}
	for i, key := range keys {
		switch {
		case deletes(tx, key):
			c.expired++
		case existed[i]:
			c.replaced++
		default:
			c.added++
		}
	}
	return c, nil
}

// exist reports for each key whether it has a record that has not expired. A record that cannot be read counts, since
// a put may correct it.
func (o *openTable) exist(ctx context.Context, r tikvx.Reader, keys [][]byte) (exists []bool, _ error) {
	docs, err := o.docs.BatchGet(ctx, r, keys)
	if !errors.Is(err, table.ErrCorrupt) && !errors.Is(err, tikvx.ErrMisuse) {
		for _, doc := range docs {
			exists = append(exists, doc != nil)
		}
		return exists, err
	}
	if len(keys) == 1 {
		return []bool{true}, nil
	}
	for _, key := range keys {
		one, err := o.exist(ctx, r, [][]byte{key})
		if err != nil {
			return nil, err
		}
		exists = append(exists, one[0])
	}
	return exists, nil
}

// deletes reports whether a transaction has deleted a key.
func deletes(tx *tikvx.Txn, key []byte) bool {
	w, err := tx.Written(key)
	return err == nil && w.Deleted
}
