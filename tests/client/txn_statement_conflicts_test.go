package client_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// stale is a transaction whose program writes what it has read of p after others have changed the key.
type stale struct {
	w  *simtest.World
	db *app.Client
	tx *app.Txn
}

// conflicts begins a transaction, lets fn use it, and commits it. Somewhere on the way it must meet a conflict.
func conflicts(t *testing.T, fn func(ctx context.Context, s *stale) error) {
	t.Helper()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "p", "1", "q", "1", "x", "1", "y", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		if err = fn(ctx, &stale{w, db, tx}); err == nil {
			_, err = tx.Commit(ctx)
		}
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, tx.Rollback(ctx))
	})
}

// others commits values of keys.
func (s *stale) others(ctx context.Context, pairs ...string) {
	require.NoError(s.w, put(ctx, s.db, pairs...))
}

// read reads a key.
func (s *stale) read(ctx context.Context, key string) []byte {
	value, err := s.tx.Get(ctx, []byte(key))
	require.NoError(s.w, err)
	return value
}

// add writes p, one greater than the program knows it.
func (s *stale) add(p []byte) error {
	return increase(s.tx, "p", 1, func() ([]byte, error) { return p, nil })
}

// move lets the transaction read at a later moment than its beginning.
func (s *stale) move(ctx context.Context) {
	s.others(ctx, "q", "2")
	require.NoError(s.w, lock(ctx, s.tx, "q"))
}

// TestStatementKeepsPrimaryUnread: the first run of a statement locks p, the last one only q. The lock of p stays,
// since that of q refers to it. It does not excuse what the program has read of p before.
func TestStatementKeepsPrimaryUnread(t *testing.T) {
	t.Parallel()
	for _, inside := range []bool{false, true} {
		for _, again := range []string{"", "lock", "statement"} {
			conflicts(t, func(ctx context.Context, s *stale) error {
				old := s.read(ctx, "p")
				s.others(ctx, "p", "5")
				runs := 0
				err := s.tx.Statement(ctx, func(ctx context.Context) error {
					if runs++; runs == 1 {
						s.read(ctx, "x")
						_, err := s.tx.GetForUpdate(ctx, []byte("p"))
						return err
					}
					if inside {
						require.NoError(s.w, s.add(old))
					}
					return lock(ctx, s.tx, "q")
				})
				require.NoError(s.w, err)
				require.Equal(s.w, 2, runs)
				if !inside {
					require.Equal(s.w, old, s.read(ctx, "p"), "the transaction reads its own moment again")
					err = s.add(old)
				}
				switch again {
				case "lock":
					err = errors.Join(err, lock(ctx, s.tx, "p"))
				case "statement":
					err = errors.Join(err, s.tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, s.tx, "p") }))
				}
				return err
			})
		}
	}
}

// TestStatementKeepsPrimaryTold: a primary that stays for other locks can be locked with its newest value.
func TestStatementKeepsPrimaryTold(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "p", "1", "q", "1", "x", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		_, err = tx.Get(ctx, []byte("p"))
		require.NoError(w, errors.Join(err, put(ctx, db, "p", "5")))
		runs := 0
		require.NoError(w, tx.Statement(ctx, func(ctx context.Context) error {
			if runs++; runs > 1 {
				return lock(ctx, tx, "q")
			}
			_, err := tx.Get(ctx, []byte("x"))
			require.NoError(w, err)
			_, err = tx.GetForUpdate(ctx, []byte("p"))
			return err
		}))
		require.NoError(w, increase(tx, "p", 1, lockingGetter(ctx, tx, "p")))
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
		s, err := db.Snapshot(ctx)
		require.NoError(w, err)
		require.Equal(w, "p=6 q=1 x=1", scanText(w, s.Scan(ctx)))
	})
}

// TestStatementKeepsNamedPrimary: a statement fails after it has locked p, whose lock stays because the program has
// asked for the transaction's ID. It does not excuse what the program has read of p before.
func TestStatementKeepsNamedPrimary(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{true, false} {
		conflicts(t, func(ctx context.Context, s *stale) error {
			old := s.read(ctx, "p")
			s.others(ctx, "p", "5")
			require.ErrorIs(s.w, s.tx.Statement(ctx, func(ctx context.Context) error {
				_, err := s.tx.GetForUpdate(ctx, []byte("p"))
				require.NoError(s.w, err)
				if named {
					_, err = s.tx.ID()
					require.NoError(s.w, err)
				}
				return errGivenUp
			}), errGivenUp)
			return s.add(old)
		})
	}
}

// TestStatementReadsCount: what a statement has read of p, 5, is not written over a later version, also if that has the
// value which the transaction reads otherwise, 1.
func TestStatementReadsCount(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		move bool
		// first is what the first run locks.
		first string
		// write: the last run writes p.
		write bool
		// then locks p before it is written.
		then func(ctx context.Context, s *stale) error
	}{
		"written in the statement":              {move: true, first: "y", write: true},
		"written in the statement, locked once": {move: true, first: "p", write: true},
		"written later":                         {first: "y"},
		"written later, a later moment":         {move: true, first: "y"},
		"locked later": {first: "y", then: func(ctx context.Context, s *stale) error {
			return lock(ctx, s.tx, "p")
		}},
		"locked in a second statement": {first: "y", then: func(ctx context.Context, s *stale) error {
			return s.tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, s.tx, "p") })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			conflicts(t, func(ctx context.Context, s *stale) error {
				if c.move {
					s.move(ctx)
				}
				s.read(ctx, "x")
				s.others(ctx, "p", "5", "y", "2")
				runs := 0
				var p []byte
				require.NoError(s.w, s.tx.Statement(ctx, func(ctx context.Context) error {
					if runs++; runs == 1 {
						s.read(ctx, "x")
						_, err := s.tx.GetForUpdate(ctx, []byte(c.first))
						return err
					}
					if p = s.read(ctx, "p"); c.write {
						return s.add(p)
					}
					return nil
				}))
				require.Equal(s.w, "5", string(p))
				s.others(ctx, "p", "1")
				if c.then != nil {
					if err := c.then(ctx, s); err != nil {
						return err
					}
				}
				if c.write {
					return nil
				}
				return s.add(p)
			})
		})
	}
}

// TestFailedStatementTellsVersions: a statement that fails has told the program a locked version, and releases the
// lock. The program does not write what it knows over a later version.
func TestFailedStatementTellsVersions(t *testing.T) {
	t.Parallel()
	for _, reads := range []bool{false, true} {
		conflicts(t, func(ctx context.Context, s *stale) error {
			if s.move(ctx); reads {
				s.read(ctx, "x")
			}
			s.others(ctx, "p", "5")
			var p []byte
			require.ErrorIs(s.w, s.tx.Statement(ctx, func(ctx context.Context) (err error) {
				p, err = s.tx.GetForUpdate(ctx, []byte("p"))
				return errors.Join(err, errGivenUp)
			}), errGivenUp)
			s.others(ctx, "p", "1")
			return s.add(p)
		})
	}
}

// lateForce lets a copy of the request of a statement's lock arrive now.
func lateForce(w *simtest.World, tx *app.Txn, key string) {
	w.Do(func(s *sim.World) {
		var reply ports.PessimisticLockReply
		s.Engine().PessimisticLock(&ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: []byte(key)}}, Primary: []byte(key),
			TTL: 60_000, StartTS: tx.StartTS(), ForUpdateTS: tx.StartTS(), MinCommitTS: tx.StartTS() + 1,
			ForceLock: true, ReturnValues: true, IsFirstLock: true, WaitTimeout: -1,
		}, &reply)
		require.Empty(w, reply.Errors)
	})
}

// commitsNewest commits a transaction that has increased a unless err is set. It has added to 5, or has met a conflict.
func commitsNewest(ctx context.Context, w *simtest.World, db *app.Client, tx *app.Txn, err error) {
	want := "6"
	if err == nil {
		_, err = tx.Commit(ctx)
	}
	if err != nil {
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, tx.Rollback(ctx))
		want = "5"
	}
	s, err := db.Snapshot(ctx)
	require.NoError(w, err)
	a, err := s.Get(ctx, []byte("a"))
	require.NoError(w, err)
	require.Equal(w, want, string(a))
}

// TestStatementLocksLate: the lock of a call that has failed is taken after its release, on a newer version. The
// transaction goes on with the newest version, or meets a conflict, in whatever way it uses the key.
func TestStatementLocksLate(t *testing.T) {
	t.Parallel()
	for name, use := range map[string]func(ctx context.Context, tx *app.Txn) error{
		"get for update": func(ctx context.Context, tx *app.Txn) error {
			return increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
		},
		"read, then lock": func(ctx context.Context, tx *app.Txn) error {
			if err := increase(tx, "a", 1, plainGetter(ctx, tx, "a")); err != nil {
				return err
			}
			return lock(ctx, tx, "a")
		},
		"statement": func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				return increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
			})
		},
		"statement with two keys": func(ctx context.Context, tx *app.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				pairs, err := tx.BatchGetForUpdate(ctx, [][]byte{[]byte("a"), []byte("b")})
				if err != nil {
					return err
				}
				return increase(tx, "a", 1, func() ([]byte, error) { return pairs.Get([]byte("a")) })
			})
		},
		"write without a lock": func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("a"), []byte("6")) },
	} {
		t.Run(name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				require.NoError(w, put(ctx, db, "a", "1", "b", "1"))
				holder, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				require.NoError(w, lock(ctx, holder, "a"))
				tx, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
					_, err := tx.GetForUpdate(ctx, []byte("a"), app.NoWait())
					return err
				}), app.ErrLocked)
				require.NoError(w, holder.Put([]byte("a"), []byte("5")))
				_, err = holder.Commit(ctx)
				require.NoError(w, err)
				lateForce(w, tx, "a")
				commitsNewest(ctx, w, db, tx, use(ctx, tx))
			})
		})
	}
}

// TestStatementLockStays: the answer to the request for a lock is lost, and so are the requests that release it. When
// the transaction locks the key later, it is told the newest version.
func TestStatementLockStays(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "a", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		require.NoError(w, put(ctx, db, "a", "5"))
		w.Script("lose-reply verb=PessimisticLock times=100\nlose-request verb=PessimisticRollback times=100")
		short, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.ErrorIs(w, tx.Statement(short, func(ctx context.Context) error {
			return increase(tx, "a", 1, lockingGetter(ctx, tx, "a"))
		}), context.DeadlineExceeded)
		time.Sleep(30 * time.Second)
		w.Do(func(s *sim.World) { s.Heal() })
		commitsNewest(ctx, w, db, tx, increase(tx, "a", 1, lockingGetter(ctx, tx, "a")))
	})
}

// TestManyStatements: a statement sends a few requests, however many before it have read at other moments, as those do
// that follow a failure.
func TestManyStatements(t *testing.T) {
	t.Parallel()
	const n, most = 200, 5
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		requests := countRequests(h.w, "counted")
		db, _, err := embed.Tasks(h.w, "counted", 3)
		if err != nil {
			return err
		}
		err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			for i := range n {
				key := fmt.Sprint("k", i)
				err := tx.Statement(ctx, func(ctx context.Context) error {
					_, err := tx.BatchGet(ctx, [][]byte{[]byte(key)})
					if err := errors.Join(err, lock(ctx, tx, key)); err != nil || i%2 == 0 {
						return err
					}
					return errGivenUp
				})
				if err != nil && !errors.Is(err, errGivenUp) {
					return err
				}
			}
			return nil
		}, app.Pessimistic())
		if err == nil && requests.total() > n*most {
			err = fmt.Errorf("%d statements have sent %d requests", n, requests.total())
		}
		return err
	})
}

// TestValueThatReturns: a key has its first value again when it is locked. That is a conflict if a statement has seen
// another one in between, in whatever way.
func TestValueThatReturns(t *testing.T) {
	t.Parallel()
	key := []byte("k")
	for name, see := range map[string]func(ctx context.Context, tx *app.Txn) error{
		"get": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Get(ctx, key)
			return err
		},
		"batch get": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.BatchGet(ctx, [][]byte{key})
			return err
		},
		"get for update": func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.GetForUpdate(ctx, key)
			return err
		},
		"scan": func(ctx context.Context, tx *app.Txn) error {
			for _, err := range tx.Scan(ctx) {
				if err != nil {
					return err
				}
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				require.NoError(w, put(ctx, db, "a", "1", "k", "1"))
				tx, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				_, err = tx.Get(ctx, key)
				require.NoError(w, err)
				require.NoError(w, put(ctx, db, "k", "2"))
				_, err = tx.GetForUpdate(ctx, []byte("a")) // the statement reads at a later moment
				require.NoError(w, err)
				require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
					return cmp.Or(see(ctx, tx), errGivenUp)
				}), errGivenUp)
				require.NoError(w, put(ctx, db, "k", "1"))
				require.ErrorIs(w, lock(ctx, tx, "k"), app.ErrConflict)
				require.NoError(w, tx.Rollback(ctx))
			})
		})
	}
}

// After one conflict each statement reads at a later timestamp than the loop around it.
func TestStatementsInALoopDoNotReadItsPageAgain(t *testing.T) {
	t.Parallel()
	const rows = 300
	requests := func(conflict bool) int {
		var cost tikvx.Cost
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx := w.Context()
			var pairs []string
			for i := range rows {
				pairs = append(pairs, fmt.Sprintf("row/%05d", i), "value")
			}
			commitPairs(w, db, pairs...)
			tx, err := db.Begin(ctx, tikvx.Pessimistic(), tikvx.ReportCost(&cost))
			w.NoErr(err)
			if conflict {
				commitPairs(w, db, pairs[:2]...)
			}
			for kv, err := range tx.Scan(ctx, tikvx.Prefix(b("row/"))) {
				w.NoErr(errors.Join(err, tx.Statement(ctx, func(ctx context.Context) error {
					v, err := tx.GetForUpdate(ctx, kv.Key)
					return errors.Join(err, tx.Put(kv.Key, append(v, '!')))
				})))
			}
			require.Equal(w, rows, tx.Len())
			w.NoErr(tx.Rollback(ctx))
		})
		return cost.Requests
	}
	require.LessOrEqual(t, requests(true), requests(false)+2)
}
