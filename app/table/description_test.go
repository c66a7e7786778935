package table_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"strconv"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type token struct {
	ID   string
	Uses int
}

type revocableToken struct {
	ID      string
	Uses    int
	Revoked bool
}

// change rewrites a user's record.
func change[R any](t *table.Table[R], id string, f func(*R)) txnFunc {
	return func(ctx context.Context, tx *app.Txn) error {
		return t.Update(ctx, tx, userIDs.Key(id), func(r *R) error { f(r); return nil })
	}
}

// touch rewrites a user's record as the release knows it.
func touch[R any](t *table.Table[R], id string) txnFunc { return change(t, id, func(*R) {}) }

func read[R any](w world, t *table.Table[R], id string) R {
	record, err := t.Get(w.ctx, w.snapshot(), userIDs.Key(id))
	w.NoErr(err)
	return record
}

func build[R any](w world, t *table.Table[R]) error {
	return t.Build(w.ctx, w.db, table.BuildOptions{})
}

func TestDeployingANewField(t *testing.T) {
	old, next := define[token](), define[revocableToken]()
	run(t, func(w world) {
		// While the field is not set, both releases write, and a rollback needs no step.
		w.do(save(old, token{ID: "1"}), touch(next, "1"), touch(old, "1"), save(next, revocableToken{ID: "2"}))
		w.NoErr(build(w, next))
		w.do(touch(old, "2"), change(next, "1", func(r *revocableToken) { r.Revoked = true }))

		for _, write := range []txnFunc{touch(old, "1"), save(old, token{ID: "2"}, token{ID: "1"})} {
			require.ErrorContains(w, w.refuses(table.ErrOutdated, write), `the member "Revoked"`)
		}
		require.ErrorIs(w, build(w, old), table.ErrOutdated)

		// A process of the new release lists the member again, so the rollback ends with a second call.
		w.NoErr(old.DropUndeclared(w.ctx, w.db))
		w.do(touch(next, "2"))
		w.refuses(table.ErrOutdated, touch(old, "1"))
		w.NoErr(old.DropUndeclared(w.ctx, w.db))
		w.do(touch(old, "1"))
		w.NoErr(build(w, old))
		require.False(w, read(w, next, "1").Revoked)
	})
}

func TestDeployingAnErasableField(t *testing.T) {
	old, next, strict := define[token](), define[revocableToken](table.Erasable("Revoked")), define[revocableToken]()
	run(t, func(w world) {
		w.do(save(next, revocableToken{ID: "1", Revoked: true}), touch(old, "1"))
		w.NoErr(build(w, old))
		w.do(save(next, revocableToken{ID: "1", Revoked: true}), touch(strict, "1"), touch(next, "1"))
		w.refuses(table.ErrOutdated, touch(old, "1"))
	})
}

func TestDeployingARemovedField(t *testing.T) {
	old, undeclared, next := define[revocableToken](), define[token](), define[token](table.Erasable("revoked"))
	run(t, func(w world) {
		for _, id := range []string{"1", "2", "3"} {
			w.do(save(old, revocableToken{ID: id, Revoked: true}))
		}
		require.ErrorContains(w, build(w, undeclared), `the member "Revoked", which the program lacks`)
		w.do(touch(next, "1"), touch(old, "1"))
		w.NoErr(build(w, next))

		w.do(touch(old, "2")) // a rollback
		require.True(w, read(w, old, "2").Revoked)
		w.refuses(table.ErrOutdated, touch(undeclared, "2"))

		w.NoErr(build(w, next))
		w.do(touch(undeclared, "3"))
		w.NoErr(build(w, undeclared))
	})
}

func TestDeployingARenamedField(t *testing.T) {
	type renamed struct {
		ID    string `json:"id"`
		Count int    `json:"Uses"`
	}
	byUses := tuple.Of1[int](users.Sub("uses"))
	old, next := define[token](table.On(byUses, "Uses")), define[renamed](table.On(byUses, "Count"))
	run(t, func(w world) {
		w.do(save(old, token{ID: "1"}))
		for range 2 {
			w.do(change(next, "1", func(r *renamed) { r.Count++ }), change(old, "1", func(r *token) { r.Uses++ }))
			w.NoErr(build(w, next))
		}
		w.NoErr(build(w, old))
		require.Equal(w, token{ID: "1", Uses: 4}, read(w, old, "1"))
		w.NoErr(next.Check(w.ctx, w.snapshot()))
	})
}

func TestDeployingAWiderField(t *testing.T) {
	type narrow struct {
		ID   string
		Uses uint8
	}
	byUses := tuple.Of1[int](users.Sub("uses"))
	old, next := define[narrow](table.On(byUses, "Uses")), define[token](table.On(byUses, "Uses"))
	run(t, func(w world) {
		listed := func() string { return string(w.description().Members[1].Type) }
		w.do(save(old, narrow{ID: "1", Uses: 255}), touch(next, "1"), touch(old, "1"))
		require.Equal(w, "uint8", listed())
		w.NoErr(build(w, next))
		w.do(touch(old, "1"))
		require.Equal(w, "int64", listed())
		w.NoErr(old.DropUndeclared(w.ctx, w.db))
		require.Equal(w, "uint8", listed())

		w.do(save(next, token{ID: "1", Uses: 300}))
		require.ErrorContains(w, w.refuses(table.ErrCorrupt, touch(old, "1")), "the field Uses")
	})
}

func TestDeployingARetypedField(t *testing.T) {
	type both struct {
		ID    string
		Uses  int
		Usage string
	}
	type retyped struct{ ID, Usage string }
	first, second, third := define[token](), define[both](), define[retyped](table.Erasable("Uses"))
	writeBoth := func(id string) txnFunc { return change(second, id, func(r *both) { r.Usage = strconv.Itoa(r.Uses) }) }
	run(t, func(w world) {
		w.do(save(first, token{"1", 1}, token{"2", 2}), touch(second, "1"), touch(first, "1"), writeBoth("1"))

		// After a rollback, the old field is still complete.
		w.NoErr(first.DropUndeclared(w.ctx, w.db))
		w.do(change(first, "1", func(r *token) { r.Uses = 7 }))

		w.do(writeBoth("1"), writeBoth("2")) // the migration
		w.NoErr(build(w, second))
		w.do(touch(third, "1"), touch(second, "1"), touch(third, "2"))
		w.NoErr(build(w, third))
		require.Equal(w, retyped{"1", "7"}, read(w, third, "1"))

		w.do(touch(second, "2")) // a rollback to the release that reads only the new field
		require.Equal(w, both{ID: "2", Usage: "2"}, read(w, second, "2"))
	})
}

func TestOnlyMembersThatAreNotZeroAreProtected(t *testing.T) {
	type item struct{ Name string }
	type order struct {
		ID     string
		Items  []item
		ByName map[string]*item
		Parts  []order
	}
	type laterItem struct {
		Name  string
		Price float32
	}
	type laterOrder struct {
		ID      string
		Items   []laterItem
		ByName  map[string]*laterItem
		Parts   []laterOrder
		Limit   *int
		Paid    time.Time
		Device  uuid.UUID
		Address netip.Addr
		Gift    laterItem
		Size    [2]int
		Notes   map[string]string
		Hash    []byte
		Extra   any
	}
	old, next := define[order](), define[laterOrder]()
	run(t, func(w world) {
		for members, lost := range map[string]string{
			`"Items":[{"Name":"a"}],"ByName":{"a":{},"b":null},"Parts":[{"Parts":[{}]}],"Notes":{},"Hash":""`: "",

			`"Items":[{},{"Price":1}]`: "Items.Price", `"ByName":{"a":{"Price":1}}`: "ByName.Price",
			`"Parts":[{"Parts":[{"Limit":1}]}]`: "Limit", `"Limit":0`: "Limit", `"Paid":"2020-01-01T00:00:00Z"`: "Paid",
			`"Device":"` + uuid.Max().String() + `"`: "Device", `"Address":"::1"`: "Address", `"Gift":{"Price":1}`: "Gift",
			`"Size":[0,1]`: "Size", `"Notes":{"":""}`: "Notes", `"Hash":"AA=="`: "Hash", `"Extra":false`: "Extra",
		} {
			var record laterOrder
			w.NoErr(json.Unmarshal([]byte(`{"ID":"1",`+members+`}`), &record))
			w.do(save(next, record))
			if lost == "" {
				w.do(touch(old, "1"))
				continue
			}
			require.ErrorContains(w, w.refuses(table.ErrOutdated, touch(old, "1")), fmt.Sprintf("member %q", lost))
			w.do(touch(define[order](table.Erasable(lost)), "1"))
		}

		// These pass: a deletion, and a member that was removed before the table was described.
		w.do(save(next, laterOrder{ID: "1", Limit: new(1)}), func(ctx context.Context, tx *app.Txn) error {
			return old.Delete(ctx, tx, userIDs.Key("1"))
		})
		w.do(bypass(userIDs.Key("1"), `{"ID":"1","Password":"x"}`), touch(old, "1"))
	})
}

// The transaction's snapshot precedes the listing of the member, but its lock returns the newer record.
func TestALockedRecordKeepsANewerMember(t *testing.T) {
	old, next := define[token](), define[revocableToken]()
	run(t, func(w world) {
		w.do(save(old, token{ID: "1"}))
		tx := w.begin(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.Exists(ctx, []byte("x")))
		}, app.Pessimistic())
		w.do(save(next, revocableToken{ID: "1", Revoked: true}))
		w.NoErr(errorOf(tx.GetForUpdate(w.ctx, userIDs.Key("1"))))
		require.ErrorIs(w, touch(old, "1")(w.ctx, tx), table.ErrOutdated)
		w.NoErr(tx.Rollback(w.ctx))

		w.NoErr(old.DropUndeclared(w.ctx, w.db))
		w.do(touch(old, "1"))
		both := inOrder(save(next, revocableToken{ID: "1", Revoked: true}), touch(old, "1"))
		require.ErrorIs(w, w.try(both), table.ErrOutdated)
	})
}

// Releases that write side by side leave the description alone, and read it in the request for the catalog.
func TestADescriptionCostsNoWriteAndNoRoundTrip(t *testing.T) {
	const trip = 100 * time.Millisecond
	old, next := define[token](), define[revocableToken]()
	run(t, func(w world) {
		w = w.with("fast")
		w.do(save(old, token{ID: "1"}), save(next, revocableToken{ID: "1"}))
		time.Sleep(time.Second)
		w.onRequests(func(x *sim.Exchange) { x.Delay(trip) })
		for _, write := range []txnFunc{touch(old, "1"), touch(next, "1")} {
			began := time.Now()
			tx := w.begin(write)
			require.Equal(w, 1, int(time.Since(began)/trip))
			require.Equal(w, 1, tx.Len())
			w.NoErr(tx.Rollback(w.ctx))
		}
	})
}
