package table_test

import (
	"encoding/json"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// These types have only an encoder.
type (
	money  struct{ cents int64 }
	amount struct {
		Currency string
		cents    int64
	}
	// badge adds a derived member, and stores neither Owner nor Extra.
	badge struct {
		Name  string
		Owner *badge
		Extra any
		cache int
	}
)

func (m money) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, `{"cents":%d}`, m.cents), nil }

func (a amount) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"Currency":%q,"cents":%d}`, a.Currency, a.cents), nil
}

func (b badge) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"Name":%q,"length":%d}`, b.Name, len(b.Name)), nil
}

// These types have only a decoder.
type (
	defaulted struct {
		Retries int `json:",omitempty"`
		Due     Day
	}
	lowered string
)

func (d *defaulted) UnmarshalJSON(text []byte) error {
	type plain defaulted
	*d = defaulted{Retries: 3}
	return json.Unmarshal(text, (*plain)(d))
}

func (l *lowered) UnmarshalText(text []byte) error {
	*l = lowered(strings.ToLower(string(text)))
	return nil
}

// nullTime has both methods of its own. extended has its own encoder, and borrows its decoder.
type (
	nullTime struct {
		time.Time
		Valid bool
	}
	Base     struct{ A int }
	extended struct {
		Base
		B int
	}
)

func (n nullTime) MarshalJSON() ([]byte, error) {
	if !n.Valid {
		return []byte("null"), nil
	}
	return n.Time.MarshalJSON()
}

func (n *nullTime) UnmarshalJSON(text []byte) error {
	n.Valid = string(text) != "null"
	return n.Time.UnmarshalJSON(text)
}

func (b *Base) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, (*struct{ A int })(b)) }

func (e extended) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"A":%d,"B":%d}`, e.A, e.B), nil
}

func saveField[T any](value T) txnFunc {
	return save(define[typed[T]](), typed[T]{ID: "1", Field: value})
}

// requireVerdicts checks that each accepted write succeeds, and each lossy one fails, in a table of its own.
func requireVerdicts(t *testing.T, accepted, lossy []txnFunc) {
	run(t, func(w world) {
		for i, write := range accepted {
			require.NoError(w, w.try(write), "accepted write %d", i)
			w.NoErr(errorOf(w.db.DeleteRange(w.ctx, users.Range())))
		}
		for i, write := range lossy {
			require.ErrorContains(w, w.try(write), "would not be read back", "lossy write %d", i)
		}
	})
}

func TestOnlyAnEncoderWithADecoderIsTrusted(t *testing.T) {
	cycle := &badge{Name: "a"}
	cycle.Owner = cycle
	requireVerdicts(t, []txnFunc{
		saveField(money{}), saveField(amount{Currency: "EUR"}), saveField(badge{Name: "a", cache: 1}),
		saveField(defaulted{Retries: 1}), saveField(map[lowered]lowered{"a": "b"}),
		saveField[any]([]any{money{499}, secret("p"), cycle}),
	}, []txnFunc{
		saveField(money{499}), saveField(struct{ money }{money{499}}), saveField(amount{"EUR", 499}), saveField(secret("p")),
		saveField(cycle), saveField(badge{Extra: 1}), saveField(defaulted{Retries: 1, Due: Day(noon)}),
		saveField(defaulted{}), saveField(lowered("A")), saveField(map[lowered]int{"A": 1}),
	})
}

func TestOwnMethodsAreNotTakenForPromotedOnes(t *testing.T) {
	requireVerdicts(t, []txnFunc{
		saveField(nullTime{noon, true}), saveField(nullTime{noon, false}), saveField(&nullTime{noon, false}),
		saveField(extended{Base{1}, 0}),
		inOrder(saveField(nullTime{noon, true}),
			change(define[typed[nullTime]](), "1", func(r *typed[nullTime]) { r.Field.Valid = false })),
	}, []txnFunc{saveField(extended{Base{1}, 2}), saveField(stamped{noon, big.NewInt(1)})})
}

func TestIntegerWithinAnyMustBeExact(t *testing.T) {
	const nanos = 1935835200123457000 // the shortest text of a float that ends in 024
	type quoted struct {
		N int64 `json:",string"`
	}
	requireVerdicts(t, []txnFunc{
		saveField[any](int64(1 << 60)), saveField[any]([]float64{nanos}), saveField[any](quoted{nanos}),
		saveField[any](map[int64]bool{nanos: true}), saveField(int64(nanos)),
	}, []txnFunc{
		saveField[any](int64(nanos)), saveField[any]([]uint64{nanos}), saveField[any](big.NewInt(nanos)),
		saveField[any](struct{ V any }{time.Duration(nanos)}),
	})
}

// sortable is a time whose text has a fixed width and zone.
type sortable struct{ time.Time }

func (s sortable) MarshalJSON() ([]byte, error) {
	return json.Marshal(s.UTC().Format("2006-01-02T15:04:05.000000000Z"))
}

func TestTextOfATimeInAKeyMustSortByTime(t *testing.T) {
	index := table.On(tuple.Of1[string](users.Sub("at")), "Field")
	require.PanicsWithValue(t, `table.Define: the field Field of the space ("users", "at") is a time whose text does not `+
		"sort by time; make it a time.Time, or use an index with a function",
		func() { define[typed[struct{ time.Time }]](index) })
	require.NotPanics(t, func() {
		define[typed[sortable]](index)
		define[typed[dated]](index)
		define[typed[lowered]](index)
	})
}
