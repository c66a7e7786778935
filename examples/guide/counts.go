package guide

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// CountIn counts a city's people by scanning the keys of an index. This costs writers nothing, but reads every entry,
// so it suits small or rare counts. For large counts that are read often, see [PutPerson].
//
// If the table's records expire, count the records that its Scan returns instead. An expiry leaves index entries behind
// until the next sweep, and never updates a counter.
func CountIn(ctx context.Context, r tikvx.Reader, city string) (n int, _ error) {
	entries := byCity.With(city).Range()
	if _, _, err := people.Page(ctx, r, table.Query{Range: entries, Limit: 1}); err != nil {
		return 0, err // for example, the index is not ready
	}
	for _, err := range r.Scan(ctx, tikvx.Within(entries), tikvx.KeysOnly()) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// populations has a counter for each city. The counters are right only if PutPerson and DeletePerson have made all
// writes of the table, from its first record on.
var populations = tuple.Of1[string](space.Sub("population"))

// population reads a city's counter.
func population(ctx context.Context, r tikvx.Reader, city string) (int, error) {
	return parseCounter(r.Get(ctx, populations.Key(city)))
}

// PutPerson adds or replaces a person, and updates the counters in the record's transaction. It derives their changes
// from the stored record, so it is safe to repeat after an unknown outcome.
//
// A counter suits large counts that are read often. Every write must use PutPerson or [DeletePerson], from the table's
// first record on. The counter is a hot key: its writers commit one at a time.
func PutPerson(ctx context.Context, db *tikvx.Client, p person) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		changes := map[string]int{p.City: 1}
		switch old, err := people.Get(ctx, tx, ids.Key(p.ID)); {
		case err == nil:
			changes[old.City]--
		case !errors.Is(err, tikvx.ErrNotFound):
			return err
		}
		if err := addToPopulations(ctx, tx, changes); err != nil {
			return err
		}
		return people.Put(ctx, tx, p)
	}, tikvx.Pessimistic())
}

// DeletePerson deletes a person, who need not exist, and updates the counter. It is safe to repeat.
func DeletePerson(ctx context.Context, db *tikvx.Client, id string) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		old, err := people.Get(ctx, tx, ids.Key(id))
		if errors.Is(err, tikvx.ErrNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		if err := addToPopulations(ctx, tx, map[string]int{old.City: -1}); err != nil {
			return err
		}
		return people.Delete(ctx, tx, ids.Key(id))
	}, tikvx.Pessimistic())
}

// addToPopulations changes counters. They are hot keys, so call it before the transaction locks anything else. It locks
// them one at a time and in ascending order, so that opposite moves cannot deadlock.
func addToPopulations(ctx context.Context, tx *tikvx.Txn, changes map[string]int) error {
	for _, city := range slices.Sorted(maps.Keys(changes)) {
		if changes[city] == 0 {
			continue
		}
		n, err := parseCounter(tx.GetForUpdate(ctx, populations.Key(city)))
		if err != nil {
			return err
		}
		if err := tx.Put(populations.Key(city), []byte(strconv.Itoa(n+changes[city]))); err != nil {
			return err
		}
	}
	return nil
}

// parseCounter converts the result of a read. A missing counter is 0.
func parseCounter(value []byte, err error) (int, error) {
	if errors.Is(err, tikvx.ErrNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(value))
}
