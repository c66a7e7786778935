package scenarios_test

import (
	"context"
	"errors"
	"iter"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

const ignoredScanError = "the error of a scan was ignored"

// countItems is the faulty loop. It also counts the item that has the error.
func countItems[T any](seq iter.Seq2[T, error]) (n int) {
	for range seq {
		n++
	}
	return n
}

// failingLoop loops over a sequence that fails, and stops at the error or continues.
type failingLoop func(stops bool)

func loopOver[T any](w *simtest.World, seq iter.Seq2[T, error]) failingLoop {
	return func(stops bool) {
		var last error
		for _, last = range seq {
			if last != nil && stops {
				break
			}
		}
		require.Error(w, last)
	}
}

func loopOverIterator(w *simtest.World, it *app.Iterator) failingLoop {
	return func(stops bool) {
		require.False(w, it.Next())
		require.False(w, it.Next())
		if stops {
			require.Error(w, errors.Join(it.Err(), it.Err()))
		}
	}
}

// embeddingReader hides the type of a transaction or snapshot.
type embeddingReader struct{ app.Reader }

// failingLoopsOf returns a loop for each sequence of a reader and of a snapshot that belongs to it.
func failingLoopsOf(w *simtest.World, r app.Reader, s func() *app.Snapshot) map[string]func() failingLoop {
	ctx, cancel := context.WithCancel(w.Context())
	cancel()
	names := tuple.Of1[string](tuple.New("name"))
	people, all := table.New(tuple.Space(names), names.Key), table.Query{Range: names.Range()}
	plan, ranges := query.Plan{Kind: query.PlanDAG, Data: []byte(sim.PlanAscending)}, []app.KeyRange{keyRange("a", "z")}
	return map[string]func() failingLoop{
		"Scan":               func() failingLoop { return loopOver(w, r.Scan(ctx)) },
		"Table.Scan":         func() failingLoop { return loopOver(w, people.Scan(ctx, r, all)) },
		"an invalid query":   func() failingLoop { return loopOver(w, people.Scan(w.Context(), r, table.Query{})) },
		"an own reader":      func() failingLoop { return loopOver(w, people.Scan(ctx, embeddingReader{r}, all)) },
		"a derived snapshot": func() failingLoop { return loopOver(w, s().With(app.NotFillCache()).Scan(ctx)) },
		"ScanVersions":       func() failingLoop { return loopOver(w, s().ScanVersions(ctx)) },
		"Snapshot.Iterator":  func() failingLoop { return loopOverIterator(w, s().Iterator(ctx)) },
		"lease.List":         func() failingLoop { return loopOver(w, lease.List(ctx, s(), b("lease/"))) },
		"query.Coprocess":    func() failingLoop { return loopOver(w, query.Coprocess(ctx, s(), plan, ranges)) },
	}
}

func failingLoopsOfTxn(w *simtest.World, tx *app.Txn) map[string]func() failingLoop {
	loops := failingLoopsOf(w, tx, func() *app.Snapshot { return tx.Snapshot() })
	released := func() app.Savepoint {
		s := tx.Savepoint()
		_ = s.Release() // a pipelined transaction has no savepoints
		return s
	}
	loops["Txn.Iterator"] = func() failingLoop { return loopOverIterator(w, tx.Iterator(w.Context(), app.Limit(0))) }
	loops["Txn.Writes"] = func() failingLoop { return loopOver(w, tx.Writes(app.Limit(0))) }
	loops["Savepoint.Writes"] = func() failingLoop { return loopOver(w, released().Writes()) }
	loops["Savepoint.Before"] = func() failingLoop { return loopOver(w, released().Before()) }
	return loops
}

func TestViewFailsOnlyIfALoopIgnoresItsError(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		for name := range failingLoopsOf(w, nil, nil) {
			view := func(stops bool, result error) error {
				return db.View(ctx, func(_ context.Context, s *app.Snapshot) error {
					failingLoopsOf(w, s, func() *app.Snapshot { return s })[name]()(stops)
					return result
				})
			}
			require.NoError(w, view(true, nil), name)
			require.ErrorContains(w, view(false, nil), ignoredScanError, name)
			require.Equal(w, app.ErrNotFound, view(false, app.ErrNotFound), name)
		}
	})
}

func TestCommitFailsOnlyIfALoopIgnoresItsError(t *testing.T) {
	t.Parallel()
	for mode, opts := range map[string][]app.TxnOption{
		"optimistic": nil, "pessimistic": {app.Pessimistic()}, "serializable": {app.Serializable()},
		"serializable with locks": {app.Serializable(), app.Pessimistic()}, "pipelined": {app.Pipelined()},
	} {
		t.Run(mode, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				// commit writes the value, unless it is empty.
				commit := func(name string, stops bool, value string) error {
					tx, err := db.Begin(ctx, opts...)
					w.NoErr(err)
					if value != "" {
						w.NoErr(tx.Put(b(name), b(value)))
					}
					if value != "" && tx.IsPessimistic() {
						w.NoErr(lock(ctx, tx, name))
					} else if value != "" && mode == "pipelined" {
						w.NoErr(tx.Flush(ctx))
					}
					failingLoopsOfTxn(w, tx)[name]()(stops)
					_, err = tx.Commit(ctx)
					require.True(w, tx.Finished())
					return err
				}
				for name := range failingLoopsOfTxn(w, nil) {
					require.NoError(w, errors.Join(commit(name, true, ""), commit(name, true, "fallback")), name)
					for _, value := range []string{"", "partial"} {
						err := commit(name, false, value)
						require.ErrorContains(w, err, ignoredScanError, name)
						require.Equal(w, app.Aborted, app.OutcomeOf(err), name)
					}
					time.Sleep(100 * time.Millisecond) // the secondaries and the rollback
					require.Zero(w, storedLocks(w), name)
					require.Equal(w, "fallback", newestValue(w, db, name), name)
				}
			})
		})
	}
}

// The scans of the second region get no response.
func TestUpdateDoesNotCommitHalfAScan(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		commitPairs(w, db, "a", "1", "b", "2", "y", "3", "z", "4")
		time.Sleep(time.Second)
		w.Script("lose-request verb=Scan nth=2 times=100")
		err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return tx.Put(b("count"), b(strconv.Itoa(countItems(tx.Scan(ctx)))))
		})
		require.ErrorContains(w, err, ignoredScanError)
		require.ErrorIs(w, err, app.ErrUnavailable)
		require.True(w, app.Retryable(err))
		require.Empty(w, newestValue(w, db, "count"))
	})
}

func TestUpdateRetriesAfterAnIgnoredErrorThatCallsForIt(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		commitPairs(w, db, "a", "1", "z", "2")
		ctx, cancel := context.WithTimeout(ctx, time.Hour) // a round of GC outlasts the default timeout
		defer cancel()
		runs := 0
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if runs++; runs == 1 {
				time.Sleep(2 * time.Second)
				w.NoErr(errorOf(db.Admin().GC(ctx, time.Second)))
			}
			return tx.Put(b("count"), b(strconv.Itoa(countItems(tx.Scan(ctx)))))
		}))
		require.Equal(w, 2, runs)
		require.Equal(w, "2", newestValue(w, db, "count"))
	})
}

// These programs have not taken a failed scan for a complete one.
func TestCommitSucceedsAfterErrorsThatWereNotIgnored(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		commitPairs(w, db, "lease/a", "no lease", "lease/b", "no lease")
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			require.Equal(w, 2, countItems(tx.Scan(ctx)))
			require.Equal(w, 2, countItems(lease.List(ctx, tx.Snapshot(), b("lease/"))), "ErrFormat does not end the loop")
			require.Equal(w, 1, countItems(db.SnapshotAt(0).Scan(ctx)), "the snapshot is not the transaction's")
			tx.Iterator(ctx, app.Limit(0)) // it is never used

			closed := tx.Iterator(ctx, app.Limit(0))
			require.False(w, closed.Next())
			require.Error(w, closed.Close())
			require.Error(w, closed.Err())

			next, stop := iter.Pull2(tx.Scan(ctx, app.Limit(0)))
			defer stop()
			_, err, _ := next()
			require.Error(w, err)
			return tx.Put(b("k"), b("v"))
		}))
	})
}

func TestDeferredCloseDoesNotReceiveAnIteratorsError(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		err := db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
			it := tx.Iterator(ctx, app.Limit(0))
			defer it.Close()
			require.False(w, it.Next())
			return tx.Put(b("k"), b("v"))
		})
		require.ErrorIs(w, err, app.ErrMisuse)
	})
}
