package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tableguard"
)

// tableHelp explains the argument TABLE.
const tableHelp = `TABLE is the table's parent space as a tuple, such as '("shop", "people")'.
A single word such as people stands for '("people")'.`

// indexHelp explains how an index is named.
const indexHelp = "INDEX is an index's space, or only the string that it adds to TABLE."

// document is a record of a table that is opened from its description.
type document = json.RawMessage

// openTable is a table with a description.
type openTable struct {
	*tableguard.Table
	stored tableformat.Description
	// spaces has the own keys of the records' space and of the listed indexes that are defined by fields, by their names.
	// opaque names the other indexes.
	spaces map[string][]byte
	opaque []string
	declaredTable

	db       *tikvx.Client
	snapshot *tikvx.Snapshot
}

// parseTableName returns the own key of a space that is given as a tuple, or as the one string of a tuple.
func parseTableName(name, input string) ([]byte, error) {
	if input != "" && !strings.ContainsAny(input, `("`) {
		return tuple.New(input).Key(), nil
	}
	if key := tableguard.KeyOfSpace(input); key != nil {
		return key, nil
	}
	return nil, usageError(name + ` must be a word, or a tuple in single quotes for the shell: '("shop", "people")'`)
}

// withTable runs a job on the table that a command's first argument names. at is nil unless the command has --at.
func (t *target) withTable(
	cmd *cobra.Command, name string, at *readAtFlag, do func(context.Context, *openTable) error,
) error {
	space, err := parseTableName("TABLE", name)
	if err != nil {
		return err
	}
	if at == nil {
		at = new(readAtFlag)
	} else if err := at.parse(cmd, false); err != nil {
		return err
	}
	open := func(ctx context.Context, db *tikvx.Client) error {
		s, err := at.snapshot(ctx, db)
		if err != nil {
			return err
		}
		o, err := readTable(ctx, s, space)
		if err != nil {
			return err
		}
		o.db, o.snapshot = db, s
		return explainTable(do(ctx, o))
	}
	return t.run(cmd, job{keys: tableguard.SpaceRange(space), timeoutPerCall: true, do: open})
}

// findTable returns the table whose parent, or whose records, have the given space, or nil.
func findTable(ctx context.Context, r tikvx.Reader, space []byte) (*tableguard.Table, error) {
	f := tableguard.NewFinder(tableguard.GetterOf(r.BatchGet))
	if err := f.Search(ctx, space); err != nil {
		return nil, err
	}
	for _, s := range f.Tables {
		if bytes.Equal(s.Parent, space) || bytes.Equal(s.Records, space) {
			return s, nil
		}
	}
	return nil, nil
}

// readTable opens the table that [findTable] finds.
func readTable(ctx context.Context, r tikvx.Reader, space []byte) (*openTable, error) {
	stored, err := findTable(ctx, r, space)
	if err != nil {
		return nil, err
	}
	if stored == nil {
		return nil, absentError(spaceName(space) + ` is no table with a description; "tikvx table list" lists the tables`)
	}
	o := &openTable{Table: stored}
	d, ok := tableformat.ParseDescription(o.Description)
	switch _, isDefined := d.Keys[d.Table]; {
	case o.Description != nil && !ok:
		return nil, errors.New("the description of " + o.name() + " has an unknown format; upgrade tikvx")
	case !isDefined:
		return nil, errors.New("the keys of " + o.name() + " are not described; " +
			"declare the table with table.Define, and call Build")
	}
	o.stored, o.spaces = d, map[string][]byte{d.Table: o.Records}
	for _, name := range o.Indexes() {
		key, isUnique := tableguard.KeyOfSpace(name), d.Keys[name].Kind == tableformat.Unique
		if d.Keys[name].IsFunction() || key == nil || isUnique != o.Catalog.Indexes[name].Unique {
			o.opaque = append(o.opaque, name)
		} else {
			o.spaces[name] = key
		}
	}
	o.declaredTable, err = o.declare(o.spaces)
	return o, err
}

// declaredTable is a table that is declared from its description.
type declaredTable struct {
	docs *table.Table[document]
	// checkSample fails if the first records or entries do not follow the description. advice ends the error's text.
	checkSample func(ctx context.Context, s *tikvx.Snapshot, advice string) error
}

// declare declares the table with some of its spaces, which include that of the records.
func (o *openTable) declare(spaces map[string][]byte) (declaredTable, error) {
	opening := &tableformat.Opening[*tikvx.Snapshot]{Key: o.Parent, Value: o.Description, Spaces: spaces}
	docs := table.Define[document](tuple.Space{}, table.ID(opening))
	return declaredTable{docs, opening.CheckSample}, opening.Err
}

// whyOpaque says why the command cannot compute the keys of an index.
func (o *openTable) whyOpaque(name string) string {
	if d, isDefined := o.stored.Keys[name]; isDefined && d.IsFunction() {
		return "a function of the program computes the keys of the index " + name
	}
	return "the index " + name + " has no definition until a program that uses table.Define calls Build"
}

// writeFlags has the flags of the commands that write records or entries.
type writeFlags struct{ trustsDescription bool }

func (f *writeFlags) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&f.trustsDescription, "trust-description", false,
		"write even if the first records or entries do not follow the stored\ndefinitions")
	return cmd
}

// run runs a job on a table, unless the command cannot maintain all its indexes.
func (f *writeFlags) run(cmd *cobra.Command, t *target, name string, do func(context.Context, *openTable) error) error {
	return t.withTable(cmd, name, nil, func(ctx context.Context, o *openTable) error {
		if err := o.checkWritable(ctx, f.trustsDescription); err != nil {
			return err
		}
		return do(ctx, o)
	})
}

// checkWritable fails if a definition is missing, or may be stale. Damage looks like a stale definition, so only the
// operator can tell whether a repair mends the index or corrupts it.
func (o *openTable) checkWritable(ctx context.Context, trustsDescription bool) error {
	if len(o.opaque) > 0 {
		return usageError("nothing was changed: only its program can write " + o.name() + ", since " +
			o.whyOpaque(o.opaque[0]))
	}
	if trustsDescription {
		return nil
	}
	err := o.checkSample(ctx, o.snapshot, "if a program that uses table.New has reused this space, "+
		`only that program can write the table; if "tikvx table describe" shows the right key, `+
		`run "tikvx table repair" with --trust-description`)
	if errors.Is(err, table.ErrCorrupt) {
		return usageError("nothing was changed: " + strings.TrimPrefix(explainTable(err).Error(), "tikvx: "))
	}
	return err
}

// tableKey is the key of a table's records, or of one of its indexes.
type tableKey struct {
	name   string
	prefix []byte
	tableformat.Definition
}

// name returns the name of the table's parent space.
func (o *openTable) name() string { return spaceName(o.Key()) }

// indexName returns the name of an index that is given by its space, or by the string that its space adds to the
// parent. argument identifies the input in errors.
func indexName(s *tableguard.Table, argument, input string) (string, error) {
	space, err := parseTableName(argument, input)
	switch {
	case err != nil:
		return "", err
	case strings.Contains(input, "("):
		return spaceName(space), nil
	case s.Parent == nil:
		return "", usageError(spaceName(s.Key()) + " is no table with a description, so " + argument +
			` must be the index's whole space, such as '("people", "year")'`)
	}
	return spaceName(slices.Concat(s.Parent, space)), nil
}

// id returns the key of the records.
func (o *openTable) id() tableKey {
	return tableKey{o.stored.Table, o.Records, o.stored.Keys[o.stored.Table]}
}

// key returns the key that --index names, which can be that of the records.
func (o *openTable) key(index string) (none tableKey, _ error) {
	name, err := indexName(o.Table, "--index", index)
	if err != nil {
		return none, err
	}
	switch prefix := o.spaces[name]; {
	case prefix != nil:
		return tableKey{name, prefix, o.stored.Keys[name]}, nil
	case slices.Contains(o.opaque, name):
		return none, usageError("the command cannot read through this index, since " + o.whyOpaque(name))
	}
	return none, absentError(o.name() + " has no index " + name + `; "tikvx table describe" lists its indexes`)
}

// of returns the key that has the given values as its first elements.
func (k tableKey) of(values []string) (key []byte, err error) {
	if len(values) > len(k.Fields) {
		return nil, usageError("too many values: the key of " + k.name + " is " + k.Key())
	}
	key = k.prefix
	for i, value := range values {
		if key, err = k.Fields[i].AppendElement(key, value); err != nil {
			return nil, usageError(err.Error())
		}
	}
	return key, nil
}

// whole is like of, but needs a value for each field.
func (k tableKey) whole(values []string) ([]byte, error) {
	if len(values) < len(k.Fields) {
		return nil, usageError("a value is missing: the key of " + k.name + " is " + k.Key())
	}
	return k.of(values)
}

// keysOf returns the keys of a record, which must have passed the decoder's check.
func (k tableKey) keysOf(decoder *tableformat.Decoder, doc document) [][]byte {
	return k.Keys(k.prefix, func(i int) reflect.Value { return decoder.Value(doc, k.Fields[i]) })
}

// minArgs returns a validator that requires at least n arguments.
func minArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error { return exactArgs(max(len(args), n))(cmd, args) }
}

// rewordedError is an error with another text.
type rewordedError struct {
	text string
	err  error
}

// Error implements error.
func (e rewordedError) Error() string { return e.text }

// Unwrap returns the original error, which decides the exit status.
func (e rewordedError) Unwrap() error { return e.err }

// explainTable puts the keys and the commands into an error of package table, in place of its fields and methods.
func explainTable(err error) error {
	e, isClientError := errors.AsType[*tikvx.Error](err)
	if _, isReworded := errors.AsType[rewordedError](err); isReworded || !isClientError || e.Key == nil {
		return err
	}
	if e.Op != "table" && e.Code != tikvx.ErrKeyExists {
		return err
	}
	key := tuple.Format(e.Key)
	text := strings.NewReplacer("Error.Key", key,
		"call Build with Repair", `run "tikvx table repair"`, "call Build again with the same options", "repeat the command",
		"declare a type or a codec that reads the value at Error.Key", `correct the value at `+key+
			` with "tikvx put --ignore-tables", and run "tikvx table repair"`,
	).Replace(err.Error())
	if !strings.Contains(text, key) {
		text = fmt.Sprintf("%s; the key is %s", text, key)
	}
	return rewordedError{text, err}
}
