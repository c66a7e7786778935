//go:build overlay

package overlay

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// records is a transaction with strings. It keeps its first error, and reads an absent key as "".
type records struct {
	ctx context.Context
	tx  *app.Txn
	err error
}

func (r *records) get(key string) string {
	value, err := r.tx.Get(r.ctx, []byte(key))
	if !errors.Is(err, app.ErrNotFound) {
		r.err = errors.Join(r.err, err)
	}
	return string(value)
}

// put deletes the key if the value is "".
func (r *records) put(key, value string) {
	if value == "" {
		r.err = errors.Join(r.err, r.tx.Delete([]byte(key)))
	} else {
		r.err = errors.Join(r.err, r.tx.Put([]byte(key), []byte(value)))
	}
}

func transact(ctx context.Context, w *simtest.World, db *app.Client, f func(*records)) {
	w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		r := &records{ctx: ctx, tx: tx}
		f(r)
		return r.err
	}))
}

// starter starts a party of a protocol.
type starter func(w *simtest.World, db *app.Client, name string, main func(context.Context, *app.Client) error)

func asTask(w *simtest.World, db *app.Client, name string, main func(context.Context, *app.Client) error) {
	w.Go(name, func(ctx context.Context) error { return main(ctx, db) })
}

// verdict returns the outcome of a protocol's run.
func verdict(correct bool) string {
	if correct {
		return "correct"
	}
	return "wrong"
}

// appendNew appends the letters that a list lacks, so that a step can be repeated after a kill.
func appendNew(list, letters string) string {
	for _, letter := range letters {
		if !strings.ContainsRune(list, letter) {
			list += string(letter)
		}
	}
	return list
}

// outbox has a producer that queues two events, and a relay that delivers and then removes what it finds. The planted
// bug also removes the events that were queued meanwhile.
func outbox(planted bool, start starter) searchedTest {
	return func(w *simtest.World, db *app.Client) (outcome string) {
		start(w, db, "producer", func(ctx context.Context, db *app.Client) error {
			for _, event := range []string{"a", "b"} {
				transact(ctx, w, db, func(r *records) {
					if strings.Contains(r.get("orders"), event) { // before a kill
						return
					}
					r.put("orders", r.get("orders")+event)
					r.put("outbox", r.get("outbox")+event)
				})
			}
			return nil
		})
		start(w, db, "relay", func(ctx context.Context, db *app.Client) error {
			var batch string
			transact(ctx, w, db, func(r *records) { batch = r.get("outbox") })
			transact(ctx, w, db, func(r *records) { r.put("delivered", appendNew(r.get("delivered"), batch)) })
			transact(ctx, w, db, func(r *records) {
				rest := strings.TrimPrefix(r.get("outbox"), batch)
				if planted {
					rest = ""
				}
				r.put("outbox", rest)
			})
			return nil
		})
		w.Wait()
		transact(w.Context(), w, db, func(r *records) {
			outcome = verdict(appendNew(r.get("delivered"), r.get("outbox")) == r.get("orders"))
		})
		return outcome
	}
}

// semaphore has one permit, under which each of two tasks reads a list and later adds itself. A task takes the permit
// with a key of its own. The planted bug omits the common key on which the two transactions conflict.
func semaphore(planted bool, start starter) searchedTest {
	return func(w *simtest.World, db *app.Client) (outcome string) {
		var admitted, entered [2]bool
		for i := range admitted {
			start(w, db, fmt.Sprint("user-", i), func(ctx context.Context, db *app.Client) error {
				mine, others := fmt.Sprint("holder/", i), fmt.Sprint("holder/", 1-i)
				transact(ctx, w, db, func(r *records) {
					admitted[i] = r.get(others) == ""
					if admitted[i] {
						r.put(mine, "held")
					}
					if admitted[i] && !planted {
						r.put("guard", mine)
					}
				})
				if admitted[i] {
					var users string
					entered[i] = true
					transact(ctx, w, db, func(r *records) { users = r.get("users") })
					transact(ctx, w, db, func(r *records) { r.put("users", appendNew(users, fmt.Sprint(i))) })
					transact(ctx, w, db, func(r *records) { r.put(mine, "") })
				}
				return nil
			})
		}
		w.Wait()
		transact(w.Context(), w, db, func(r *records) {
			outcome = verdict((len(r.get("users")) == 2) == (entered[0] && entered[1]))
		})
		return outcome
	}
}

// handover moves a shard's data from one place to another, while a writer appends to it. The mover first freezes the
// shard. With the planted bug, the writer only reads the shard's state, and so does not conflict with the freeze.
func handover(planted bool, start starter) searchedTest {
	return func(w *simtest.World, db *app.Client) (outcome string) {
		transact(w.Context(), w, db, func(r *records) { r.put("shard", "old") })
		start(w, db, "mover", func(ctx context.Context, db *app.Client) error {
			var data string
			var moved bool // before a kill
			transact(ctx, w, db, func(r *records) {
				moved = r.get("shard") == "new"
				if !moved {
					r.put("shard", "frozen")
				}
			})
			if moved {
				return nil
			}
			transact(ctx, w, db, func(r *records) { data = r.get("old") })
			transact(ctx, w, db, func(r *records) { r.put("new", data) })
			transact(ctx, w, db, func(r *records) { r.put("shard", "new") })
			return nil
		})
		var accepted string
		start(w, db, "writer", func(ctx context.Context, db *app.Client) error {
			for _, item := range []string{"a", "b"} {
				var place string
				transact(ctx, w, db, func(r *records) {
					place = r.get("shard")
					if place != "frozen" {
						r.put(place, appendNew(r.get(place), item))
					}
					if place != "frozen" && !planted {
						r.put("shard", place)
					}
				})
				if place != "frozen" {
					accepted = appendNew(accepted, item)
				}
			}
			return nil
		})
		w.Wait()
		transact(w.Context(), w, db, func(r *records) {
			data := r.get("new")
			outcome = verdict(appendNew(data, accepted) == data)
		})
		return outcome
	}
}

func protocols() map[string]func(planted bool, start starter) searchedTest {
	return map[string]func(bool, starter) searchedTest{"outbox": outbox, "semaphore": semaphore, "handover": handover}
}

func TestProtocolsWithoutClocksNeedATenthOfTheRuns(t *testing.T) {
	for name, protocol := range protocols() {
		t.Run(name, func(t *testing.T) {
			outcomes, _ := protocol(true, asTask).search(t, sim.Config{}, thoroughSearch)
			require.Contains(t, outcomes, "wrong", "the planted bug is not found")
			outcomes, runs := protocol(false, asTask).search(t, sim.Config{}, thoroughSearch)
			require.Equal(t, []string{"correct"}, outcomes)
			require.Less(t, runs, 200)
			if !testing.Short() {
				_, timedRuns := protocol(false, asTask).withTimes().search(t, sim.Config{}, thoroughSearch)
				t.Logf("%d runs without times, and %d with them", runs, timedRuns)
				require.LessOrEqual(t, 10*runs, timedRuns)
			}
		})
	}
}
