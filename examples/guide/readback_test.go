package guide

import (
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/tuple"
)

// odd is a lawful string that is not UTF-8, and contains the terminator of a tuple's string.
const odd = "\x00\xff\xc3"

// contents maps keys to their values.
type contents map[string]string

func (c contents) set(key []byte, value string) { c[string(key)] = value }

func readContents(w *simtest.World, db *tikvx.Client) contents {
	data := contents{}
	for kv, err := range snapshot(w, db).Scan(w.Context()) {
		w.NoErr(err)
		data.set(kv.Key, string(kv.Value))
	}
	return data
}

// twoCallers runs call in two tasks at once, and returns their errors when the cluster is healthy again.
func twoCallers(w *simtest.World, call func(ctx context.Context, caller int) error) (errs [2]error) {
	for caller := range errs {
		w.Go(fmt.Sprint("caller-", caller), func(ctx context.Context) error {
			errs[caller] = call(ctx, caller)
			return nil
		})
	}
	w.Wait()
	return errs
}

// explainable returns each state that two calls can leave in some order. A call that has returned nil must be applied,
// and an aborted one must not. apply reports false if the call cannot succeed in a state.
func explainable(start contents, errs [2]error, apply func(data contents, caller int) bool) (states []contents) {
	for _, order := range [][]int{{}, {0}, {1}, {0, 1}, {1, 0}} {
		data, possible := maps.Clone(start), true
		for caller, err := range errs {
			if tikvx.OutcomeOf(err) != tikvx.Unknown && slices.Contains(order, caller) != (err == nil) {
				possible = false
			}
		}
		for _, caller := range order {
			possible = possible && apply(data, caller)
		}
		if possible {
			states = append(states, data)
		}
	}
	return states
}

// stream returns a source that can be read only once. It ends with failure, unless that is nil.
func stream(value string, failure error, keys ...string) iter.Seq2[tikvx.KV, error] {
	return func(yield func(tikvx.KV, error) bool) {
		for len(keys) > 0 {
			row := tikvx.KV{Key: []byte(keys[0]), Value: []byte(value)}
			keys = keys[1:]
			if !yield(row, nil) {
				return
			}
		}
		if failure != nil {
			yield(tikvx.KV{}, failure)
		}
	}
}

var names, large = [2]string{odd, odd + "\x00"}, strings.Repeat(odd, 2<<10)

// recipes lists for each recipe the data at the start, the call of each caller, and a model of that call.
var recipes = map[string]struct {
	start contents
	call  func(ctx context.Context, db *tikvx.Client, caller int) error
	apply func(data contents, caller int) bool
}{
	"move": {
		contents{odd: "value"},
		func(ctx context.Context, db *tikvx.Client, i int) error { // the first caller moves the key onto itself
			return move(ctx, db, []byte(odd), []byte(names[i]))
		},
		func(data contents, i int) bool {
			value, found := data[odd]
			delete(data, odd)
			data[names[i]] = value
			return found
		},
	},
	"putOnce": {
		contents{},
		func(ctx context.Context, db *tikvx.Client, i int) error {
			_, err := putOnce(ctx, db, []byte(strings.Repeat("\xff", db.Limits().Key)), []byte(names[i]))
			return err
		},
		func(data contents, i int) bool {
			data[strings.Repeat("\xff", 7279)] = names[i]
			return true
		},
	},
	"nextNumber": {
		contents{odd: "-1"},
		func(ctx context.Context, db *tikvx.Client, _ int) error {
			_, err := NextNumber(ctx, db, []byte(odd))
			return err
		},
		func(data contents, _ int) bool {
			n, err := strconv.Atoi(data[odd])
			data[odd] = strconv.Itoa(n + 1)
			return err == nil
		},
	},
	"importRows": { // the rows need several flushes, and both sources have one key twice
		contents{},
		func(ctx context.Context, db *tikvx.Client, i int) error {
			return importRows(ctx, db, stream(large+names[i], nil, names[i], "a", "b", "c", "a"))
		},
		func(data contents, i int) bool {
			for _, key := range []string{names[i], "a", "b", "c"} {
				data[key] = large + names[i]
			}
			return true
		},
	},
	"importRows from a broken source": {
		contents{},
		func(ctx context.Context, db *tikvx.Client, i int) error {
			return importRows(ctx, db, stream(large, io.ErrUnexpectedEOF, names[i], "a", "b", "c"))
		},
		func(contents, int) bool { return false },
	},
	"updateWithin": {
		contents{odd: "+"},
		func(ctx context.Context, db *tikvx.Client, i int) error {
			timeout := []time.Duration{2 * time.Millisecond, time.Second}[i]
			return updateWithin(ctx, db, timeout, func(ctx context.Context, tx *tikvx.Txn) error {
				v, err := tx.Get(ctx, []byte(odd))
				if err != nil {
					return err
				}
				return tx.Put([]byte(odd), fmt.Append(v, i))
			})
		},
		func(data contents, i int) bool {
			data[odd] += fmt.Sprint(i)
			return true
		},
	},
	"setEmail": {
		contents{string(users.Key(odd)): "old", string(emails.Key("old")): odd},
		func(ctx context.Context, db *tikvx.Client, i int) error { return SetEmail(ctx, db, names[i], odd) },
		func(data contents, i int) bool {
			_, taken := data[string(emails.Key(odd))]
			delete(data, string(emails.Key(data[string(users.Key(names[i]))])))
			data.set(users.Key(names[i]), odd)
			data.set(emails.Key(odd), names[i])
			return !taken
		},
	},
	"placeOrder": {
		contents{},
		func(ctx context.Context, db *tikvx.Client, i int) error {
			return PlaceOrder(ctx, db, odd, math.MaxUint64, []byte(names[i]))
		},
		func(data contents, i int) bool {
			isFirst := len(data) == 0
			data.set(orders.Key(odd, math.MaxUint64), names[i])
			data.set(outbox.Key(odd, math.MaxUint64), names[i])
			return isFirst
		},
	},
}

// Two callers of each recipe compete for the same keys. The recipe's model then has to explain the stored data.
func TestRecipesStoreWhatTheyReport(t *testing.T) {
	for name, recipe := range recipes {
		t.Run(name, func(t *testing.T) {
			simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				for _, key := range slices.Sorted(maps.Keys(recipe.start)) {
					put(w, db, []byte(key), recipe.start[key])
				}
				small := w.Client("small", tikvx.WithTxnDefaults(tikvx.BufferSize(16<<10)))
				errs := twoCallers(w, func(ctx context.Context, i int) error { return recipe.call(ctx, small, i) })
				require.Contains(w, explainable(recipe.start, errs, recipe.apply), readContents(w, db), "%v", errs)
			})
		})
	}
}

// Relay is not atomic, so only nil promises anything.
func TestRelayFinishesWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		want, messages, published := contents{}, contents{}, contents{}
		for _, id := range []string{"", "\x00", "\x00\x00"} {
			w.NoErr(PlaceOrder(w.Context(), db, odd+id, 0, []byte(odd+id)))
			want.set(orders.Key(odd+id, 0), odd+id)
			messages[tuple.Format(outbox.Key(odd+id, 0))] = odd + id
		}
		errs := twoCallers(w, func(ctx context.Context, _ int) error {
			return Relay(ctx, db, func(id string, m []byte) error {
				published[id] = string(m)
				return nil
			})
		})
		finished := errs[0] == nil || errs[1] == nil
		w.Sometimes("a caller finishes", finished)
		if finished {
			require.Equal(w, want, readContents(w, db))
			require.Len(w, published, 3)
			require.Equal(w, messages, published)
		}
	})
}

func TestRawRecipesStoreWhatTheyReport(t *testing.T) {
	simtest.Check(t, sim.Config{RawKeys: true, API: sim.APIV1TTL}, func(w *simtest.World, db *tikvx.Client) {
		names := [2]string{"", odd}
		var saves [2]error
		var won [2]bool
		claims := twoCallers(w, func(ctx context.Context, i int) (err error) {
			saves[i] = saveSession(ctx, db, names[i], []byte(odd))
			won[i], err = claim(ctx, db, odd, names[i])
			return err
		})
		for i, name := range names {
			if user, err := db.Raw().Get(w.Context(), []byte("session/"+name)); saves[i] == nil {
				w.NoErr(err)
				require.Equal(w, odd, string(user))
			} else if tikvx.OutcomeOf(saves[i]) == tikvx.NotApplied {
				require.ErrorIs(w, err, tikvx.ErrNotFound)
			}
			owner, err := db.Raw().Get(w.Context(), []byte("claim/"+odd))
			if tikvx.OutcomeOf(claims[i]) != tikvx.Unknown {
				require.Equal(w, err == nil && string(owner) == name, won[i], "%v", claims[i])
			}
		}
	})
}

func TestFailedClaimIsNotWon(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithCancel(w.Context())
		cancel()
		won, err := claim(ctx, db, "job", "")
		require.ErrorIs(w, err, tikvx.ErrCancelled)
		require.False(w, won)
	})
}

func TestImportOfAStreamStoresNothingAfterAConflict(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		rows := stream("imported", nil, "a", "b", "c")
		err := importRows(w.Context(), db, func(yield func(tikvx.KV, error) bool) {
			for row, err := range rows {
				if string(row.Key) == "b" {
					put(w, db, row.Key, "from another writer")
				}
				if !yield(row, err) {
					return
				}
			}
		})
		require.ErrorIs(w, err, tikvx.ErrConflict)
		require.Equal(w, contents{"b": "from another writer"}, readContents(w, db))
	})
}

func TestUpdateWithinDoesNotResolveANestedTransaction(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-reply verb=Commit times=1000")
		var inner error
		err := updateWithin(w.Context(), db, time.Second, func(ctx context.Context, tx *tikvx.Txn) error {
			if _, inner = putOnce(ctx, db, []byte("sequence"), []byte("1")); inner != nil {
				return inner
			}
			return tx.Put([]byte("order/1"), []byte("tea"))
		})
		w.Do(func(world *sim.World) { world.Heal() })
		_, unknown := tikvx.TxnIDOf(inner)
		require.True(w, unknown)
		require.Same(w, inner, err)
		require.Equal(w, contents{"sequence": "1"}, readContents(w, db))
	})
}

func TestRecipesRejectWhatTheyCannotStore(t *testing.T) {
	simulate(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, long := w.Context(), strings.Repeat("k", db.Limits().Key)
		w.NoErr(SetEmail(ctx, db, "1", "old"))
		put(w, db, []byte("counter"), "41\n")
		before := readContents(w, db)
		_, unreadable := NextNumber(ctx, db, []byte("counter"))
		for i, err := range []error{
			unreadable,
			signUp(ctx, db, person{ID: odd}),
			signUp(ctx, db, person{Name: odd}),
			signUp(ctx, db, person{Name: long}), // only the index entry is too large
			SetEmail(ctx, db, "1", long),
			SetEmail(ctx, db, "1", ""),
			PlaceOrder(ctx, db, "ada", 1, nil),
			importRows(ctx, db, stream("v", nil, "a", "")),
		} {
			require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err), "call %d", i)
		}
		require.Equal(w, before, readContents(w, db))
	})
}
