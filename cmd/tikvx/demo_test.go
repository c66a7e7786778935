package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/check"
)

// The demo passes its own check, and draws no progress bar without a terminal. The test runs in virtual time, so that
// the number of faults does not depend on the machine's speed.
func TestDemoPassesItsCheck(t *testing.T) { synctest.Test(t, testDemoPassesItsCheck) }

func testDemoPassesItsCheck(t *testing.T) {
	status, out, stderr := call(t, "demo", "--for", "500ms", "--seed", "3")
	require.Zero(t, status, stderr)
	require.Empty(t, stderr, "no bar")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Regexp(t, `^faults: \w`, lines[0])
	require.NotContains(t, out, "did not happen")
	require.Equal(t, 1, strings.Count(out, "(lost: "), "it says what lost counts")
	require.NotContains(t, out, "\nwrong: ", "a mistake")
	last := lines[len(lines)-1]
	require.Regexp(t, regexp.MustCompile(
		`^demo: ok transfers=[1-9]\d* conflicts=\d+ unknown=\d+ lost=\d+ wrong=0 total=100000 expected=100000$`), last)
}

// The demo's client uses 1PC and async commit, as on a real cluster.
func TestDemoCommitsFast(t *testing.T) {
	db, _, err := embed.Open(sim.Config{Splits: [][]byte{[]byte("m")}}, demoOptions()...)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	for keys, want := range map[string]app.CommitMode{"ab": app.OnePhase, "az": app.AsyncCommit} {
		var commit app.Commit
		err := db.Update(t.Context(), func(_ context.Context, tx *app.Txn) error {
			return errors.Join(tx.Put([]byte(keys[:1]), []byte("v")), tx.Put([]byte(keys[1:]), []byte("v")))
		}, app.ReportCommit(&commit))
		require.NoError(t, err)
		require.Equal(t, want, commit.Mode)
	}
}

// The checkers see only the history, so it must also have the answers that end a transfer.
func TestDemoRecordsAMissingAccount(t *testing.T) {
	db, _, err := embed.Open(sim.Config{}, demoOptions()...)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	d := &demoRun{db: db}
	got := d.transfer(t.Context(), 7, 8, 1, "first")
	require.ErrorIs(t, got.Err, app.ErrNotFound)
	require.Equal(t, []check.Read{{TS: got.Txn.Start, Key: "account/00007", Found: false}}, got.Reads)
	require.Equal(t, check.Aborted, got.Txn.Outcome)
	require.Equal(t, got.Err.Error(), got.Txn.Note)
}

func TestDemoFailsIfOutputFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr bytes.Buffer
		to := streams{out: fullDisk{}, stderr: &stderr}
		require.Equal(t, 5, run(t.Context(), []string{"demo", "--for", "100ms"}, to))
		require.Equal(t, "tikvx: disk full\n", stderr.String())
	})
}

func TestDemoIsInterrupted(t *testing.T) { synctest.Test(t, testDemoIsInterrupted) }

func testDemoIsInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	var out, stderr bytes.Buffer
	timer := time.AfterFunc(200*time.Millisecond, func() { cancel(interruption{os.Interrupt}) })
	defer timer.Stop()
	require.Equal(t, 130, run(ctx, []string{"demo", "--for", "1h"}, streams{out: &out, stderr: &stderr}))
	require.Contains(t, stderr.String(), "(interrupted)")
	require.NotContains(t, out.String(), "demo: ok")
}
