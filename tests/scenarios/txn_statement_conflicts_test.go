package scenarios_test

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

// staleWriter is a transaction whose application writes "p" based on a value that another transaction has since
// changed.
type staleWriter struct {
	w  *simtest.World
	db *app.Client
	tx *app.Txn
}

// requireConflict begins a transaction, passes it to fn, and commits it. Either fn or the commit must fail with
// ErrConflict.
func requireConflict(t *testing.T, fn func(ctx context.Context, s *staleWriter) error) {
	t.Helper()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "p", "1", "q", "1", "x", "1", "y", "1"))
		tx, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		if err = fn(ctx, &staleWriter{w, db, tx}); err == nil {
			_, err = tx.Commit(ctx)
		}
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, tx.Rollback(ctx))
	})
}

// commitInOtherTxn commits pairs in another transaction.
func (s *staleWriter) commitInOtherTxn(ctx context.Context, pairs ...string) {
	require.NoError(s.w, put(ctx, s.db, pairs...))
}

func (s *staleWriter) read(ctx context.Context, key string) []byte {
	value, err := s.tx.Get(ctx, []byte(key))
	require.NoError(s.w, err)
	return value
}

// incrementP writes the counter p plus one to the key "p".
func (s *staleWriter) incrementP(p []byte) error {
	return increase(s.tx, "p", 1, func() ([]byte, error) { return p, nil })
}

// advanceReadTS advances the transaction's read timestamp beyond its start_ts.
func (s *staleWriter) advanceReadTS(ctx context.Context) {
	s.commitInOtherTxn(ctx, "q", "2")
	require.NoError(s.w, lock(ctx, s.tx, "q"))
}

// A statement's first attempt locks "p", and its last attempt locks only "q". The lock on "p" stays because it is the
// primary. That lock must not hide the conflict with the application's earlier read of "p".
func TestKeptPrimaryDoesNotHideAConflict(t *testing.T) {
	t.Parallel()
	for _, inside := range []bool{false, true} {
		for _, again := range []string{"", "lock", "statement"} {
			requireConflict(t, func(ctx context.Context, s *staleWriter) error {
				old := s.read(ctx, "p")
				s.commitInOtherTxn(ctx, "p", "5")
				runs := 0
				err := s.tx.Statement(ctx, func(ctx context.Context) error {
					if runs++; runs == 1 {
						s.read(ctx, "x")
						_, err := s.tx.GetForUpdate(ctx, []byte("p"))
						return err
					}
					if inside {
						require.NoError(s.w, s.incrementP(old))
					}
					return lock(ctx, s.tx, "q")
				})
				require.NoError(s.w, err)
				require.Equal(s.w, 2, runs)
				if !inside {
					require.Equal(s.w, old, s.read(ctx, "p"), "the transaction's read timestamp is restored")
					err = s.incrementP(old)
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

// A primary that is kept only for other locks can be locked again, and then returns its newest value.
func TestKeptPrimaryCanBeLockedAtItsNewestVersion(t *testing.T) {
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

// A statement locks "p" and fails. The lock stays because the application has requested the transaction's ID. That lock
// must not hide the conflict with the application's earlier read of "p".
func TestPrimaryKeptForTheTxnIDDoesNotHideAConflict(t *testing.T) {
	t.Parallel()
	for _, named := range []bool{true, false} {
		requireConflict(t, func(ctx context.Context, s *staleWriter) error {
			old := s.read(ctx, "p")
			s.commitInOtherTxn(ctx, "p", "5")
			require.ErrorIs(s.w, s.tx.Statement(ctx, func(ctx context.Context) error {
				_, err := s.tx.GetForUpdate(ctx, []byte("p"))
				require.NoError(s.w, err)
				if named {
					_, err = s.tx.ID()
					require.NoError(s.w, err)
				}
				return errGivenUp
			}), errGivenUp)
			return s.incrementP(old)
		})
	}
}

// A statement reads the value 5 of "p". A write based on that value must not overwrite a later version. This holds even
// if the later version has the value 1, the same value that the transaction sees at its own read timestamp.
func TestStatementReadsAreCheckedForConflicts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		move bool
		// first is the key that the first attempt locks.
		first string
		// write is true if the last attempt writes "p".
		write bool
		// then, if set, locks "p" before it is written.
		then func(ctx context.Context, s *staleWriter) error
	}{
		"written in the statement":              {move: true, first: "y", write: true},
		"written in the statement, locked once": {move: true, first: "p", write: true},
		"written later":                         {first: "y"},
		"written later, a later moment":         {move: true, first: "y"},
		"locked later": {first: "y", then: func(ctx context.Context, s *staleWriter) error {
			return lock(ctx, s.tx, "p")
		}},
		"locked in a second statement": {first: "y", then: func(ctx context.Context, s *staleWriter) error {
			return s.tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, s.tx, "p") })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			requireConflict(t, func(ctx context.Context, s *staleWriter) error {
				if c.move {
					s.advanceReadTS(ctx)
				}
				s.read(ctx, "x")
				s.commitInOtherTxn(ctx, "p", "5", "y", "2")
				runs := 0
				var p []byte
				require.NoError(s.w, s.tx.Statement(ctx, func(ctx context.Context) error {
					if runs++; runs == 1 {
						s.read(ctx, "x")
						_, err := s.tx.GetForUpdate(ctx, []byte(c.first))
						return err
					}
					if p = s.read(ctx, "p"); c.write {
						return s.incrementP(p)
					}
					return nil
				}))
				require.Equal(s.w, "5", string(p))
				s.commitInOtherTxn(ctx, "p", "1")
				if c.then != nil {
					if err := c.then(ctx, s); err != nil {
						return err
					}
				}
				if c.write {
					return nil
				}
				return s.incrementP(p)
			})
		})
	}
}

// A statement returns a locked version to the application, fails, and releases the lock. A write based on that version
// must not overwrite a later one.
func TestFailedStatementReadsAreCheckedForConflicts(t *testing.T) {
	t.Parallel()
	for _, reads := range []bool{false, true} {
		requireConflict(t, func(ctx context.Context, s *staleWriter) error {
			if s.advanceReadTS(ctx); reads {
				s.read(ctx, "x")
			}
			s.commitInOtherTxn(ctx, "p", "5")
			var p []byte
			require.ErrorIs(s.w, s.tx.Statement(ctx, func(ctx context.Context) (err error) {
				p, err = s.tx.GetForUpdate(ctx, []byte("p"))
				return errors.Join(err, errGivenUp)
			}), errGivenUp)
			s.commitInOtherTxn(ctx, "p", "1")
			return s.incrementP(p)
		})
	}
}

// deliverLateForceLock executes a statement's forced lock request as if a delayed copy arrived now.
func deliverLateForceLock(w *simtest.World, tx *app.Txn, key string) {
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

// checkIncrementOrConflict takes a transaction that has incremented "a", and commits it if err is nil. The transaction
// must either have incremented the newest value, 5, or fail with ErrConflict.
func checkIncrementOrConflict(ctx context.Context, w *simtest.World, db *app.Client, tx *app.Txn, err error) {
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

// A failed call's lock request arrives after the call's pessimistic rollback, and locks a newer version. The
// transaction must see the newest version or get a conflict, regardless of how it then uses the key.
func TestLateStatementLockLosesNoUpdate(t *testing.T) {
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
				deliverLateForceLock(w, tx, "a")
				checkIncrementOrConflict(ctx, w, db, tx, use(ctx, tx))
			})
		})
	}
}

// The reply to a lock request is lost, and so are the requests that release the lock. When the transaction locks the
// key later, it must see the newest version or get a conflict.
func TestUnreleasedStatementLockLosesNoUpdate(t *testing.T) {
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
		checkIncrementOrConflict(ctx, w, db, tx, increase(tx, "a", 1, lockingGetter(ctx, tx, "a")))
	})
}

// Each statement sends only a few requests, however many earlier statements have read at different timestamps. A
// statement after a failed one uses a new timestamp.
func TestRequestsPerStatementAreBounded(t *testing.T) {
	t.Parallel()
	const n, maxRequests = 200, 5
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
		if err == nil && requests.total() > n*maxRequests {
			err = fmt.Errorf("%d statements have sent %d requests", n, requests.total())
		}
		return err
	})
}

// A key has its original value again when it is locked. That is a conflict if a statement has seen a different value in
// between, through any kind of read.
func TestRestoredValueIsStillAConflict(t *testing.T) {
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
				_, err = tx.GetForUpdate(ctx, []byte("a")) // makes the statement read at a later timestamp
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

// After one conflict, each statement reads at a later timestamp than the scan around it.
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
