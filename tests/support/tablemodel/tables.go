package tablemodel

import (
	"context"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// Record is a record of the tables.
type Record struct {
	ID, Email, City string
	N               int
}

type (
	// Table is one release of a table.
	Table = *table.Table[Record]
	// TxnFunc is a part of a transaction.
	TxnFunc = func(context.Context, *app.Txn) error
)

// These are the spaces of the records and the indexes of the tables from [Declare].
var (
	IDs     = tuple.Of1[string](tuple.New("rec"))
	Emails  = tuple.Of1[string](tuple.New("email"))
	Cities  = tuple.Of1[string](tuple.New("city"))
	Tags    = tuple.Of1[string](tuple.New("tag"))
	Aliases = tuple.Of1[string](tuple.New("alias"))
)

// These are the spaces of a table for [table.Define], which [Exact] also checks.
var (
	Users      = tuple.New("users")
	UserIDs    = tuple.Of1[string](Users.Sub("id"))
	UserEmails = tuple.Of1[string](Users.Sub("email"))
	UserCities = tuple.Of1[string](Users.Sub("city"))
)

// ByCity and ByEmail have at most one entry for a record. ByTag and ByAlias have an entry for each word of its City and
// its Email.
var (
	ByCity  = table.Sorted(tuple.Space(Cities), func(r Record) []byte { return Cities.Key(r.City) })
	ByEmail = table.Unique(tuple.Space(Emails), func(r Record) []byte {
		if r.Email == "" {
			return nil
		}
		return Emails.Key(r.Email)
	})
	ByTag   = table.SortedEach(tuple.Space(Tags), func(r Record) [][]byte { return wordKeys(Tags, r.City) })
	ByAlias = table.UniqueEach(tuple.Space(Aliases), func(r Record) [][]byte { return wordKeys(Aliases, r.Email) })
)

// These are three releases of one table.
var (
	Bare   = Declare()
	Full   = Declare(ByCity, ByEmail)
	Tagged = Declare(ByTag, ByAlias)
)

// Kind is a table with a sorted index of City and a unique index of Email, and the words that these indexes list.
type Kind struct {
	Table                    Table
	Records, Sorted, Unique  tuple.Of1[string]
	SortedWords, UniqueWords func(Record) []string
}

// Kinds has a table with one key for a record in each index, and one with several.
var Kinds = []Kind{{Full, IDs, Cities, Emails, cityOf, emailOf}, {Tagged, IDs, Tags, Aliases, tagsOf, aliasesOf}}

// Declare returns the release that has the given indexes.
func Declare(indexes ...table.Index[Record]) Table {
	return table.New(tuple.Space(IDs), func(r Record) []byte { return IDs.Key(r.ID) }, indexes...)
}

func wordKeys(of tuple.Of1[string], text string) (keys [][]byte) {
	for word := range strings.FieldsSeq(text) {
		keys = append(keys, of.Key(word))
	}
	return keys
}

// Put stores records.
func Put(t Table, records ...Record) TxnFunc {
	return func(ctx context.Context, tx *app.Txn) error { return t.Put(ctx, tx, records...) }
}

// Bypass writes a key without package table. An empty value deletes it.
func Bypass(key []byte, value string) TxnFunc {
	return func(_ context.Context, tx *app.Txn) error {
		if value == "" {
			return tx.Delete(key)
		}
		return tx.Put(key, []byte(value))
	}
}

// InOrder returns a function that calls each function, until one fails.
func InOrder(fs ...TxnFunc) TxnFunc {
	return func(ctx context.Context, tx *app.Txn) (err error) {
		for i := 0; i < len(fs) && err == nil; i++ {
			err = fs[i](ctx, tx)
		}
		return err
	}
}

// Advance calls [app.Txn.Advance].
func Advance(ctx context.Context, tx *app.Txn) error {
	_, err := tx.Advance(ctx)
	return err
}
