package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tableguard"
)

const (
	// listPage is the number of keys in a read of "table list".
	listPage = 64
	// After this many reads in a row without a table, the search leaves a space, or ends.
	idleReadsOfSpace, idleReadsOfList = 16, 1000
)

func tableListCommand(t *target) *cobra.Command {
	var depth int
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list [PREFIX]", Short: "List the tables under a prefix", SuggestFor: []string{"ls"},
		Args: func(cmd *cobra.Command, args []string) error { return exactArgs(min(len(args), 1))(cmd, args) },
		Long: "List the tables within the space PREFIX, which is a tuple or a word, or within all keys. Tables have no\n" +
			"registry, so the command searches the spaces that have up to --depth more elements than PREFIX. It\n" +
			"leaves a space in which 1,000 keys in a row show no table, and says so. It fails after 1,000 reads in\n" +
			"a row without a table.",
		Example: "  tikvx table list\n  tikvx table list tenant --depth 3",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			l := tableLister{t: t, keys: tableguard.AllSpaces(), listed: map[string]bool{}}
			if len(args) == 1 {
				prefix, err := parseTableName("PREFIX", args[0])
				if err != nil {
					return err
				}
				l.keys, l.known = tableguard.SpaceRange(prefix), len(tableguard.SpacesOf(prefix))
			}
			if l.depth = l.known + depth; depth < 1 {
				return usageError("--depth must be positive")
			}
			return t.run(cmd, job{keys: l.keys, timeoutPerCall: true, do: func(ctx context.Context, db *tikvx.Client) error {
				if l.snapshot, err = db.Snapshot(ctx); err != nil {
					return err
				}
				err := l.search(ctx)
				return cmp.Or(err, l.print(asJSON, err == nil))
			}})
		},
	}
	cmd.Flags().IntVar(&depth, "depth", 2, "search the spaces with up to `N` more elements than PREFIX")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print a JSON object for each table")
	return cmd
}

// tableLister searches a range for catalogs and descriptions, which precede the other keys of their spaces.
type tableLister struct {
	t        *target
	snapshot *tikvx.Snapshot
	// keys is the range that remains.
	keys tikvx.KeyRange
	// known is the number of elements that all keys share, and depth that of the longest space to search.
	known, depth int
	tables       []*tableguard.Table
	// listed has the records' spaces of tables.
	listed map[string]bool
}

func (l *tableLister) search(ctx context.Context) error {
	var space []byte
	for idle, idleInSpace := 0, 0; bytes.Compare(l.keys.Start, l.keys.End) < 0; {
		found := len(l.tables)
		last, err := l.readPage(ctx)
		if err != nil || last == nil {
			return err
		}
		idle, idleInSpace = idle+1, idleInSpace+1
		spaces := tableguard.SpacesOf(last)
		switch {
		case len(l.tables) > found:
			idle, idleInSpace = 0, 0
		case idle == idleReadsOfList:
			return fmt.Errorf("the list is incomplete: the search has ended at %s; give a longer PREFIX, or a lower --depth",
				tuple.Format(last))
		case len(spaces) <= l.known:
		case !bytes.Equal(spaces[l.known], space):
			space, idleInSpace = spaces[l.known], 1
		case idleInSpace == idleReadsOfSpace:
			l.t.note("%s has many other keys, and was not searched to its end; give it as PREFIX to search it",
				spaceName(space))
			l.skip(tableguard.SpaceRange(space))
		}
	}
	return nil
}

// readPage visits the next keys. It returns the last of them, or nil if no key follows.
func (l *tableLister) readPage(ctx context.Context) (last []byte, _ error) {
	var page []tikvx.KV
	for kv, err := range l.snapshot.Scan(ctx, tikvx.Within(l.keys), tikvx.Limit(listPage)) {
		if err != nil {
			return nil, err
		}
		page = append(page, kv)
	}
	for _, kv := range page {
		if !l.keys.Contains(kv.Key) {
			continue
		}
		if err := l.visit(ctx, kv); err != nil {
			return nil, err
		}
	}
	if len(page) < listPage {
		return nil, nil
	}
	return page[len(page)-1].Key, nil
}

// visit examines one pair, and skips the keys that cannot show another table.
func (l *tableLister) visit(ctx context.Context, kv tikvx.KV) error {
	l.skip(tikvx.SingleKey(kv.Key))
	if len(l.tables) > 0 {
		ranges := l.tables[len(l.tables)-1].Spaces
		if i := slices.IndexFunc(ranges, func(r tikvx.KeyRange) bool { return r.Contains(kv.Key) }); i >= 0 {
			l.skip(ranges[i])
			return nil
		}
	}
	if spaces := tableguard.SpacesOf(kv.Key); len(spaces) > l.depth {
		l.skip(tableguard.SpaceRange(spaces[l.depth-1]))
		return nil
	}
	if _, isCatalog := tableformat.ParseCatalog(kv.Value); !isCatalog && tableformat.DescribedTable(kv.Value) == "" {
		return nil
	}
	f := tableguard.NewFinder(tableguard.GetterOf(l.snapshot.BatchGet))
	err := f.Search(ctx, kv.Key)
	for _, s := range f.Tables {
		if !l.listed[string(s.Records)] && (bytes.Equal(s.Parent, kv.Key) || bytes.Equal(s.Records, kv.Key)) {
			l.listed[string(s.Records)], l.tables = true, append(l.tables, s)
		}
	}
	return err
}

// skip continues the search after a range.
func (l *tableLister) skip(r tikvx.KeyRange) {
	if bytes.Compare(r.End, l.keys.Start) > 0 {
		l.keys.Start = r.End
	}
}

// tableRow describes one table.
type tableRow struct {
	Table     string `json:"table"`
	Records   string `json:"records"`
	Indexes   int    `json:"indexes"`
	Described bool   `json:"described"`
}

func (l *tableLister) print(asJSON, isComplete bool) error {
	if len(l.tables) == 0 && isComplete {
		l.t.note("no table was found; a PREFIX or a higher --depth finds tables in longer spaces")
	}
	out := tabwriter.NewWriter(l.t.out, 0, 0, 2, ' ', 0)
	for i, s := range l.tables {
		d, ok := tableformat.ParseDescription(s.Description)
		_, isDefined := d.Keys[d.Table]
		row := tableRow{spaceName(s.Key()), spaceName(s.Records), len(s.Catalog.Indexes), ok && isDefined}
		if asJSON {
			if err := printJSON(l.t.out, row); err != nil {
				return err
			}
			continue
		}
		if i == 0 {
			fmt.Fprintln(out, "table\trecords\tindexes\tdescribed")
		}
		fmt.Fprintf(out, "%s\t%s\t%d\t%t\n", row.Table, row.Records, row.Indexes, row.Described)
	}
	return out.Flush()
}
