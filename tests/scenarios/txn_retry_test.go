package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// requireTimedOutAfterConflicts checks the error of a call that has lost every attempt on the key "hot".
func requireTimedOutAfterConflicts(w *simtest.World, err error, name string) (e *tikvx.Error) {
	require.ErrorAs(w, err, &e, name)
	require.ErrorIs(w, err, tikvx.ErrConflict, name)
	require.Equal(w, []any{tikvx.Aborted, "hot"}, []any{e.Outcome, string(e.Key)}, "%s: %v", name, err)
	require.Contains(w, e.Error(), "write conflict", name)
	if e.Code != tikvx.ErrConflict {
		require.ErrorIs(w, err, tikvx.ErrUnavailable, name)
		require.ErrorIs(w, err, context.DeadlineExceeded, name)
	}
	return e
}

// The deadline falls into each part of an attempt: its timestamp, its reads, its work, its commit and its backoff.
func TestTimeoutMatchesTheConflictsThatCausedIt(t *testing.T) {
	t.Parallel()
	type attempts func(ctx context.Context, db *tikvx.Client, lose txnStep) error
	for name, call := range map[string]attempts{
		"Update": func(ctx context.Context, db *tikvx.Client, lose txnStep) error {
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				if err := lose(ctx, tx); err != nil {
					return err
				}
				return putPairs(tx, "hot=mine")
			})
		},
		"Statement": func(ctx context.Context, db *tikvx.Client, lose txnStep) error {
			tx, err := db.Begin(ctx, tikvx.Pessimistic())
			if err != nil {
				return err
			}
			defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // no other call runs
			first := true
			return tx.Statement(ctx, func(ctx context.Context) error {
				for !first { // the second attempt has the lock, and works until the deadline
					if err := getKey("other")(ctx, tx); err != nil {
						return err
					}
				}
				first = false
				return errors.Join(lose(ctx, tx), lock(ctx, tx, "hot"))
			})
		},
	} {
		timedOut := 0
		for timeout := 300 * time.Millisecond; timeout < 400*time.Millisecond; timeout += 7 * time.Millisecond {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				rival := w.Client("rival")
				commitPairs(w, rival, "other", "1")
				w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
					if x.Client != "rival" {
						x.Delay(20 * time.Millisecond)
					}
				})
				ctx, cancel := context.WithTimeout(w.Context(), timeout)
				defer cancel()
				err := call(ctx, db, func(ctx context.Context, tx *tikvx.Txn) error {
					commitPairs(w, rival, "hot", "theirs")
					return getKey("other")(ctx, tx)
				})
				if requireTimedOutAfterConflicts(w, err, name).Code == tikvx.ErrUnavailable {
					timedOut++
				}
			})
		}
		require.Greater(t, timedOut, 5, name)
	}
}

// A shared lock cannot be forced, so the call retries after each write conflict.
func TestLockThatTimesOutMatchesItsConflicts(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		tx := beginLocking(w, db, "primary")
		defer tx.Rollback(w.Context()) //nolint:errcheck // no other call runs
		w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			x.Delay(30 * time.Millisecond)
			conflict := ports.KeyError{Kind: ports.KeyWriteConflict, Key: b("hot"), ConflictCommitTS: ports.MaxTimestamp}
			x.Answer(&ports.PessimisticLockReply{Errors: []ports.KeyError{conflict}})
		})
		ctx, cancel := context.WithTimeout(w.Context(), 100*time.Millisecond)
		defer cancel()
		e := requireTimedOutAfterConflicts(w, errorOf(tx.Lock(ctx, keyList("hot"), app.Shared())), "Lock")
		require.Equal(w, []any{tikvx.ErrUnavailable, false}, []any{e.Code, e.CallOnly})
	})
}

// The first attempt has a conflict. The second one hangs before its commit point, or after it.
func TestUnknownOutcomeMatchesNoEarlierAttempt(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *tikvx.Client) error{
		"Update": func(ctx context.Context, db *tikvx.Client) error { return update(ctx, db, "hot=mine") },
		"DeleteRange": func(ctx context.Context, db *tikvx.Client) error {
			return errorOf(db.DeleteRange(ctx, tikvx.AllKeys()))
		},
	} {
		for _, hangs := range []ports.Verb{ports.VerbPrewrite, ports.VerbCommit} {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "hot", "old")
				ctx, cancel := context.WithTimeout(w.Context(), time.Second)
				defer cancel()
				requests := 0
				w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
					switch verb := x.Request.Verb(); {
					case verb == ports.VerbPrewrite && requests == 0:
						requests++
						x.Answer(&ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyWriteConflict, Key: b("hot")}}})
					case verb == hangs && ctx.Err() == nil:
						x.Delay(2 * time.Second)
					}
				})
				err := call(ctx, db)
				require.ErrorIs(w, err, context.DeadlineExceeded, name)
				if hangs == ports.VerbPrewrite {
					requireTimedOutAfterConflicts(w, err, name)
					return
				}
				require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err), name)
				require.NotErrorIs(w, err, tikvx.ErrConflict, name)
			})
		}
	}
}

// updateAfterConflicts runs an Update whose first runs lose on a key, and whose next run is last.
func updateAfterConflicts(ctx context.Context, db *tikvx.Client, key string, conflicts int, last txnStep) error {
	return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if conflicts == 0 {
			return last(ctx, tx)
		}
		conflicts--
		return errors.Join(update(ctx, db, key+"=theirs"), putPairs(tx, key+"=mine"))
	})
}

// The second run makes a write of its own, whose outcome is unknown, and returns that error after a read's.
func TestJoinedUnknownOutcomeMatchesNoEarlierAttempt(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := updateAfterConflicts(ctx, db, "hot", 1, func(ctx context.Context, tx *tikvx.Txn) error {
			defer w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.Delay(2 * time.Second) })()
			unknown := update(ctx, db, "audit=1")
			return errors.Join(getKey("other")(ctx, tx), unknown)
		})
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(err))
		require.NotErrorIs(w, err, tikvx.ErrConflict)
	})
}

// ownError is an application's type of error.
type ownError struct{ error }

func (e ownError) Unwrap() error { return e.error }

// Two calls can return one error, as after a singleflight, so neither may modify it.
func TestUpdateDoesNotModifyItsFunctionsError(t *testing.T) {
	t.Parallel()
	for name, wrap := range map[string]func(error) error{
		"as it is": func(err error) error { return err },
		"%w":       func(err error) error { return fmt.Errorf("reading: %w", err) },
		"joined":   func(err error) error { return errors.Join(err, errGivenUp) },
		"own type": func(err error) error { return ownError{err} },
	} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			var returned error
			err := updateAfterConflicts(ctx, db, "hot", 1, func(ctx context.Context, tx *tikvx.Txn) error {
				time.Sleep(time.Second) // virtual time
				returned = wrap(getKey("other")(ctx, tx))
				return returned
			})
			require.ErrorIs(w, err, returned, name)
			require.NotErrorIs(w, returned, tikvx.ErrConflict, name)
			require.True(w, tikvx.Retryable(err), name)
			if name == "own type" {
				require.Equal(w, returned, err)
				return
			}
			require.ErrorIs(w, err, tikvx.ErrConflict, name)
			require.ErrorContains(w, err, "write conflict", name)
		})
	}
}

func TestTimeoutOfANestedUpdateKeepsItsRuns(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := updateAfterConflicts(ctx, db, "outer", 1, func(ctx context.Context, _ *tikvx.Txn) error {
			return updateAfterConflicts(ctx, db, "hot", 3, func(ctx context.Context, tx *tikvx.Txn) error {
				time.Sleep(time.Second) // virtual time
				return getKey("other")(ctx, tx)
			})
		})
		require.Equal(w, 4, requireTimedOutAfterConflicts(w, err, "Update").Runs)
	})
}

// A conflict sets CallOnly only if the application chooses the call's timestamp. Otherwise a program that repeats the
// call would fail until its deadline.
func TestCallOnlyMeansThatTheCallCanSucceed(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"plain", "LockAt", "Advance"} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, tx := w.Context(), beginWith(w, db, tikvx.Pessimistic())
			defer tx.Rollback(ctx) //nolint:errcheck // no other call runs
			var at tikvx.LockOption
			switch how {
			case "LockAt":
				at = app.LockAt(tx.StartTS())
			case "Advance":
				w.NoErr(errorOf(tx.Advance(ctx)))
			}
			w.NoErr(errorOf(tx.Exists(ctx, b("stock"))))
			commitPairs(w, db, "stock", "4")
			var e *tikvx.Error
			require.ErrorAs(w, errorOf(tx.Lock(ctx, keyList("stock"), at)), &e)
			require.Equal(w, []any{tikvx.ErrConflict, how != "plain"}, []any{e.Code, e.CallOnly}, how)
		})
	}
}

// The function meets two conflicts of its own, and has the conflict of another transaction.
func TestUpdateRetriesAfterAnyConflictOfItsTransaction(t *testing.T) {
	t.Parallel()
	unknown := &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown}
	for name, c := range map[string]struct {
		result func(first, second, foreign error) error
		runs   int
	}{
		"first":              {func(first, _, _ error) error { return first }, 2},
		"second":             {func(_, second, _ error) error { return second }, 2},
		"wrapped":            {func(first, _, _ error) error { return fmt.Errorf("booking: %w", first) }, 2},
		"foreign":            {func(_, _, foreign error) error { return foreign }, 1},
		"behind the foreign": {func(first, _, foreign error) error { return errors.Join(foreign, first) }, 2},
		"unknown outcome":    {func(_, second, _ error) error { return errors.Join(second, unknown) }, 1},
	} {
		runSeed(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) {
			runs := 0
			err := db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
				runs++
				if runs > 1 {
					return nil
				}
				other := beginLocking(w, db)
				w.NoErr(errors.Join(errorOf(tx.Exists(ctx, b("a"))), errorOf(other.Exists(ctx, b("a")))))
				commitPairs(w, db, "a", "1", "b", "1")
				first, second, foreign := lock(ctx, tx, "a"), lock(ctx, tx, "b"), lock(ctx, other, "a")
				for _, err := range []error{first, second, foreign} {
					require.ErrorIs(w, err, tikvx.ErrConflict)
				}
				w.NoErr(other.Rollback(ctx))
				return c.result(first, second, foreign)
			}, tikvx.Pessimistic())
			require.Equal(w, []any{c.runs, c.runs == 2}, []any{runs, err == nil}, "%s: %v", name, err)
		})
	}
}

// Web frameworks pass a context of their own type, which the function asserts. The client has no hooks, which derive
// a context.
func TestEachAttemptOfUpdateGetsTheCallersContext(t *testing.T) {
	t.Parallel()
	type request struct{ context.Context }
	runOnWall(t, sim.Config{}, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		own, attempts := &request{t.Context()}, 0
		require.NoError(t, db.Update(own, func(got context.Context, tx *app.Txn) error {
			attempts++
			require.True(t, got == own, "attempt %d", attempts)
			if attempts < 3 {
				require.NoError(t, put(t.Context(), db, "seat", "Bob"))
			}
			return tx.Put(b("seat"), b("Ada"))
		}))
		require.Equal(t, 3, attempts)
	})
}
