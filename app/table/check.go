package table

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/app"
)

// The size of a batch is no part of the stored format.
const (
	// batchSize is the number of entries or records that one call of compare examines.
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
		for after := ix.prefix; after != nil; {
			b, err := t.compare(ctx, r, ix, after)
			if err != nil {
				return err
			}
			if wrong := append(b.stray, b.missing...); len(wrong) > 0 {
				return ix.mismatch(r, wrong[0].Key)
			}
			after = b.last
		}
	}
	return nil
}

// batch is the result of one call of compare.
type batch struct {
	// stray has the stored entries that match no record, and missing the entries that records lack.
	stray, missing []app.KV
	examined       int
	// last is the key after which the pass continues, or nil at its end.
	last []byte
}

// compare examines the keys that follow after. A pass begins at the index's prefix, examines the entries, and then the
// records. Its last batch finds nothing missing.
func (t *Table[R]) compare(ctx context.Context, r app.Reader, ix Index[R], after []byte) (b batch, _ error) {
	side, inEntries := t.records, ix.space.Range().Contains(after)
	if inEntries {
		side, b.last = ix, t.records.prefix
	}
	found, err := collect(ctx, r, app.Within(side.space.Range()), app.After(after), app.Limit(batchSize))
	if err != nil || len(found) == 0 {
		return b, err
	}
	b.examined = len(found)
	if inEntries {
		b.stray, err = t.findStray(ctx, r, ix, found)
	} else {
		b.missing, b.examined, err = t.findMissing(ctx, r, ix, found)
	}
	if err != nil {
		return b, err
	}
	if len(found) == batchSize || b.examined < len(found) || len(b.missing) > 0 {
		b.last = found[b.examined-1].Key
	}
	return b, nil
}

func (t *Table[R]) findStray(ctx context.Context, r app.Reader, ix Index[R], entries []app.KV) ([]app.KV, error) {
	records, err := r.BatchGet(ctx, t.targets(entries...))
	if err != nil {
		return nil, err
	}
	var stray []app.KV
	for _, entry := range entries {
		if _, wanted, err := t.target(ix, entry, records); err != nil {
			return nil, err
		} else if !wanted.has(entry.Key) {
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
