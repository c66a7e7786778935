package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

const cities, pageSize = 100, 20

type person struct {
	ID, Email, Name, City string
	Visits                int
}

// people is a table of [measure.Keys] records. Each of its operations exists twice: with package table, and with the
// same keys by hand.
type people struct {
	db     *tikvx.Client
	table  *table.Table[person]
	ids    tuple.Of1[string]
	byCity tuple.Of2[string, string]
	// turn makes updates take the records in turn, so that they do not conflict.
	turn atomic.Int64
}

func newPeople(db *tikvx.Client) *people {
	space := tuple.New("people")
	p := &people{db: db, ids: tuple.Of1[string](space.Sub("id")), byCity: tuple.Of2[string, string](space.Sub("city"))}
	p.table = table.Define[person](space,
		table.ID(p.ids, "ID"),
		table.UniqueOn(tuple.Of1[string](space.Sub("email")), "Email"),
		table.On(p.byCity, "City", "Name"),
	).WithCachedCatalog()
	return p
}

func idOf(i int) string   { return fmt.Sprintf("p%05d", i) }
func cityOf(i int) string { return fmt.Sprintf("c%03d", i%cities) }

// load writes the records, unless they exist.
func (p *people) load(ctx context.Context) error {
	if _, err := p.db.Get(ctx, p.ids.Key(idOf(measure.Keys-1))); !errors.Is(err, tikvx.ErrNotFound) {
		return err
	}
	for first := 0; first < measure.Keys; first += 500 {
		err := p.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			for i := first; i < first+500; i++ {
				record := person{ID: idOf(i), Email: idOf(i) + "@example.com", Name: idOf(i), City: cityOf(i)}
				if err := p.table.Put(ctx, tx, record); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *people) operations() map[string]measure.Operation {
	return map[string]measure.Operation{
		"table-update": p.updates(p.visit),
		"keys-update":  p.updates(visitByHand),
		"table-page":   p.pages(p.page),
		"keys-page":    p.pages(p.pageByHand),
	}
}

// updates returns an operation that changes one record per transaction.
func (p *people) updates(change func(context.Context, *tikvx.Txn, []byte) error) measure.Operation {
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		key := p.ids.Key(idOf(int(p.turn.Add(1) % measure.Keys)))
		return p.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error { return change(ctx, tx, key) })
	}
}

func (p *people) visit(ctx context.Context, tx *tikvx.Txn, key []byte) error {
	return p.table.Update(ctx, tx, key, func(record *person) error {
		record.Visits++
		return nil
	})
}

func visitByHand(ctx context.Context, tx *tikvx.Txn, key []byte) error {
	value, err := tx.Get(ctx, key)
	if err != nil {
		return err
	}
	var record person
	if err := json.Unmarshal(value, &record); err != nil {
		return err
	}
	record.Visits++
	if value, err = json.Marshal(record); err != nil {
		return err
	}
	return tx.Put(key, value)
}

type pageFunc = func(context.Context, *tikvx.Snapshot, tikvx.KeyRange) ([]person, error)

// pages returns an operation that reads the first page of a random city's records.
func (p *people) pages(read pageFunc) measure.Operation {
	return func(ctx context.Context, random *rand.Rand, _ int) error {
		return p.db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
			records, err := read(ctx, s, p.byCity.With(cityOf(random.IntN(cities))).Range())
			if err == nil && len(records) != pageSize {
				return fmt.Errorf("a page of %d records", len(records))
			}
			return err
		})
	}
}

func (p *people) page(ctx context.Context, s *tikvx.Snapshot, city tikvx.KeyRange) ([]person, error) {
	records, _, err := p.table.Page(ctx, s, table.Query{Range: city, Limit: pageSize})
	return records, err
}

func (p *people) pageByHand(ctx context.Context, s *tikvx.Snapshot, city tikvx.KeyRange) ([]person, error) {
	var keys [][]byte
	for entry, err := range s.Scan(ctx, tikvx.Within(city), tikvx.Limit(pageSize)) {
		if err != nil {
			return nil, err
		}
		id := entry.Key[len(entry.Key)-len("p00000\x00") : len(entry.Key)-1] // the last part of the entry's key
		keys = append(keys, p.ids.Key(string(id)))
	}
	pairs, err := s.BatchGet(ctx, keys)
	if err != nil {
		return nil, err
	}
	records := make([]person, len(pairs))
	for i, pair := range pairs {
		if err := json.Unmarshal(pair.Value, &records[i]); err != nil {
			return nil, err
		}
	}
	return records, nil
}
