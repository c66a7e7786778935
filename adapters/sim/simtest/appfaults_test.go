package simtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// passUnder runs a test for 20 seeds under one fault class, which must strike. All runs must pass.
func passUnder(t *testing.T, class sim.Fault, test Test) {
	t.Helper()
	out := &fakeReporter{}
	s := newTestSession(t, out, sim.Config{Faults: sim.FaultsOf(class)}, settings{seeds: 20}, t.TempDir()+"/log", test)
	s.run()
	require.Empty(t, out.String())
	require.NotZero(t, s.totals.counts[class])
}

func writeInProcess(w *World, _ *app.Client) {
	w.Process("ada", func(ctx context.Context, db *app.Client) error {
		for i := range 10 {
			_ = write(ctx, db, fmt.Sprint(i))
		}
		return nil
	})
}

func TestEachAppFaultIsShownAndReplayed(t *testing.T) {
	require.Zero(t, sim.AllFaults&sim.AppFaults)
	for class := sim.FaultCutOff; class <= sim.FaultKill; class++ {
		r := &Result{}
		for seed := uint64(0); r.Counts[class] == 0; seed++ {
			require.Less(t, seed, uint64(50), class)
			r = attempt(t, sim.Config{Faults: sim.AllFaults | sim.AppFaults}, plan{seed: seed, draw: true}, writeInProcess)
			require.Empty(t, r.Failures)
		}
		require.Contains(t, strings.Join(r.Transcript.Story, "\n"), "!! "+class.String()+": ")
		tagged := func(e view.Event) bool { return e.Fault == class.String() }
		require.True(t, slices.ContainsFunc(r.log.Picture("").Events, tagged))
		stored, err := ParseTranscript(r.Transcript.String())
		require.NoError(t, err)
		require.Equal(t, r.Hash, Replay(t, sim.Config{}, stored, writeInProcess).Hash, class)
	}
	_, err := ParseTranscript("seed 1\nclasses flood")
	require.ErrorContains(t, err, `line 2: there is no fault class "flood"`)
}

func TestSeedsEnableSomeClasses(t *testing.T) {
	var always, ever = ^sim.FaultSet(0), sim.FaultSet(0)
	for seed := range uint64(20) {
		r := Try(t, sim.Config{Faults: sim.AllFaults | sim.AppFaults}, seed, writeInProcess)
		classes := r.Transcript.classes
		always, ever = always&classes, ever|classes
		for _, f := range []sim.Fault{sim.FaultHang, sim.FaultSilentPD, sim.FaultDiskFull, sim.FaultStall} {
			require.True(t, classes.Has(f) || r.Counts[f] == 0, f)
		}
	}
	require.Zero(t, always)
	require.Equal(t, sim.AllFaults|sim.AppFaults, ever)
}

func TestTranscriptOfRunReplaysUnderCheck(t *testing.T) {
	r := Try(t, sim.Config{Faults: sim.AllFaults}, 3, countConcurrently)
	require.NotContains(t, r.Transcript.String(), "\nclasses")
	again := Replay(t, sim.Config{Faults: sim.AllFaults | sim.AppFaults}, r.Transcript, countConcurrently)
	require.Equal(t, r.Hash, again.Hash)
}

// The client retries a cancelled commit until its deadline, and a cut-off can lose all of these attempts.
func TestCancelledCommitThatACutOffLosesIsNotStuck(t *testing.T) {
	for _, opts := range [][]app.ClientOption{nil, {app.FastCommits()}} {
		passUnder(t, sim.FaultCutOff, func(w *World, _ *app.Client) {
			db := w.Client("patient", append(opts, app.WithDefaultTimeout(time.Hour))...)
			w.Go("ada", func(ctx context.Context) error {
				distant, cancel := context.WithTimeout(ctx, 10*time.Minute)
				defer cancel()
				for i, ctx := range []context.Context{distant, context.Background(), distant, context.Background()} {
					call, cancel := context.WithCancel(ctx)
					time.AfterFunc(time.Second, cancel)
					w.Sometimes("unknown", app.OutcomeOf(write(call, db, fmt.Sprint(i))) == app.Unknown)
				}
				return nil
			})
		})
	}
}

func TestCancelledCommitThatTheTestHoldsIsStuck(t *testing.T) {
	r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
		w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.Hold() })
		ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
		time.AfterFunc(time.Second, cancel)
		require.Equal(w, app.Unknown, app.OutcomeOf(write(ctx, db, "k")))
	})
	require.Len(t, r.Failures, 1)
	require.Contains(t, r.Failures[0].Text, "client 1 was not closed")
}

func TestLostCommitExcusesNoOtherOperation(t *testing.T) {
	for _, holdsAnother := range []bool{false, true} {
		r := Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
			w.Intercept(ports.VerbCommit, func(x *sim.Exchange) { x.Hold() })
			commit := func(key string) ports.Timestamp {
				ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
				time.AfterFunc(time.Second, cancel)
				var e *app.Error
				require.ErrorAs(w, write(ctx, db, key), &e)
				return e.StartTS
			}
			w.clients[0].cancelledCommits = []ports.Timestamp{commit("lost")}
			if holdsAnother {
				commit("held")
			}
		})
		require.Equal(t, holdsAnother, len(r.Failures) > 0)
	}
}

func TestCutOffFailsCallsWhateverTheirDeadline(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second, 3 * time.Minute} {
		passUnder(t, sim.FaultCutOff, func(w *World, db *app.Client) {
			var outcomes []app.Outcome
			w.Go("ada", func(ctx context.Context) error {
				time.Sleep(2 * Turmoil)
				for i := range 6 {
					call, cancel := context.WithTimeout(ctx, timeout)
					if timeout == 0 {
						call = context.Background()
					}
					outcomes = append(outcomes, app.OutcomeOf(write(call, db, fmt.Sprint(i))))
					_, err := db.Get(call, []byte("missing"))
					w.Sometimes("a read fails", outcomes[i] == app.Committed && errors.Is(err, app.ErrUnavailable))
					cancel()
				}
				return nil
			})
			w.Wait()
			began := time.Now()
			s, err := db.Snapshot(w.Context())
			w.NoErr(err)
			_, _ = s.Get(w.Context(), []byte("missing"))
			require.Less(w, time.Since(began), time.Second, "the client has recovered")
			for i, outcome := range outcomes {
				stored, err := s.Exists(w.Context(), fmt.Append(nil, i))
				w.NoErr(err)
				require.True(w, outcome == app.Unknown || stored == (outcome == app.Committed))
				w.Sometimes("aborted", outcome == app.Aborted)
				w.Sometimes("unknown and applied", outcome == app.Unknown && stored)
				w.Sometimes("unknown and not applied", outcome == app.Unknown && !stored)
			}
		})
	}
}

func TestRareCodeMeetsFaultsAfterABusyLoop(t *testing.T) {
	passUnder(t, sim.FaultStall, func(w *World, db *app.Client) {
		w.Go("ada", func(ctx context.Context) error {
			for range 500 {
				_, _ = db.Timestamp(ctx)
			}
			began := time.Now()
			err := write(ctx, db, "k")
			w.Sometimes("the last call stalls", time.Since(began) > time.Second)
			if app.Retryable(err) { // stalls can add up to its timeout
				return nil
			}
			return err
		})
		w.Wait()
		w.Do(func(s *sim.World) { require.LessOrEqual(w, s.Counts()[sim.FaultStall], uint64(maxAppFaults/2)) })
	})
}

func TestConflictsStrikeOnlyOptimisticUpdates(t *testing.T) {
	passUnder(t, sim.FaultConflict, func(w *World, db *app.Client) {
		w.Go("ada", func(ctx context.Context) error {
			runs := 0
			put := func(_ context.Context, tx *app.Txn) error { runs++; return tx.Put([]byte("k"), []byte("v")) }
			w.NoErr(db.Update(ctx, put, app.Pessimistic()))
			require.Equal(w, 1, runs)
			w.NoErr(db.Update(ctx, put))
			w.Sometimes("the function runs again", runs > 2)
			runs = 0
			w.NoErr(db.Update(ctx, put, app.Pipelined()))
			w.Sometimes("a pipelined function runs again", runs > 1)
			tx, err := db.Begin(ctx)
			w.NoErr(err)
			w.NoErr(put(ctx, tx))
			_, err = tx.Commit(ctx)
			return err
		})
	})
}

func TestSuspensionLetsGCPassSnapshotsAndOldLocks(t *testing.T) {
	passUnder(t, sim.FaultSuspension, func(w *World, db *app.Client) {
		tx, err := db.Begin(w.Context(), app.Pessimistic())
		w.NoErr(err)
		defer tx.Rollback(w.Context())
		_, err = tx.Lock(w.Context(), [][]byte{[]byte("locked")})
		w.NoErr(err)
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		writeInTask(w, db)
		_, err = s.Get(w.Context(), []byte("k"))
		w.Do(func(world *sim.World) {
			suspended := world.Counts()[sim.FaultSuspension] > 0
			require.Equal(w, suspended, errors.Is(err, app.ErrTooOld), "%v", err)
			passed := func(gc ports.GCState) bool { return gc.GCSafePoint > s.TS() }
			require.Equal(w, suspended, slices.ContainsFunc(world.GCStates(), passed))
		})
	})
}

func TestClocksDiffer(t *testing.T) {
	passUnder(t, sim.FaultClocks, func(w *World, db *app.Client) {
		east := w.Clock("east")
		require.True(w, east().Equal(time.Now()), "faults begin with the first task")
		writeInTask(w, db)
		require.Equal(w, east(), w.Clock("east")())
		w.Sometimes("ahead", east().After(time.Now()))
		w.Sometimes("behind", east().Before(time.Now()))
	})
}

func TestStuckTaskFailsUnderAppFaults(t *testing.T) {
	for seed := range uint64(6) {
		r := Try(t, sim.Config{Faults: sim.AppFaults}, seed, func(w *World, _ *app.Client) {
			w.Process("ada", func(ctx context.Context, db *app.Client) error {
				for {
					_ = write(ctx, db, "k")
					time.Sleep(5 * time.Second)
				}
			})
		})
		require.Contains(t, r.Transcript.Failure.String(), "stuck: ada has not ended")
	}
}
