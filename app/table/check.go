package table

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/tableformat"
)

// The size of a batch is no part of the stored format.
const (
	// batchSize is the number of entries or records that a batch normally examines.
	batchSize = 128
	// batchEntries is the number of entries after which a batch examines no further record.
	batchEntries = 1024
)

// Check compares each declared index with the records, as r sees them, and changes nothing. It fails with [ErrCorrupt]
// at the first entry that is wrong or missing, and with [ErrNotReady] if an index is not ready. The Key of the
// [app.Error] is that of the entry, or of a record that cannot be decoded or indexed.
//
// Check reads all records twice for each index. For a large table, protect the snapshot with [app.Snapshot.Hold].
func (t *Table[R]) Check(ctx context.Context, r app.Reader) error {
	if err := t.checkCall(ctx, "reader", r == nil); err != nil {
		return err
	}
	for _, ix := range t.indexes {
		if _, err := t.readReady(ctx, r, nil, ix); err != nil {
			return err
		}
		for at := (tableformat.Position{After: ix.prefix}); at.After != nil; {
			s := step{from: at}
			if err := t.examine(ctx, r, ix, batchSize, &s); err != nil {
				return err
			}
			if wrong := append(s.stray, s.missing...); len(wrong) > 0 {
				return ix.mismatch(r, wrong[0].Key)
			}
			at = s.next
		}
	}
	return nil
}

// findStray returns the entries that match no record.
func (t *Table[R]) findStray(ctx context.Context, r app.Reader, ix Index[R], entries []app.KV) ([]app.KV, error) {
	records, err := r.BatchGet(ctx, t.targets(entries...))
	if err != nil {
		return nil, err
	}
	var stray []app.KV
	wanted := map[string]entrySet{} // by record, whose keys are computed once
	for _, entry := range entries {
		record := string(entry.Value)
		if wanted[record] == nil {
			if _, wanted[record], err = t.target(ix, entry, records); err != nil {
				return nil, err
			}
		}
		if !wanted[record].has(entry.Key) {
			stray = append(stray, entry)
		}
	}
	return stray, nil
}

// findMissing returns the entries that records lack. It examines only the first records if these have many entries.
func (t *Table[R]) findMissing(
	ctx context.Context, r app.Reader, ix Index[R], records []app.KV,
) (missing []app.KV, examined int, _ error) {
	var wanted []app.KV
	for ; examined < len(records) && len(wanted) < batchEntries; examined++ {
		kv := records[examined]
		record, err := t.load(kv.Key, kv.Value)
		if err != nil {
			return nil, 0, err
		}
		entries, err := t.entries(ix, kv.Key, record)
		if err != nil {
			return nil, 0, err
		}
		wanted = entries.appendOnly(wanted, kv.Key, nil)
	}
	stored, err := r.BatchGet(ctx, keysIn(wanted))
	if err != nil {
		return nil, 0, err
	}
	for _, entry := range wanted {
		if !bytes.Equal(valueOf(stored, entry.Key), entry.Value) {
			missing = append(missing, entry)
		}
	}
	return missing, examined, nil
}
