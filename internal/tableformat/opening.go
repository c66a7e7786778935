package tableformat

import "context"

// Opening declares a table from its stored description, for the command tikvx. Package table exports no name for that.
// Instead, its function Define recognizes an Opening in the place of the ID's space, and returns a table of
// json.RawMessage. Snapshot is the snapshot type of package app.
//
// The table's writes fail unless it has all listed indexes. Its Build lists no index, and leaves the optional ones
// optional.
type Opening[Snapshot any] struct {
	// Key and Value are those of the description.
	Key, Value []byte
	// Spaces maps the names of the records' space, and of the indexes to declare, to their own keys.
	Spaces map[string][]byte

	// Err is set by Define if the description is invalid.
	Err error
	// CheckSample is set otherwise. It fails with table.ErrCorrupt if the first records or entries do not follow the
	// definitions. These are stale if a program that uses table.New has reused a space. advice ends the error's text.
	CheckSample func(ctx context.Context, s Snapshot, advice string) error
}

// String implements fmt.Stringer, as a space does.
func (*Opening[Snapshot]) String() string { return "a stored description" }
