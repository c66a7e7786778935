package simtest

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// commitMode commits a transaction and returns its commit mode.
func commitMode(w *World, db *app.Client) app.CommitMode {
	tx, err := db.Begin(w.Context())
	w.NoErr(err)
	w.NoErr(tx.Put([]byte("k"), []byte("v")))
	commit, err := tx.Commit(w.Context())
	w.NoErr(err)
	return commit.Mode
}

// Each seed runs in both commit modes. The test's own client options override the mode.
func TestSeedsAreRunBothWays(t *testing.T) {
	ways := map[app.CommitMode][]uint64{}
	RunBoth(t, sim.Config{Seed: 7}, func(w *World, db *app.Client) {
		way := commitMode(w, db)
		ways[way] = append(ways[way], w.Seed())
		require.Equal(w, way, commitMode(w, w.Client("other")))
		slow := w.Client("slow", app.WithTxnDefaults(app.TwoPhaseOnly()))
		require.Equal(w, app.TwoPhase, commitMode(w, slow))
		require.Equal(w, app.OnePhase, commitMode(w, w.Client("quick", app.FastCommits())))
	})
	require.Len(t, ways, 2)
	require.NotEmpty(t, ways[app.OnePhase])
	require.Equal(t, ways[app.TwoPhase], ways[app.OnePhase])
}

// failOnFastLoss fails if a request was lost and transactions use one-phase commit.
func failOnFastLoss(w *World, db *app.Client) {
	way := commitMode(w, db)
	w.Go("writer", func(ctx context.Context) error {
		for range 30 {
			_ = write(ctx, db, "k")
		}
		return nil
	})
	w.Wait()
	w.Do(func(world *sim.World) {
		if counts := world.Counts(); counts[sim.FaultRequestLost] > 0 && way == app.OnePhase {
			w.Errorf("a request was lost")
		}
	})
}

// A failure that needs fast commits is shrunk, saved and replayed with fast commits, whichever subtest replays the
// transcript.
func TestTranscriptsRememberFastCommits(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.log")
	out, s := &fakeReporter{}, settings{seeds: 50, shrink: 500}
	require.Nil(t, newTestSession(t, out, messages, s, file, failOnFastLoss).search())
	run := newTestSession(t, out, messages, s, file, failOnFastLoss)
	run.fast = true
	r := run.search()
	out.failed(t, r)
	run.report(r)

	small, err := ReadTranscript(file)
	require.NoError(t, err)
	require.Equal(t, 1, small.Len(), "%v", small)
	require.Regexp(t, `(?m)^seed 0x[0-9a-f]+\ncommits fast\nrequest-lost \d+=1\n$`, small.String())
	require.True(t, Replay(t, messages, small, failOnFastLoss).Failed())
	for _, s := range []settings{{seeds: 1}, {replay: file}} {
		next := newTestSession(t, &fakeReporter{}, messages, s, file, failOnFastLoss).search()
		require.NotNil(t, next)
		require.Equal(t, small, &Transcript{Seed: next.Transcript.Seed, fast: true, made: next.Transcript.made})
	}

	// Without the line "commits fast", the fast subtest also replays with two-phase commit.
	require.NoError(t, os.WriteFile(file, []byte("seed 0x7\n"), 0o600))
	run = newTestSession(t, t, messages, settings{replay: file}, file, func(w *World, db *app.Client) {
		require.Equal(w, app.TwoPhase, commitMode(w, db))
		writeInTask(w, db)
	})
	run.fast = true
	run.run()
	_, err = ParseTranscript("seed 0x7\ncommits slow\n")
	require.Error(t, err)
}
