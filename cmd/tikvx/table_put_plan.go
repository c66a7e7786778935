package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/tableformat"
)

// A transaction of "table put" ends after this many records, or bytes, unless further records exchange keys with them.
const putBatchRecords, putBatchBytes = 256, 1 << 20

func isFullBatch(records, size int) bool { return records >= putBatchRecords || size >= putBatchBytes }

// putPlanner checks the records of a put against each other and against the table. It makes the writes in transactions
// that it rolls back, so the rules are those of package table. Only the commit would find a unique key taken, so the
// planner looks these keys up.
type putPlanner struct {
	*openTable
	// unique has the unique indexes, and decoder their fields.
	unique  []tableKey
	decoder *tableformat.Decoder
	// byID has all records of the input by their keys, and holders those checked so far by their unique keys.
	byID    map[string]*inputRecord
	holders map[string]keyHolder
}

// keyHolder is a record of the input that has a key in a unique index.
type keyHolder struct {
	*inputRecord
	// takes is set unless the stored record has the key too. Until an index is ready, several stored records can have it.
	takes bool
}

// planPut returns the transactions that store records, or the reason why one would fail. It writes nothing.
func (o *openTable) planPut(ctx context.Context, t *target, records []*inputRecord) ([][]*inputRecord, error) {
	p := o.newPutPlanner()
	for _, r := range records {
		if earlier := p.byID[string(r.key)]; earlier != nil {
			return nil, lineError(r.line, "the record has the same ID as that of line %d", earlier.line)
		}
		p.byID[string(r.key)] = r
	}
	progress := t.startRecordProgress(len(records), "checking records")
	defer progress.end()
	done := 0
	for _, batch := range cutBatches(records) {
		if err := p.check(ctx, batch); err != nil {
			return nil, err
		}
		done += len(batch)
		progress.set(done)
	}
	batches := cutBatches(donorsFirst(records))
	for _, batch := range batches {
		if err := p.checkSize(ctx, batch); err != nil {
			return nil, err
		}
	}
	return batches, nil
}

// checkSize fails if a cycle of donors has made a batch too large for a transaction.
func (p *putPlanner) checkSize(ctx context.Context, batch []*inputRecord) error {
	last, size := len(batch)-1, 0
	for _, r := range batch[:last] {
		size += len(r.doc)
	}
	if !isFullBatch(last, size) { // no cycle has extended it
		return nil
	}
	err := p.rehearse(ctx, batch, func(*tikvx.Txn) error { return nil })
	if errors.Is(err, tikvx.ErrTooLarge) {
		return lineError(batch[last].line, "the record exchanges unique keys with too many others for one transaction; "+
			"first give some of them unused keys: %v", err)
	}
	return err
}

func (o *openTable) newPutPlanner() *putPlanner {
	p := &putPlanner{openTable: o, byID: map[string]*inputRecord{}, holders: map[string]keyHolder{}}
	var definitions []tableformat.Definition
	for _, name := range o.Indexes() {
		if d := o.stored.Keys[name]; d.Kind == tableformat.Unique {
			p.unique = append(p.unique, tableKey{name, o.spaces[name], d})
			definitions = append(definitions, d)
		}
	}
	p.decoder = tableformat.NewDecoder(definitions...)
	return p
}

// rehearse writes records in a transaction, calls inspect, and rolls the transaction back.
func (p *putPlanner) rehearse(ctx context.Context, records []*inputRecord, inspect func(*tikvx.Txn) error) error {
	tx, err := p.db.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(ctx) }() // an optimistic transaction has nothing on the stores
	if err := p.docs.Put(ctx, tx, documentsOf(records)...); err != nil {
		return err
	}
	return inspect(tx)
}

// check checks a batch. If the table rejects it, check finds the record by halving the batch.
func (p *putPlanner) check(ctx context.Context, batch []*inputRecord) error {
	isAccepted := false
	err := p.rehearse(ctx, batch, func(tx *tikvx.Txn) error {
		isAccepted = true
		return p.checkUniqueKeys(ctx, tx, batch)
	})
	isBadInput := errors.Is(err, tikvx.ErrKeyExists) || statusOf(err) == statusUsage
	switch {
	case isAccepted, !isBadInput && !errors.Is(err, table.ErrCorrupt):
		return err
	case len(batch) == 1 && isBadInput:
		return lineError(batch[0].line, "%v", explainTable(err))
	case len(batch) == 1:
		return rewordedError{fmt.Sprintf("line %d: %v", batch[0].line, explainTable(err)), err}
	}
	if err := p.check(ctx, batch[:len(batch)/2]); err != nil {
		return err
	}
	return p.check(ctx, batch[len(batch)/2:])
}

// checkUniqueKeys fails if a record that tx has written shares a unique key with an earlier one of the input, or with
// a stored one that the input does not replace. It notes the records' donors.
func (p *putPlanner) checkUniqueKeys(ctx context.Context, tx *tikvx.Txn, batch []*inputRecord) error {
	var taken [][]byte
	for _, r := range batch {
		if deletes(tx, r.key) { // it has expired
			continue
		}
		for _, key := range p.uniqueKeys(r) {
			w, err := tx.Written(key)
			takes := err == nil && !w.Deleted
			if other, found := p.holders[string(key)]; found && other.inputRecord != r && (takes || other.takes) {
				return lineError(r.line, "the record has the same unique key as that of line %d: %s", other.line,
					tuple.Format(key))
			}
			p.holders[string(key)] = keyHolder{r, takes}
			if takes {
				taken = append(taken, key)
			}
		}
	}
	if len(taken) == 0 {
		return nil
	}
	entries, err := p.db.SnapshotAt(tx.StartTS()).BatchGet(ctx, taken)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		r := p.holders[string(entry.Key)].inputRecord
		switch donor := p.byID[string(entry.Value)]; {
		case donor != nil:
			r.donors = append(r.donors, donor)
		case !deletes(tx, entry.Value): // a write deletes an expired record whose key it needs
			return lineError(r.line, "the unique key %s belongs to the stored record %s, which the input does not replace",
				tuple.Format(entry.Key), tuple.Format(entry.Value))
		}
	}
	return nil
}

// uniqueKeys returns the keys of a record in all unique indexes.
func (p *putPlanner) uniqueKeys(r *inputRecord) (keys [][]byte) {
	for _, k := range p.unique {
		keys = append(keys, k.keysOf(p.decoder, r.doc)...)
	}
	return keys
}

// donorsFirst orders records so that each follows its donors, unless they form a cycle. It is a depth-first search
// without recursion, since a chain of donors can include all records.
func donorsFirst(records []*inputRecord) (ordered []*inputRecord) {
	// followed counts for each visited record the donors that the search has followed.
	followed := map[*inputRecord]int{}
	var path []*inputRecord
	visit := func(r *inputRecord) {
		if _, isVisited := followed[r]; !isVisited {
			followed[r] = 0
			path = append(path, r)
		}
	}
	for _, first := range records {
		for visit(first); len(path) > 0; {
			r := path[len(path)-1]
			if n := followed[r]; n < len(r.donors) {
				followed[r]++
				visit(r.donors[n])
			} else {
				ordered = append(ordered, r)
				path = path[:len(path)-1]
			}
		}
	}
	return ordered
}

// cutBatches divides records into transactions. No record gets an earlier one than its donors.
func cutBatches(records []*inputRecord) (batches [][]*inputRecord) {
	positions := make(map[*inputRecord]int, len(records))
	for i, r := range records {
		positions[r] = i
	}
	start, size, lastDonor := 0, 0, 0
	for i, r := range records {
		size += len(r.doc)
		for _, donor := range r.donors {
			lastDonor = max(lastDonor, positions[donor])
		}
		if isFullBatch(i+1-start, size) && lastDonor <= i || i == len(records)-1 {
			batches = append(batches, records[start:i+1])
			start, size = i+1, 0
		}
	}
	return batches
}
