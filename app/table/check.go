package table

import (
	"bytes"
	"context"

	"github.com/tikvx/tikvx/app"
)

// batchSize is the number of entries or records that one call of compare examines. It is no part of the stored format.
const batchSize = 128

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
		if _, err := t.readReady(ctx, r, ix); err != nil {
			return err
		}
		for after := ix.prefix; after != nil; {
			b, err := t.compare(ctx, r, ix, after)
			if err != nil {
				return err
			}
			if wrong := append(b.stray, b.missing...); len(wrong) > 0 {
				return ix.corrupt(wrong[0].Key)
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
	if inEntries {
		b.stray, err = t.findStray(ctx, r, ix, found)
	} else {
		b.missing, err = t.findMissing(ctx, r, ix, found)
	}
	if len(found) == batchSize || len(b.missing) > 0 {
		b.last = found[len(found)-1].Key
	}
	b.examined = len(found)
	return b, err
}

func (t *Table[R]) findStray(ctx context.Context, r app.Reader, ix Index[R], entries []app.KV) ([]app.KV, error) {
	records, err := r.BatchGet(ctx, t.targets(entries...))
	if err != nil {
		return nil, err
	}
	var stray []app.KV
	for _, entry := range entries {
		if _, matches, err := t.match(ix, entry, records); err != nil {
			return nil, err
		} else if !matches {
			stray = append(stray, entry)
		}
	}
	return stray, nil
}

func (t *Table[R]) findMissing(ctx context.Context, r app.Reader, ix Index[R], records []app.KV) ([]app.KV, error) {
	var wanted, missing []app.KV
	for _, kv := range records {
		record, err := t.load(kv.Key, kv.Value)
		if err != nil {
			return nil, err
		}
		if entry, err := t.entry(ix, kv.Key, record); err != nil {
			return nil, err
		} else if entry != nil {
			wanted = append(wanted, app.KV{Key: entry, Value: kv.Key})
		}
	}
	stored, err := r.BatchGet(ctx, keysIn(wanted))
	if err != nil {
		return nil, err
	}
	for _, entry := range wanted {
		if !bytes.Equal(valueOf(stored, entry.Key), entry.Value) {
			missing = append(missing, entry)
		}
	}
	return missing, nil
}
