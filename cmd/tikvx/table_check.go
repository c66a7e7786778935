package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tableguard"
)

// tableDamage is the error of a check that has found damage.
type tableDamage struct{ error }

// Unwrap returns the error of the check.
func (e tableDamage) Unwrap() error { return e.error }

func tableCheckCommand(t *target) *cobra.Command {
	var indexes []string
	cmd := &cobra.Command{
		Use: "check TABLE", Short: "Check the records and the indexes of a table", Args: exactArgs(1),
		Long: "Compare each record with the table's description, and the indexes with the records. The command reads\n" +
			"one snapshot, and changes nothing. Exit status 1 means that a record does not fit the description, or\n" +
			"that an entry is wrong or missing.\n\n" +
			"The command cannot check an index that a function declares, or that is not ready. It then checks the\n" +
			"rest, and exits with 5. To leave such an index out, name the others with --index. To check only the\n" +
			"records, name their space.\n\n" + tableHelp + "\n" + indexHelp,
		Example: "  tikvx table check people\n  tikvx table check people --index email --index city",
		RunE: func(cmd *cobra.Command, args []string) error {
			return t.withTable(cmd, args[0], nil, func(ctx context.Context, o *openTable) error {
				names, err := o.requestedIndexes(indexes)
				if err != nil {
					return err
				}
				return o.check(ctx, t, names)
			})
		},
	}
	cmd.Flags().StringArrayVar(&indexes, "index", nil, "check no other index than `INDEX`; the flag can be repeated")
	return cmd
}

// requestedIndexes returns the names of the indexes that the values of --index select.
func (o *openTable) requestedIndexes(flags []string) (names []string, _ error) {
	if len(flags) == 0 {
		return o.Indexes(), nil
	}
	for _, flag := range flags {
		k, err := o.key(flag)
		if err != nil {
			return nil, err
		}
		if k.Kind != tableformat.ID && !slices.Contains(names, k.name) {
			names = append(names, k.name)
		}
	}
	return names, nil
}

// check checks the records, and the indexes with the given names.
func (o *openTable) check(ctx context.Context, t *target, names []string) error {
	spaces := map[string][]byte{o.stored.Table: o.Records}
	var skipped []string
	for _, name := range names {
		switch {
		case o.spaces[name] == nil:
			skipped = append(skipped, o.whyOpaque(name))
		case o.Catalog.Indexes[name].State != tableformat.Ready:
			skipped = append(skipped, "the index "+name+" is not ready")
		default:
			spaces[name] = o.spaces[name]
		}
	}
	ready, err := o.declare(spaces)
	if err != nil {
		return err
	}
	if hold, err := o.snapshot.Hold(ctx); err == nil { // without one, only a check that outlasts the GC lifetime fails
		defer func() { _ = hold.Release(ctx) }() // its barrier expires otherwise
	}
	records, err := o.checkRecords(ctx, t)
	if err != nil {
		return err
	}
	if err := ready.docs.Check(ctx, o.snapshot); errors.Is(err, table.ErrCorrupt) {
		return tableDamage{err}
	} else if err != nil {
		return err
	}
	_, err = fmt.Fprintf(t.out, "%d of %d indexes checked, and no damage found in %d records\n",
		len(spaces)-1, len(o.Indexes()), records)
	if err == nil && len(skipped) > 0 {
		return errors.New("not all indexes were checked: " + strings.Join(skipped, "; ") +
			"; use the program's Check, or name the other indexes with --index")
	}
	return err
}

// checkRecords compares each stored record with the description, and returns their number.
func (o *openTable) checkRecords(ctx context.Context, t *target) (count int, _ error) {
	progress := t.startRecordProgress(-1, "checking records")
	defer progress.end()
	exporter, validator := o.stored.Exporter(), o.newValidator()
	custom := map[string]bool{}
	for kv, err := range o.snapshot.Scan(ctx, tikvx.Within(tableguard.SpaceRange(o.Records)), tikvx.After(o.Records)) {
		if err != nil {
			return 0, err
		}
		key, unchecked, err := validator.validate(exporter.Rewrite(kv.Value))
		if err == nil && !bytes.Equal(key, kv.Key) {
			err = errors.New("its ID gives the key " + tuple.Format(key))
		}
		if err != nil {
			return 0, tableDamage{fmt.Errorf("the record %s does not fit the description: %w; "+
				`correct the value with "tikvx put --ignore-tables", and run "tikvx table repair"; `+
				"if the program has changed the type, call its Build instead", tuple.Format(kv.Key), err)}
		}
		for _, path := range unchecked {
			custom[path] = true
		}
		count++
		progress.set(count)
	}
	progress.end()
	if len(custom) > 0 {
		t.note("the description admits any value of %s, which only the table's program can check",
			strings.Join(slices.Sorted(maps.Keys(custom)), ", "))
	}
	return count, nil
}

// recordValidator compares records with a table's description.
type recordValidator struct {
	description tableformat.Description
	id          tableKey
	decoder     *tableformat.Decoder
}

func (o *openTable) newValidator() recordValidator {
	return recordValidator{o.stored, o.id(), tableformat.NewDecoder(o.id().Definition)}
}

// validate returns a record's key, and the paths of the members whose values only a program can check.
func (v recordValidator) validate(doc document) (key []byte, unchecked []string, _ error) {
	unchecked, err := v.description.Validate(doc)
	if err := cmp.Or(err, v.decoder.Check(doc)); err != nil {
		return nil, nil, err
	}
	return v.id.keysOf(v.decoder, doc)[0], unchecked, nil
}
