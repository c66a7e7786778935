package table_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
)

func TestCheckCostsAScan(t *testing.T) {
	cfg, all := spread(4000)
	runOn(t, cfg, func(w world) {
		w.do(put(withCity, all...))
		time.Sleep(time.Minute)
		requests := 0
		w.onRequests(func(*sim.Exchange) { requests++ })
		w.data()
		scan := requests
		w.NoErr(w.check(withCity))
		require.LessOrEqual(w, requests-scan, scan+5)
	})
}

// A deleted record leaves a stray entry in each index.
func TestCheckNamesTheWrongEntryOfTheFirstIndex(t *testing.T) {
	run(t, func(w world) {
		for i := range 10 {
			id, emailFirst := fmt.Sprint(i), declare(byEmail, byCity)
			tx := w.begin(inOrder(put(emailFirst, rec{ID: id, Email: id, City: "a"}), bypass(ids.Key(id), "")))
			require.Equal(w, emails.Key(id), w.keyOf(emailFirst.Check(w.ctx, tx)))
			w.NoErr(tx.Rollback(w.ctx))
		}
	})
}

// damage returns one random write that bypasses the package. Some of them are harmless.
func damage(random *rand.Rand, data map[string][]byte) txnFunc {
	keys := slices.Sorted(maps.Keys(data))
	keys = slices.DeleteFunc(keys, func(key string) bool { return key == string(catalogKey) })
	a, b := keys[random.IntN(len(keys))], keys[random.IntN(len(keys))]
	id := fmt.Sprint(random.IntN(12))
	store := func(r rec) txnFunc {
		value, _ := json.Marshal(r)
		return bypass(ids.Key(id), string(value))
	}
	all := []txnFunc{
		bypass([]byte(a), ""),
		bypass([]byte(a), "not JSON"),
		bypass([]byte(a), string(data[b])),
		bypass([]byte(a+"\x01"), string(data[a])),
		inOrder(bypass([]byte(a), string(data[b])), bypass([]byte(b), string(data[a]))),
		inOrder(bypass([]byte(a), ""), bypass([]byte(a+string(data[a][:1])), string(data[a][1:]))),
		bypass(emails.Key("stray"), string(ids.Key(id))),
		store(rec{ID: id, Email: id, City: "a b", N: 1}),
		store(rec{ID: id, Email: id, City: "a c"}),
		store(rec{ID: id, Email: "0", City: "a b"}),
		store(rec{ID: id, Email: strings.Repeat("x", 8000), City: "a b"}),
		bypass(catalogKey, `{"indexes":{"(\"city\")":{"state":"ready"}}}`),
	}
	return all[random.IntN(len(all))]
}

func TestCheckAgreesWithALookupOfEachKey(t *testing.T) {
	seeds := uint64(3000)
	if testing.Short() {
		seeds = 300
	}
	run(t, func(w world) {
		for i := range 10 {
			w.do(put(everyIndex, rec{ID: fmt.Sprint(i), Email: fmt.Sprint(i), City: "a b"}))
		}
		data, intact := w.data(), 0
		for seed := range seeds {
			random := rand.New(rand.NewPCG(seed, 0))
			tx := w.begin(inOrder(), []app.TxnOption{nil, app.Pessimistic(), app.Serializable()}[seed%3])
			for range 1 + random.IntN(3) {
				w.NoErr(damage(random, data)(w.ctx, tx))
			}
			want := everyIndex.CheckEachKey(w.ctx, tx)
			for _, r := range []app.Reader{tx, sharedTxn{tx, make(chan struct{}, 1)}} {
				require.Equal(w, want, everyIndex.Check(w.ctx, r), "seed %d", seed)
			}
			if want == nil {
				intact++
			}
			w.NoErr(tx.Rollback(w.ctx))
		}
		require.Positive(w, intact)
		require.Less(w, intact, int(seeds)/4)
	})
}

// The transaction sees a record's locked version, and the entries of its older snapshot.
func TestCheckReportsAConflictForANewerLockedRecord(t *testing.T) {
	run(t, func(w world) {
		w.do(put(full, rec{ID: "1", City: "a"}))
		tx := w.begin(put(full, rec{ID: "2", City: "a"}), app.Pessimistic())
		w.NoErr(full.Check(w.ctx, tx))
		w.do(put(full, rec{ID: "1", City: "b"}))
		w.NoErr(errorOf(tx.GetForUpdate(w.ctx, ids.Key("1"))))
		for _, r := range []app.Reader{tx, &countingReader{Reader: tx}} {
			require.ErrorIs(w, full.Check(w.ctx, r), app.ErrConflict)
		}
		w.NoErr(tx.Rollback(w.ctx))
	})
}

func TestCheckStopsBetweenRecords(t *testing.T) {
	run(t, func(w world) {
		w.fill(withCity, 100)
		ctx, cancel := context.WithCancel(w.ctx)
		defer cancel()
		decoded := 0
		cancelling := withCity.WithCodec(func(r rec) ([]byte, error) { return json.Marshal(r) },
			func(value []byte) (r rec, err error) {
				decoded++
				cancel()
				err = json.Unmarshal(value, &r)
				return r, err
			})
		err := cancelling.Check(ctx, w.snapshot())
		require.ErrorIs(w, err, app.ErrCancelled)
		require.NotErrorIs(w, err, table.ErrCorrupt)
		require.Equal(w, 1, decoded)
	})
}
