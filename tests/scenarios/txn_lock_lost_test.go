package scenarios_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// pairReader is a transaction that reads the keys "a" and "b", which are equal in every snapshot.
type pairReader struct {
	w  *simtest.World
	db *tikvx.Client
	tx *tikvx.Txn
	// loses says whether a store loses the lock on "a". If not, another transaction changes only "b", to the same value.
	loses bool
	// seen has the values that the transaction has read.
	seen []string
}

func (p *pairReader) see(value []byte, err error) { p.seen = append(p.seen, textOf(value, err)) }

func (p *pairReader) get(key string) { p.see(p.tx.Get(p.w.Context(), b(key))) }

func (p *pairReader) getForUpdate(key string, opts ...tikvx.LockOption) {
	p.see(p.tx.GetForUpdate(p.w.Context(), b(key), opts...))
}

func (p *pairReader) lock(key string) error { return lock(p.w.Context(), p.tx, key) }

// change makes another transaction write a value, after the loss of the lock.
func (p *pairReader) change(value string) {
	if !p.loses {
		commitPairs(p.w, p.db, "b", "1")
		return
	}
	loseLock(p.w, p.tx, "a")
	commitPairs(p.w, p.db, "a", value, "b", value)
}

// readBoth reads both keys under locks, with a change in between.
func (p *pairReader) readBoth(opts ...tikvx.LockOption) {
	p.getForUpdate("a", opts...)
	p.change("2")
	p.getForUpdate("b")
}

// inFailedStatement runs f in a statement that fails. f gets the number of its run, from 1.
func (p *pairReader) inFailedStatement(f func(run int)) {
	runs := 0
	require.ErrorIs(p.w, p.tx.Statement(p.w.Context(), func(context.Context) error {
		runs++
		p.seen = nil
		f(runs)
		return errGivenUp
	}), errGivenUp)
}

// pairReads returns ways to read the pair and then to undo the step that has read it. Those of released unlock both
// keys, and those of kept do not unlock "a".
func pairReads() (released, kept map[string]func(*pairReader)) {
	inStatement := func(f func(*pairReader, int)) func(*pairReader) {
		return func(p *pairReader) { p.inFailedStatement(func(run int) { f(p, run) }) }
	}
	released = map[string]func(*pairReader){
		"values": inStatement(func(p *pairReader, _ int) { p.readBoth() }),
		"lock without a value": inStatement(func(p *pairReader, _ int) {
			p.w.NoErr(p.lock("a"))
			p.get("a")
			p.change("2")
			p.getForUpdate("b")
		}),
		"value that is changed back": inStatement(func(p *pairReader, _ int) {
			p.w.NoErr(p.lock("a"))
			p.get("a")
			p.change("2")
			commitPairs(p.w, p.db, "c", "1")
			p.w.NoErr(p.lock("c"))
			p.get("a")
			p.change("1")
			p.getForUpdate("b")
		}),
		"scan in a retry": inStatement(func(p *pairReader, run int) {
			if run == 1 {
				p.get("c")
				p.readBoth()
				return
			}
			p.w.NoErr(p.lock("a"))
			for kv, err := range p.tx.Scan(p.w.Context(), tikvx.Limit(2)) {
				p.see(kv.Value, err)
			}
		}),
	}
	kept = map[string]func(*pairReader){
		"savepoint": func(p *pairReader) {
			savepoint := p.tx.Savepoint()
			p.readBoth()
			p.w.NoErr(savepoint.Rollback())
		},
		"shared lock": func(p *pairReader) { p.readBoth(tikvx.Shared()) },
		"upgrade": func(p *pairReader) {
			p.getForUpdate("a", tikvx.Shared())
			p.inFailedStatement(func(int) { p.readBoth() })
		},
	}
	return released, kept
}

// runPairReader lets a transaction with the primary "order" read the pair, and then calls finish.
func runPairReader(t *testing.T, loses bool, read, finish func(*pairReader), opts ...tikvx.TxnOption) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "1", "b", "1")
		tx, err := db.Begin(w.Context(), append(opts, tikvx.Pessimistic())...)
		w.NoErr(err)
		p := &pairReader{w: w, db: db, tx: tx, loses: loses}
		w.NoErr(p.lock("order"))
		read(p)
		finish(p)
	})
}

// The transaction has seen a state that never existed, so it must not commit its decision.
func TestDecisionThatRestsOnALostLockIsNotCommitted(t *testing.T) {
	t.Parallel()
	decide := func(p *pairReader) {
		require.Subset(p.w, p.seen, []string{"1", "2"})
		p.w.NoErr(p.tx.Put(b("order"), b("refused")))
		_, err := p.tx.Commit(p.w.Context())
		require.True(p.w, tikvx.Retryable(err), "%v", err)
	}
	released, kept := pairReads()
	for _, reads := range []map[string]func(*pairReader){released, kept} {
		for name, read := range reads {
			t.Run(name, func(t *testing.T) { runPairReader(t, true, read, decide) })
		}
	}
	t.Run("serializable", func(t *testing.T) { runPairReader(t, true, released["values"], decide, tikvx.Serializable()) })
}

func TestFailedStatementReleasesTheLocksThatWereNotLost(t *testing.T) {
	t.Parallel()
	released, _ := pairReads()
	for name, read := range released {
		t.Run(name, func(t *testing.T) {
			runPairReader(t, false, read, func(p *pairReader) {
				require.Equal(p.w, 1, storedLocks(p.w))
				commitPairs(p.w, p.db, "a", "3", "b", "3")
				p.w.NoErr(p.tx.Put(b("order"), b("accepted")))
				p.w.NoErr(errorOf(p.tx.Commit(p.w.Context())))
			})
		})
	}
}

// The first run locks an absent key. The second run finds the key absent by that lock, and succeeds without keeping it.
func TestAbsenceUnderALostLockOfAnEarlierRunIsNotCommitted(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		p := &pairReader{w: w, db: db, tx: beginLocking(w, db, "order"), loses: true}
		w.NoErr(p.tx.Statement(w.Context(), func(context.Context) error {
			if p.seen == nil {
				p.get("c")
				p.readBoth()
				return errors.New("the lock on b has ended this run")
			}
			p.seen = nil
			p.getForUpdate("a", tikvx.OnlyIfExists())
			p.getForUpdate("b")
			return p.tx.Put(b("order"), b("refused"))
		}))
		require.Equal(w, []string{absent, "2"}, p.seen)
		_, err := p.tx.Commit(w.Context())
		require.True(w, tikvx.Retryable(err), "%v", err)
	})
}

// Each key has changed before its lock, so the statement has read each at another timestamp, and needs a reread for
// each. A caller that has time gets all keys released. One that has given up does not wait for all these reads.
func TestRereadsOfAFailedStatementEndWithItsContext(t *testing.T) {
	t.Parallel()
	for name, giveUp := range map[string]func(context.Context, context.CancelFunc){
		"in time":   nil,
		"cancelled": func(_ context.Context, cancel context.CancelFunc) { cancel() },
		"deadline":  func(ctx context.Context, _ context.CancelFunc) { <-ctx.Done() },
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			p := &pairReader{w: w, db: db, tx: beginLocking(w, db, "order")}
			ctx, cancel := context.WithTimeout(w.Context(), 3*time.Second)
			defer cancel()
			var failedAt time.Time
			require.ErrorIs(w, p.tx.Statement(ctx, func(context.Context) error {
				for i := range 30 {
					key := strconv.Itoa(i)
					commitPairs(w, db, key, "1")
					w.NoErr(p.lock(key))
					p.get(key)
				}
				for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbBatchGet} {
					w.Intercept(verb, func(x *sim.Exchange) { x.Delay(50 * time.Millisecond) })
				}
				if giveUp != nil {
					giveUp(ctx, cancel)
				}
				failedAt = time.Now()
				return errGivenUp
			}), errGivenUp)
			if giveUp == nil {
				require.Equal(w, 1, storedLocks(w))
			} else {
				require.Less(w, time.Since(failedAt), 250*time.Millisecond, name)
			}
			w.NoErr(errorOf(p.tx.Commit(w.Context())))
		})
	}
}
