package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// txnStep makes calls of a transaction.
type txnStep func(context.Context, *tikvx.Txn) error

func getKey(key string) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error { return errorOf(tx.Get(ctx, b(key))) }
}

// scanFirst takes at most n pairs from a scan, and leaves its loop.
func scanFirst(n int, opts ...tikvx.ScanOption) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		got := 0
		for _, err := range tx.Scan(ctx, opts...) {
			if got++; err != nil || got == n {
				return err
			}
		}
		return nil
	}
}

// undone runs a step and rolls back to a savepoint before it.
func undone(step txnStep) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		before := tx.Savepoint()
		return errors.Join(step(ctx, tx), before.Rollback())
	}
}

// inFailedStatement runs a step in a statement that then fails, and so releases its locks. The primary is another key.
func inFailedStatement(step txnStep) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		err := lock(ctx, tx, "z")
		_ = tx.Statement(ctx, func(ctx context.Context) error { // returns errGivenUp
			err = errors.Join(err, step(ctx, tx))
			return errGivenUp
		})
		return err
	}
}

// seenReads lists what a transaction may have read of the data b=0 d=0 p=0 r=0, and rival writes that must abort it or
// must not. The rival's "k=" deletes k.
var seenReads = map[string]struct {
	pessimistic       bool
	read              txnStep
	conflicts, spares string
}{
	"a key": {read: getKey("d"), conflicts: "d=1 d=", spares: "d=0 c=1"},
	"existence": {conflicts: "d=", spares: "d=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		return errorOf(tx.Exists(ctx, b("d")))
	}},
	"a range":        {read: scanFirst(9, tikvx.Range(b("c"), b("q"))), conflicts: "c=1 d= m=1 pz=1", spares: "b=1 q=1"},
	"an empty range": {read: scanFirst(9, tikvx.Range(b("e"), b("o"))), conflicts: "e=1 n=1", spares: "d=1 o=1"},
	"keys only":      {read: scanFirst(9, tikvx.KeysOnly()), conflicts: "a=1 r=", spares: "b=1"},
	"a limit":        {read: scanFirst(9, tikvx.Limit(2)), conflicts: "a=1 c=1 d=1", spares: "d0=1 p=1"},
	"a left loop":    {read: scanFirst(1), conflicts: "a=1 b=", spares: "c=1 d=1"},
	"in reverse":     {read: scanFirst(3, tikvx.Reverse()), conflicts: "s=1 m=1 e=1 d=1", spares: "c=1 b=1"},
	"small pages":    {read: scanFirst(3, tikvx.PageSize(1)), conflicts: "c=1 e=1 n=1 p=", spares: "q=1 r=1"},
	"an open iterator": {conflicts: "b=1", spares: "c=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		it := tx.Iterator(ctx)
		it.Next()
		return it.Err()
	}},
	"an unused iterator": {spares: "a=1 b=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		return tx.Iterator(ctx).Err()
	}},
	"up to an own write": {conflicts: "bb=1", spares: "cc=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Put(b("c"), b("own")), scanFirst(2)(ctx, tx))
	}},
	"a key that an undone write hid": {
		conflicts: "b=1", spares: "d=1",
		read: undone(func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Delete(b("d")), scanFirst(9)(ctx, tx))
		}),
	},
	"a key whose write is undone": {conflicts: "d=1", read: undone(func(ctx context.Context, tx *tikvx.Txn) error {
		return errors.Join(getKey("d")(ctx, tx), tx.Put(b("d"), b("own")))
	})},
	"a deleted range": {conflicts: "e=1", spares: "g=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		return tx.DeleteRange(ctx, keyRange("c", "f"))
	}},
	"an unchanged entry": {conflicts: "d=1", spares: "d=0", read: func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Put(b("d"), b("0")), tx.Mark(b("d"), app.Unchanged, 0))
	}},
	"a fresh entry": {conflicts: "e=1", spares: "d=1", read: func(_ context.Context, tx *tikvx.Txn) error {
		return errors.Join(tx.Delete(b("e")), tx.Mark(b("e"), app.Fresh, 0))
	}},
	"a key that OnlyIfExists skipped": {conflicts: "e=1", read: func(ctx context.Context, tx *tikvx.Txn) error {
		return errorOf(tx.Lock(ctx, keyList("e"), tikvx.OnlyIfExists()))
	}},
	"a released lock": {
		pessimistic: true, conflicts: "d=1", spares: "b=1",
		read: inFailedStatement(func(ctx context.Context, tx *tikvx.Txn) error {
			return errorOf(tx.GetForUpdate(ctx, b("d")))
		}),
	},
	"the existence of a released key": {
		pessimistic: true, conflicts: "d=", spares: "d=1",
		read: inFailedStatement(func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Lock(ctx, keyList("d"), tikvx.CheckExistence())
			return errors.Join(err, errorOf(tx.Exists(ctx, b("d"))))
		}),
	},
	"a failed insert": {
		pessimistic: true, conflicts: "d=", spares: "d=1",
		read: inFailedStatement(func(ctx context.Context, tx *tikvx.Txn) error {
			if err := errors.Join(tx.Insert(b("d"), b("own")), lock(ctx, tx, "d")); !errors.Is(err, tikvx.ErrKeyExists) {
				return fmt.Errorf("the insert: %w", err)
			}
			return nil
		}),
	},
	"a checked insert": {
		pessimistic: true, conflicts: "e=1",
		read: inFailedStatement(func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Insert(b("e"), b("own")), lock(ctx, tx, "e"))
		}),
	},
}

func TestSerializableValidatesWhatTheApplicationHasSeen(t *testing.T) {
	t.Parallel()
	for name, c := range seenReads {
		t.Run(name, func(t *testing.T) {
			for want, writes := range map[string]string{"conflict": c.conflicts, "ok": c.spares} {
				for write := range strings.FieldsSeq(writes) {
					for _, kind := range []tikvx.TxnOption{tikvx.Pessimistic(), nil} {
						if kind == nil && c.pessimistic {
							continue
						}
						runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
							commitPairs(w, db, "b", "0", "d", "0", "p", "0", "r", "0")
							tx := beginWith(w, db, tikvx.Serializable(), kind)
							w.NoErr(errors.Join(c.read(ctx, tx), tx.Put(b("z"), b("own"))))
							commitPairs(w, db, strings.Split(write, "=")...)
							require.Equal(w, want, commitVerdict(w, tx), "after %s, with %T", write, kind)
						})
					}
				}
			}
		})
	}
}

// The prewrite checks an inserted and deleted key without locking it, so a rival can create it before commit_ts.
func TestSerializableValidatesAnInsertThatIsDeletedAgain(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(_ context.Context, w *simtest.World, db *tikvx.Client) {
		tx := beginWith(w, w.Client("slow"), tikvx.Serializable())
		w.NoErr(errors.Join(tx.Insert(b("a"), b("own")), tx.Delete(b("a")), tx.Put(b("z"), b("own"))))
		w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			if x.Client == "slow" && string(x.Request.(*ports.PrewriteRequest).Mutations[0].Key) == "z" {
				x.Delay(time.Second)
			}
		})
		w.Go("rival", func(ctx context.Context) error {
			time.Sleep(500 * time.Millisecond)
			return put(ctx, db, "a", "1")
		})
		require.Equal(w, "conflict", commitVerdict(w, tx))
		w.Wait()
	})
}

func TestFailedValidationNamesTheRead(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		fail := func(read txnStep, value string) (e *tikvx.Error) {
			tx := beginWith(w, db, tikvx.Serializable())
			w.NoErr(errors.Join(read(ctx, tx), tx.Put(b("z"), b("own"))))
			commitPairs(w, db, "secret", value)
			_, err := tx.Commit(ctx)
			require.ErrorAs(w, err, &e)
			require.EqualError(w, err,
				"tikvx: commit: write conflict: another transaction has changed what this one read; retry the transaction")
			require.True(w, tikvx.Retryable(err))
			return e
		}
		commitPairs(w, db, "secret", "0")
		e := fail(getKey("secret"), "1")
		require.Equal(w, b("secret"), e.Key)
		require.Nil(w, e.Range)
		e = fail(scanFirst(9, tikvx.Prefix(b("s"))), "2")
		require.Equal(w, &tikvx.KeyRange{Start: b("s"), End: b("t")}, e.Range)
		require.Nil(w, e.Key)
		require.Equal(w, "secret=2", committedText(w, db))
	})
}

// A pessimistic transaction can see two versions of the data, with writes or without.
func TestSerializableRejectsReadsOfSeveralTimestamps(t *testing.T) {
	t.Parallel()
	for name, later := range map[string]txnStep{
		"the same key": func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(errorOf(tx.GetForUpdate(ctx, b("a"))), tx.Put(b("a"), b("own")))
		},
		"a locked key": func(ctx context.Context, tx *tikvx.Txn) error { return errorOf(tx.GetForUpdate(ctx, b("x"))) },
		"no lock": func(ctx context.Context, tx *tikvx.Txn) error {
			return errorOf(tx.Lock(ctx, keyList("y"), tikvx.OnlyIfExists()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for want, changed := range map[string]string{"conflict": "a", "ok": "unread"} {
				runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
					commitPairs(w, db, "a", "0", "x", "0", "y", "0")
					var commit tikvx.Commit
					tx := beginWith(w, db, tikvx.Serializable(), tikvx.Pessimistic(), tikvx.ReportCommit(&commit))
					w.NoErr(getKey("a")(ctx, tx))
					commitPairs(w, db, changed, "1", "x", "1", "y", "")
					w.NoErr(later(ctx, tx))
					require.Equal(w, want, commitVerdict(w, tx))
					require.Equal(w, want == "ok" && name != "no lock", commit.Mode != tikvx.NothingToCommit)
				})
			}
		})
	}
}

// errUnequal is the verdict of compareAfterRival.
var errUnequal = errors.New("a and x differ")

// compareAfterRival returns a function for Update that reads a, locks x, and fails if they differ. In the first attempt
// a rival commits pairs between the two calls.
func compareAfterRival(w *simtest.World, db *tikvx.Client, runs *int, pairs ...string) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		a, err := tx.Get(ctx, b("a"))
		w.NoErr(errors.Join(err, tx.Put(b("z"), b("own"))))
		if *runs++; *runs == 1 {
			commitPairs(w, db, pairs...)
		}
		x, err := tx.GetForUpdate(ctx, b("x"))
		if err == nil && string(a) != string(x) {
			return errUnequal
		}
		return err
	}
}

func TestUpdateReturnsNoErrorOfAStateThatNeverExisted(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		option     tikvx.TxnOption
		rival      string
		err        error
		runs       int
		afterwards string
	}{
		"never true":         {tikvx.Serializable(), "a 1 x 1", nil, 2, "a=1 x=1 z=own"},
		"true":               {tikvx.Serializable(), "x 1", errUnequal, 1, "a=0 x=1"},
		"true of the retry":  {tikvx.Serializable(), "a 1 x 2", errUnequal, 2, "a=1 x=2"},
		"without the option": {nil, "a 1 x 1", errUnequal, 1, "a=1 x=1"},
	} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "0", "x", "0")
			runs := 0
			err := db.Update(ctx, compareAfterRival(w, db, &runs, strings.Fields(c.rival)...), tikvx.Pessimistic(), c.option)
			require.Equal(w, []any{c.err, c.runs, c.afterwards}, []any{err, runs, committedText(w, db)}, name)
			require.Zero(w, storedLocks(w))
		})
	}
}

// The locks are released after the validation, so a rival that waits for one cannot cause a retry.
func TestUpdateValidatesAnErrorWhileItHoldsTheLocks(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "x", "0")
		var locks []int
		w.Intercept(ports.VerbBatchGet, func(*sim.Exchange) { locks = append(locks, storedLocks(w)) })
		require.Equal(w, errGivenUp, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(errorOf(tx.GetForUpdate(ctx, b("x"))))
			return errGivenUp
		}, tikvx.Pessimistic(), tikvx.Serializable()))
		require.Equal(w, []int{1}, locks)
	})
}

// The function has made a write outside the transaction, which another attempt would repeat.
func TestUpdateDoesNotValidateAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "0", "x", "0")
		runs, unknown := 0, &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown}
		require.Same(w, unknown, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			require.Equal(w, errUnequal, compareAfterRival(w, db, &runs, "a", "1", "x", "1")(ctx, tx))
			return unknown
		}, tikvx.Pessimistic(), tikvx.Serializable()))
	})
}

// Update withholds an error about the data if the reads cannot be validated. The error of a failed call is returned
// without validation.
func TestUpdateWithholdsAnErrorThatItCannotValidate(t *testing.T) {
	t.Parallel()
	for _, callFails := range []bool{false, true} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "0", "x", "0")
			w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) { x.Delay(2 * time.Second) })
			limited, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			var own error
			err := db.Update(limited, func(ctx context.Context, tx *tikvx.Txn) error {
				if own = compareAfterRival(w, db, new(int), "a", "1", "x", "1")(ctx, tx); callFails {
					_, own = tx.BatchGet(ctx, keyList("b", "c"))
				}
				return own
			}, tikvx.Pessimistic(), tikvx.Serializable())
			require.ErrorIs(w, err, context.DeadlineExceeded)
			require.Equal(w, callFails, errors.Is(err, own))
			require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
		})
	}
}

// The second attempt holds the key's lock, which does not cover what the first attempt has read.
func TestSerializableValidatesTheReadsOfAStatementsFirstAttempt(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "0")
		tx, runs := beginWith(w, db, tikvx.Serializable(), tikvx.Pessimistic()), 0
		w.NoErr(tx.Statement(ctx, func(ctx context.Context) error {
			if runs++; runs == 1 {
				w.NoErr(getKey("a")(ctx, tx))
				commitPairs(w, db, "a", "1")
			}
			return errors.Join(lock(ctx, tx, "a"), tx.Put(b("a"), b("own")))
		}))
		require.Equal(w, 2, runs)
		require.Equal(w, "conflict", commitVerdict(w, tx))
	})
}

func TestValidationOfExistsFetchesNoValue(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "0")
		tx := beginWith(w, db, tikvx.Serializable())
		w.NoErr(errors.Join(errorOf(tx.Exists(ctx, b("a"))), tx.Put(b("z"), b("own"))))
		commitPairs(w, db, "a", "")
		w.Intercept(ports.VerbBatchGet, func(*sim.Exchange) { w.Errorf("a batch get") })
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) { require.True(w, x.Request.(*ports.ScanRequest).KeyOnly) })
		var e *tikvx.Error
		require.ErrorAs(w, errorOf(tx.Commit(ctx)), &e)
		require.Equal(w, []any{tikvx.ErrConflict, b("a"), true}, []any{e.Code, e.Key, e.Range == nil})
	})
}

// commitCost returns the mode and the cost of the commit alone, on four regions and with slow replies.
func commitCost(t *testing.T, body txnStep, opts ...tikvx.TxnOption) (mode tikvx.CommitMode, cost tikvx.Cost) {
	run(t, sim.Config{Splits: keyList("c", "e", "m")}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("measured", app.FastCommits())
		commitPairs(w, db, "b", "0", "d", "0", "f", "0", "p", "0")
		time.Sleep(time.Second) // the secondaries are committed
		tx := beginWith(w, db, append(opts, tikvx.ReportCost(&cost))...)
		w.NoErr(body(w.Context(), tx))
		w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(roundTrip) })
		cost = tikvx.Cost{}
		commit, err := tx.Commit(w.Context())
		w.NoErr(err)
		mode = commit.Mode
	})
	return mode, cost
}

// roundTrip is the latency of a request in commitCost.
const roundTrip = 100 * time.Millisecond

func TestValidationIsOneRoundOfParallelReads(t *testing.T) {
	t.Parallel()
	body := func(ctx context.Context, tx *tikvx.Txn) error {
		_, err := tx.BatchGet(ctx, keyList("a", "b", "d", "p"))
		return errors.Join(err, scanFirst(9)(ctx, tx), tx.Put(b("z"), b("own")))
	}
	_, plain := commitCost(t, body, tikvx.TwoPhaseOnly())
	mode, cost := commitCost(t, body, tikvx.Serializable())
	require.Equal(t, tikvx.TwoPhase, mode)
	require.Equal(t, plain.Requests+3+4, cost.Requests, "a batch get for each of three regions, and a scan of four")
	require.Equal(t, plain.Elapsed/roundTrip+1, cost.Elapsed/roundTrip)
	require.EqualValues(t, 1, cost.Phases.Validate/roundTrip)
	require.Zero(t, plain.Phases.Validate)
}

func TestReadsThatNeedNoValidationCostNoRequest(t *testing.T) {
	t.Parallel()
	write := func(ctx context.Context, tx *tikvx.Txn) error { return readAndWrite(ctx, tx, keyList("a", "b")) }
	for name, body := range map[string]txnStep{
		"no write": scanFirst(9), "written": write,
		"two regions": func(ctx context.Context, tx *tikvx.Txn) error { return readAndWrite(ctx, tx, keyList("b", "p")) },
		"locked later": func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(getKey("d")(ctx, tx), lock(ctx, tx, "d"), write(ctx, tx))
		},
		"locked first": func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(errorOf(tx.GetForUpdate(ctx, b("d"))), getKey("d")(ctx, tx), write(ctx, tx))
		},
	} {
		for _, kind := range []tikvx.TxnOption{nil, tikvx.Pessimistic()} {
			wantMode, want := commitCost(t, body, kind)
			mode, cost := commitCost(t, body, kind, tikvx.Serializable())
			require.Equal(t, wantMode, mode, "%s, %T", name, kind)
			require.NotEqual(t, tikvx.TwoPhase, mode)
			require.Equal(t, want.Requests, cost.Requests, "%s, %T", name, kind)
		}
	}
}

// Readers push the min_commit_ts of an ordinary lock, which would force a new commit_ts and validation each time.
func TestReadersDoNotStarveAValidation(t *testing.T) {
	t.Parallel()
	for _, kind := range []tikvx.TxnOption{nil, tikvx.Pessimistic()} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "0", "x", "0")
			tx := beginWith(w, w.Client("writer"), tikvx.Serializable(), kind)
			w.NoErr(errors.Join(lock(ctx, tx, "x"), getKey("a")(ctx, tx), tx.Put(b("x"), b("own"))))
			validations := 0
			w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) { validations++; x.Delay(20 * time.Millisecond) })
			for _, name := range []string{"reader 1", "reader 2"} {
				w.Go(name, func(context.Context) error {
					for !tx.Finished() && newestValue(w, db, "x") == "0" {
						time.Sleep(time.Millisecond)
					}
					return nil
				})
			}
			require.Equal(w, "ok", commitVerdict(w, tx))
			require.Equal(w, 1, validations)
			w.Wait()
		})
	}
}

// countAndInsert inserts a key under "n/" whose value is the number of keys before it.
func countAndInsert(name int) txnStep {
	return func(ctx context.Context, tx *tikvx.Txn) error {
		count := 0
		for _, err := range tx.Scan(ctx, tikvx.Prefix(b("n/"))) {
			if count++; err != nil {
				return err
			}
		}
		return tx.Insert(fmt.Appendf(nil, "n/%02d", name), fmt.Append(nil, count))
	}
}

// All transactions have locked their keys before any validates, so each meets the locks of all others.
func TestOldestOfConflictingValidationsCommits(t *testing.T) {
	t.Parallel()
	for _, latency := range []time.Duration{time.Millisecond, 200 * time.Millisecond} {
		run(t, sim.Config{Splits: keyList("n/03")}, func(w *simtest.World, db *tikvx.Client) {
			txns, verdicts := make([]*tikvx.Txn, 6), make([]string, 6)
			for i := range txns {
				txns[i] = beginWith(w, db, tikvx.Serializable())
				w.NoErr(countAndInsert(i)(w.Context(), txns[i]))
			}
			w.Intercept(ports.VerbNone, func(x *sim.Exchange) { x.Delay(latency) })
			for i, tx := range txns {
				w.Go(fmt.Sprint(i), func(context.Context) error { verdicts[i] = commitVerdict(w, tx); return nil })
			}
			w.Wait()
			require.Equal(w, "ok"+strings.Repeat(" conflict", 5), strings.Join(verdicts, " "))
		})
	}
}

func TestFiftyThatCountAndInsertAllFinish(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n/25")
	var tasks []*sim.Task
	errs, begin := make([]error, 50), c.w.Now()
	for i := range errs {
		tasks = append(tasks, c.start(func(ctx context.Context) {
			errs[i] = c.db.Update(ctx, countAndInsert(i), tikvx.Serializable())
		}))
	}
	c.await(tasks...)
	require.NoError(t, errors.Join(errs...))
	require.Less(t, c.w.Now().Sub(begin), tikvx.DefaultTimeout/4)
	counts := map[string]bool{}
	for pair := range strings.FieldsSeq(c.scan()) {
		counts[pair[len("n/00="):]] = true
	}
	require.Len(t, counts, 50, "each has counted another number")
}

// The younger transaction's prewrite meets the older one's lock, while the older one's validation meets the younger
// one's. No store sees that deadlock. If the younger one is serializable, it aborts. If it is an async commit, the
// older one aborts.
func TestValidationEndsADeadlockWithAPrewrite(t *testing.T) {
	t.Parallel()
	for want, option := range map[string]tikvx.TxnOption{"a=0 x=older": tikvx.Serializable(), "a=v x=v": nil} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, _ *tikvx.Client) {
			db := w.Client("fast", app.FastCommits())
			commitPairs(w, db, "a", "0")
			older, younger := beginWith(w, db, tikvx.Serializable()), beginWith(w, db, option)
			w.NoErr(errors.Join(getKey("a")(ctx, older), older.Put(b("x"), b("older"))))
			w.NoErr(errors.Join(errorOf(younger.Exists(ctx, b("b"))), putAll(younger, keyList("a", "x"))))
			w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
				if x.Request.(*ports.PrewriteRequest).StartTS == older.StartTS() {
					x.OnReply(func(ports.Reply) { x.Delay(20 * time.Millisecond) })
				}
			})
			var youngerErr error
			w.Go("younger", func(ctx context.Context) error {
				time.Sleep(10 * time.Millisecond)
				_, youngerErr = younger.Commit(ctx)
				return nil
			})
			begin := time.Now()
			_, err := older.Commit(ctx)
			w.Wait()
			require.Less(w, time.Since(begin), 500*time.Millisecond)
			key, winner := b("a"), younger
			if option != nil {
				err, youngerErr, key, winner = youngerErr, err, b("x"), older
			}
			var e *tikvx.Error
			require.ErrorAs(w, err, &e)
			require.Equal(w, []any{tikvx.ErrConflict, key, winner.StartTS()}, []any{e.Code, e.Key, e.ConflictTS})
			w.NoErr(youngerErr)
			require.Equal(w, want, committedText(w, db))
		})
	}
}

// A pipelined transaction holds its locks while its program reads, and its reads cannot bypass a validator's locks.
func TestSerializablePrewriteDoesNotWaitForAPipelinedReader(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		load := beginWith(w, db, tikvx.Pipelined())
		w.NoErr(errors.Join(load.Put(b("x"), b("load")), load.Flush(ctx)))
		// A store does not tell the prewrite of a pessimistic transaction the TTL of a lock.
		for _, kind := range []tikvx.TxnOption{tikvx.TwoPhaseOnly(), tikvx.Pessimistic()} {
			tx := beginWith(w, db, tikvx.Serializable(), kind)
			w.NoErr(errors.Join(errorOf(tx.Exists(ctx, b("b"))), errorOf(tx.Lock(ctx, keyList("a"))),
				putAll(tx, keyList("a", "x"))))
			begin := time.Now()
			require.Equal(w, "conflict", commitVerdict(w, tx))
			require.Less(w, time.Since(begin), time.Second)
		}
		w.NoErr(load.Rollback(ctx))
	})
}

// A validation resolves the lock of a finished or dead transaction, and pushes that of an ordinary two-phase commit.
func TestValidationHandlesTheLocksOfOtherTransactions(t *testing.T) {
	t.Parallel()
	for name, l := range map[string]leftover{
		"committed": {ttl: time.Minute, commit: true}, "dead": {ttl: time.Millisecond}, "alive": {ttl: time.Minute},
	} {
		c := newCluster(t, "m")
		c.put("a=0")
		db, _ := c.client("serializable", tikvx.WithTxnDefaults(tikvx.Serializable()))
		tx := c.begin(db, "z=own")
		c.must(func(ctx context.Context) error { return getKey("a")(ctx, tx) })
		l.primary, l.keys, l.value = "p", []string{"a"}, "1"
		c.plantLocks(l)
		c.w.Run(c.w.Now().Add(time.Second), nil)
		if _, err := c.commit(tx); l.commit {
			require.ErrorIs(t, err, tikvx.ErrConflict)
		} else {
			require.NoError(t, err, name)
		}
	}
}

// Heartbeats keep the locks alive during a long validation. If the caller gives up, the transaction is aborted.
func TestSlowValidationCommitsOrAborts(t *testing.T) {
	t.Parallel()
	for timeout, want := range map[time.Duration]tikvx.Outcome{time.Minute: tikvx.Committed, time.Second: tikvx.Aborted} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "0", "x", "0")
			tx := beginWith(w, db, tikvx.Serializable())
			w.NoErr(errors.Join(getKey("a")(ctx, tx), tx.Put(b("x"), b("own"))))
			w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) { x.Delay(10 * time.Second) })
			w.Go("reader", func(context.Context) error {
				time.Sleep(8 * time.Second)
				newestValue(w, db, "x")
				return nil
			})
			limited, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			require.Equal(w, want, tikvx.OutcomeOf(errorOf(tx.Commit(limited))))
			w.Wait()
			require.Zero(w, storedLocks(w))
		})
	}
}

func TestSerializableLimitsTheReadsOfAWriter(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, tx := w.Context(), beginWith(w, db, tikvx.Serializable())
		for range tikvx.MaxSerializableReads + 1 {
			w.NoErr(tx.Iterator(ctx).Close()) // a scan counts even if it sends no request
		}
		require.True(w, tx.ReadOnly(), "without writes it could still commit")
		w.NoErr(tx.Put(b("a"), b("own")))
		w.Intercept(ports.VerbPrewrite, func(*sim.Exchange) { w.Errorf("a prewrite") })
		_, err := tx.Commit(ctx)
		require.ErrorIs(w, err, tikvx.ErrTooLarge)
		require.EqualError(w, err, "tikvx: commit: too large (reads): more than 1000000")
		require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
	})
}

func TestAuditAcceptsValidations(t *testing.T) {
	t.Parallel()
	report := auditWriteAndReads(t, func(ctx context.Context, db *app.Client, _ *sim.World) {
		require.NoError(t, put(ctx, db, "k", "0", "l", "0"))
		runs := 0
		require.NoError(t, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			err := errors.Join(scanFirst(9)(ctx, tx), tx.Put(b("k"), b("own")))
			runs++
			return errors.Join(err, put(ctx, db, "l", "1"))
		}, tikvx.Serializable()))
		require.Equal(t, 2, runs)
	})
	require.Empty(t, report.Found)
}

// Client.DeleteRange is not atomic, so a default of the client does not make its batches validate their scans.
func TestClientDeleteRangeIgnoresSerializableDefaults(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("strict", tikvx.WithTxnDefaults(tikvx.Serializable()))
		commitPairs(w, db, "a", "0", "b", "0")
		w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			require.NotZero(w, x.Request.(*ports.PrewriteRequest).MinCommitTS)
		})
		w.NoErr(errorOf(db.DeleteRange(w.Context(), tikvx.AllKeys())))
		require.Equal(w, "nothing", committedText(w, db))
	})
}

// A transaction that the first validation has pushed may commit below the second commit_ts.
func TestEachCommitTimestampIsValidatedAfresh(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "0")
		tx, begin := beginWith(w, w.Client("renewing"), tikvx.Serializable()), time.Now()
		w.NoErr(errors.Join(getKey("a")(ctx, tx), tx.Put(b("x"), b("own"))))
		w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
			r := x.Request.(*ports.PrewriteRequest)
			r.MinCommitTS = r.StartTS + 1 // so that a reader can force a second commit_ts
		})
		delays := map[bool]time.Duration{false: 200 * time.Millisecond, true: time.Second}
		w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.Delay(delays[x.Client == "renewing"]) })
		w.Go("rival", func(ctx context.Context) error {
			err := put(ctx, db, "a", "1")
			require.Empty(w, newestValue(w, db, "x"))
			return err
		})
		time.Sleep(100 * time.Millisecond)
		require.Equal(w, "conflict", commitVerdict(w, tx))
		require.Greater(w, time.Since(begin), time.Second, "the first validation has passed")
		w.Wait()
	})
}

// A rival writes the same value again, which only the version shows.
func TestSerializableCommitValidatesVersions(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		for _, locks := range []bool{false, true} {
			for rewritten, want := range map[string]string{"a": "conflict", "b": "ok"} {
				commitPairs(w, db, "a", "1", "b", "1")
				opts := []tikvx.TxnOption{tikvx.Serializable()}
				if locks {
					opts = append(opts, tikvx.Pessimistic())
				}
				tx := beginWith(w, db, opts...)
				w.NoErr(errorOf(tx.BatchGet(ctx, keyList("a", "b"))))
				v, err := tx.GetVersion(ctx, b("a"))
				w.NoErr(err)
				require.NotZero(w, v.TS)
				w.NoErr(errorOf(tx.Get(ctx, b("a"))))
				require.ErrorIs(w, errorOf(tx.GetVersion(ctx, b("absent"))), tikvx.ErrNotFound)
				commitPairs(w, db, rewritten, "1")
				if locks {
					w.NoErr(errorOf(tx.GetForUpdate(ctx, b("a"))))
				}
				w.NoErr(tx.Put(b("z"), b("own")))
				require.Equal(w, want, commitVerdict(w, tx))
			}
		}
	})
}

func TestVersionOfALockedKeyIsTheLockedOne(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		commitPairs(w, db, "a", "old")
		tx := beginWith(w, db, tikvx.Serializable(), tikvx.Pessimistic())
		require.ErrorIs(w, errorOf(tx.Get(ctx, b("absent"))), tikvx.ErrNotFound) // it fixes the read timestamp
		commitPairs(w, db, "a", "new")
		want, err := db.SnapshotAt(tikvx.MaxTimestamp).GetVersion(ctx, b("a"))
		w.NoErr(err)
		w.NoErr(errorOf(tx.GetForUpdate(ctx, b("a"))))
		got, err := tx.GetVersion(ctx, b("a"))
		w.NoErr(err)
		require.Equal(w, want, got)
		w.NoErr(tx.Delete(b("a")))
		require.ErrorIs(w, errorOf(tx.GetVersion(ctx, b("a"))), tikvx.ErrNotFound)
		require.Equal(w, "ok", commitVerdict(w, tx))
	})
}
