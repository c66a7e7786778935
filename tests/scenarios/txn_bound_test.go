package scenarios_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var errSchemaChanged = errors.New("the schema has changed")

func TestValidUntilKeepsFastCommits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.db, _ = c.client("fast", app.FastCommits())
	for mode, pairs := range map[app.CommitMode][]string{app.OnePhase: {"a=1"}, app.AsyncCommit: {"b=1", "z=1"}} {
		var asked []ports.Timestamp
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, putPairs(tx, pairs...))
			commit, err := tx.Commit(ctx)
			require.NoError(t, err)
			require.Equal(t, mode, commit.Mode)
			require.Len(t, asked, 1)
			require.LessOrEqual(t, asked[0], commit.TS)
		}, app.ValidUntil(func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			asked = append(asked, at)
			return ports.MaxTimestamp, nil
		}))
	}
}

func TestAddedBoundsAndValidUntilAllHold(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	var asked []string
	bound := func(name string, beyond int64, err error) func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
		return func(_ context.Context, at ports.Timestamp) (ports.Timestamp, error) {
			asked = append(asked, name)
			return ports.Timestamp(int64(at) + beyond), err
		}
	}
	const far = 1 << 40
	own, wide := app.ValidUntil(bound("own", far, nil)), app.AlsoValidUntil(bound("wide", far, nil))
	tight := app.AlsoValidUntil(bound("tight", 0, nil)) // below a two-phase commit's timestamp at first
	for _, tc := range []struct {
		opts  []app.TxnOption
		asked string
		err   error
	}{
		{[]app.TxnOption{wide}, "wide", nil},
		{[]app.TxnOption{wide, own}, "own wide", nil},
		{[]app.TxnOption{tight, wide}, "tight wide tight wide", nil},
		{[]app.TxnOption{wide, tight}, "wide tight wide tight", nil},
		{[]app.TxnOption{wide, app.ValidUntil(bound("own", -1, nil))}, "own", app.ErrAssertion},
		{[]app.TxnOption{own, app.AlsoValidUntil(bound("bad", far, errSchemaChanged)), wide}, "own bad", errSchemaChanged},
		{[]app.TxnOption{app.AlsoValidUntil(nil)}, "", app.ErrMisuse},
	} {
		asked = nil
		c.do(func(ctx context.Context) {
			require.ErrorIs(t, c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := c.db.Timestamp(ctx) // commit_ts will exceed start_ts + 1
				return errors.Join(err, putPairs(tx, "a=1"))
			}, tc.opts...), tc.err)
		})
		require.Equal(t, tc.asked, strings.Join(asked, " "))
	}
}

// A read between the first answer and the prewrite raises the store's max_ts above the bound.
func TestCommitAboveTheBoundAsksAgain(t *testing.T) {
	t.Parallel()
	for name, second := range map[string]func(ports.Timestamp) (ports.Timestamp, error){
		"renewed": func(at ports.Timestamp) (ports.Timestamp, error) { return at, nil },
		"expired": func(at ports.Timestamp) (ports.Timestamp, error) { return at - 1, nil },
		"failed":  func(at ports.Timestamp) (ports.Timestamp, error) { return at, errSchemaChanged },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			db, _ := c.client("fast", app.FastCommits())
			var asked []ports.Timestamp
			var commit app.Commit
			var err error
			bound := app.ValidUntil(func(ctx context.Context, at ports.Timestamp) (ports.Timestamp, error) {
				if asked = append(asked, at); len(asked) > 1 {
					return second(at)
				}
				return at, c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
					return errorOf(s.BatchGet(ctx, keyList("z")))
				})
			})
			c.do(func(ctx context.Context) {
				err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "z=1") },
					app.ReportCommit(&commit), bound)
			})
			c.awaitUnlocked(time.Second)
			require.Len(t, asked, 2)
			if name == "renewed" {
				require.NoError(t, err)
				require.Equal(t, app.Commit{TS: asked[1], Mode: app.TwoPhase}, commit)
				return
			}
			require.ErrorIs(t, err, app.ErrAssertion)
			require.Equal(t, name == "failed", errors.Is(err, errSchemaChanged))
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			require.Empty(t, c.get("a", "z"))
		})
	}
}

func TestRefusedOrPanickingBoundLeavesNoLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	for _, kind := range []app.TxnOption{nil, app.Pessimistic(), app.Pipelined()} {
		for _, panics := range []bool{false, true} {
			c.seen = nil
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				require.NoError(t, putPairs(tx, "a=1", "z=1"))
				if lock(ctx, tx, "a") != nil { // a pipelined transaction locks by flushing
					require.NoError(t, tx.Flush(ctx))
				}
				if panics {
					require.PanicsWithValue(t, errSchemaChanged, func() { _, _ = tx.Commit(ctx) })
				} else {
					require.ErrorIs(t, errorOf(tx.Commit(ctx)), errSchemaChanged)
				}
				require.True(t, tx.Finished())
			}, kind, app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
				if panics {
					panic(errSchemaChanged)
				}
				return 0, errSchemaChanged
			}))
			c.awaitUnlocked(time.Second)
			require.Zero(t, c.seen.count(ports.VerbPrewrite)+c.seen.count(ports.VerbCommit))
		}
	}
}

func TestChangedSchemaIsReportedInPlaceOfAnAssertion(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, later := range []error{nil, errSchemaChanged} {
		answers := []error{nil, later}
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, tx.AssertExists(b("a")))
			var e *app.Error
			require.ErrorAs(t, errorOf(tx.Commit(ctx)), &e)
			require.Equal(t, app.ErrAssertion, e.Code)
			require.Equal(t, later, e.Err)
			require.Equal(t, later == nil, e.Key != nil)
		}, app.ValidUntil(func(context.Context, ports.Timestamp) (_ ports.Timestamp, err error) {
			err, answers = answers[0], answers[1:]
			return ports.MaxTimestamp, err
		}))
	}
}

// unbounded is a bound that accepts every commit timestamp.
func unbounded(context.Context, ports.Timestamp) (ports.Timestamp, error) {
	return ports.MaxTimestamp, nil
}

func TestPrewritesAfterABoundAreOfferedAndCounted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	var log offerLog
	var cost app.Cost
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1", "x=1") },
			app.ValidUntil(unbounded), app.Hooks(&log), app.ReportCost(&cost))
	})
	require.ElementsMatch(t, []string{"Prewrite a", "Prewrite x"}, log.offers)
	require.Positive(t, cost.Phases.Prewrite)
}

func TestCommitThatIsCancelledInItsBoundSendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits())
	var err error
	c.do(func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		err = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
			app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
				cancel()
				return ports.MaxTimestamp, nil
			}))
	})
	require.ErrorIs(t, err, app.ErrCancelled)
	require.Equal(t, app.Aborted, app.OutcomeOf(err))
	require.Zero(t, c.seen.count(ports.VerbPrewrite))
}

func TestCommitThatTimesOutInItsBoundSendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits(), app.WithDefaultTimeout(time.Second))
	var err error
	c.do(func(context.Context) {
		err = db.Update(context.Background(), func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "a=1") },
			app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
				c.w.Current().Sleep(10 * time.Second)
				return ports.MaxTimestamp, nil
			}))
	})
	require.ErrorIs(t, err, app.ErrUnavailable)
	require.Equal(t, app.Aborted, app.OutcomeOf(err))
	require.Zero(t, c.seen.count(ports.VerbPrewrite))
}

func TestCodesInABoundsErrorDoNotDescribeTheCommit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, putPairs(tx, "a=1"))
		_, err := tx.Commit(ctx)
		require.ErrorIs(t, err, app.ErrAssertion)
		require.ErrorIs(t, err, errSchemaChanged)
		require.NotErrorIs(t, err, app.ErrConflict)
	}, app.ValidUntil(func(context.Context, ports.Timestamp) (ports.Timestamp, error) {
		return 0, errors.Join(errSchemaChanged, app.ErrConflict)
	}))
}

// A prewrite arrives after the limit, and after a read that has raised the store's max_ts.
func TestCommitWithinHoldsInEachMode(t *testing.T) {
	t.Parallel()
	unbounded := func(context.Context, ports.Timestamp) (ports.Timestamp, error) { return ports.MaxTimestamp, nil }
	for _, tc := range []struct {
		opt  app.TxnOption
		keys []string
		mode app.CommitMode
	}{
		{nil, []string{"a=1"}, app.OnePhase},
		{nil, []string{"a=1", "z=1"}, app.AsyncCommit},
		{app.TwoPhaseOnly(), []string{"a=1"}, app.TwoPhase},
		{app.CausalConsistency(), []string{"a=1"}, app.OnePhase},
		{app.Pessimistic(), []string{"a=1"}, app.OnePhase},
		{app.ValidUntil(unbounded), []string{"a=1"}, app.OnePhase},
		{app.AlsoValidUntil(unbounded), []string{"a=1", "z=1"}, app.AsyncCommit},
		{app.CheckCommitTS(func(ports.Timestamp) bool { return true }), []string{"a=1"}, app.TwoPhase},
	} {
		run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, reader *app.Client) {
			w.Script("delay by=2s verb=Prewrite key=a times=1")
			w.Go("reader", func(ctx context.Context) error {
				time.Sleep(1500 * time.Millisecond)
				return reader.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
					return errorOf(s.BatchGet(ctx, keyList("a")))
				})
			})
			var commit app.Commit
			var starts []ports.Timestamp
			w.NoErr(w.Client("fast", app.FastCommits()).Update(w.Context(), func(_ context.Context, tx *app.Txn) error {
				starts = append(starts, tx.StartTS())
				return errors.Join(putPairs(tx, tc.keys...), tx.Configure(app.CommitWithin(time.Second)))
			}, tc.opt, app.CommitWithin(time.Hour), app.ReportCommit(&commit)))
			require.Len(w, starts, 2)
			require.Equal(w, tc.mode, commit.Mode)
			require.LessOrEqual(w, commit.TS.Time().Sub(starts[1].Time()), time.Second)
		})
	}
}

func TestCommitWithinReportsItsLimit(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		ctx, limit := w.Context(), app.CommitWithin(time.Second)
		require.ErrorIs(w, errorOf(db.Begin(ctx, app.CommitWithin(0), limit)), app.ErrMisuse)
		writer, reader := beginWith(w, db, limit), beginWith(w, db, limit)
		patient := beginWith(w, db, app.CommitWithin(math.MaxInt64))
		require.ErrorIs(w, patient.Configure(limit, app.CommitWithin(-time.Second)), app.ErrMisuse)
		w.NoErr(errors.Join(putPairs(writer, "a=1"), putPairs(patient, "b=1"), errorOf(reader.Exists(ctx, b("a")))))
		time.Sleep(2 * time.Second)
		_, err := writer.Commit(ctx)
		require.EqualError(w, err, "tikvx: commit: transaction too old: it had to commit within 1s of its start "+
			"(CommitWithin); retry it, and commit sooner")
		require.True(w, errors.Is(err, app.ErrTxnTooOld) && app.Retryable(err))
		w.NoErr(errors.Join(errorOf(reader.Commit(ctx)), errorOf(patient.Commit(ctx))))
	})
}
