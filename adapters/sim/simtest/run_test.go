package simtest

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// fakeReporter records the reported errors and log messages.
type fakeReporter struct {
	strings.Builder
	logged strings.Builder
}

func (*fakeReporter) Helper()                          {}
func (s *fakeReporter) Errorf(f string, a ...any)      { fmt.Fprintf(s, f, a...) }
func (s *fakeReporter) Logf(f string, a ...any)        { fmt.Fprintf(&s.logged, f, a...) }
func (s *fakeReporter) Output() io.Writer              { return continuation{&s.Builder} }
func (s *fakeReporter) failed(t *testing.T, r *Result) { require.NotNil(t, r, s.String()) }

// continuation removes the indentation that aligns further lines with a message of package testing.
type continuation struct{ message *strings.Builder }

func (c continuation) Write(p []byte) (int, error) {
	for line := range strings.Lines(string(p)) {
		c.message.WriteString(strings.TrimPrefix(line, "    "))
	}
	return len(p), nil
}

// newTestSession returns a session like that of Run or Exhaust, with the given settings and transcript file.
func newTestSession(t *testing.T, out reporter, cfg sim.Config, s settings, file string, test Test) *session {
	pictures := t.TempDir()
	for _, variable := range []string{"TMPDIR", "TMP"} {
		t.Setenv(variable, pictures)
	}
	session := &session{t: t, out: out, cfg: cfg, settings: s, test: test}
	if file != "" {
		session.files = transcriptFiles{dir: filepath.Dir(file), test: strings.TrimSuffix(filepath.Base(file), ".log")}
	}
	session.pacing = newSearchClock(func() time.Time { return time.Unix(1, 0) }, time.Time{})
	return session
}

// failOnLoss fails if a request was lost, so its minimal transcript has one lost request.
func failOnLoss(w *World, db *app.Client) {
	w.Go("writer", func(ctx context.Context) error {
		for i := range 30 {
			_ = write(ctx, db, fmt.Sprint(i))
		}
		return nil
	})
	w.Wait()
	w.Do(func(world *sim.World) {
		if counts := world.Counts(); counts[sim.FaultRequestLost] > 0 {
			w.Errorf("a request was lost")
		}
	})
}

var messages = sim.Config{Faults: sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost, sim.FaultSlow)}

func TestAFailureIsShrunkReportedAndReplayed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sub", "x.log")
	out, s := &fakeReporter{}, settings{seeds: 50, shrink: 500}
	run := newTestSession(t, out, messages, s, file, failOnLoss)
	r := run.search()
	out.failed(t, r)
	run.report(r)
	require.Contains(t, out.String(), "check: a request was lost")
	require.Contains(t, out.String(), fmt.Sprintf("-sim.seed=%#x", r.Transcript.Seed))
	require.Contains(t, out.String(), "-sim.replay="+filepath.ToSlash(file))

	small, err := ReadTranscript(file)
	require.NoError(t, err)
	require.Equal(t, 1, small.Len(), "%v", small)
	require.Contains(t, small.log(), "request-lost ")

	// The next run replays the file first.
	again := &fakeReporter{}
	next := newTestSession(t, again, messages, settings{seeds: 1}, file, failOnLoss).search()
	again.failed(t, next)
	require.Equal(t, small.made, next.Transcript.made)
	// Once the transcript passes, the seeds run again.
	require.Nil(t, newTestSession(t, again, messages, settings{seeds: 1}, file, func(*World, *app.Client) {}).search())
}

// incrementOnce returns a test that increments a counter, with a timeout too short for the client to recover from every
// fault. Unless handlesUnknown is set, the test wrongly treats an unknown outcome as an abort. One lost message exposes
// that bug.
func incrementOnce(handlesUnknown bool) Test {
	return func(w *World, db *app.Client) {
		var outcome app.Outcome
		w.Go("adder", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second/10)
			defer cancel()
			outcome = app.OutcomeOf(write(ctx, db, "k"))
			return nil
		})
		w.Wait()
		snap, err := db.Snapshot(w.Context())
		w.NoErr(err)
		_, err = snap.Get(w.Context(), []byte("k"))
		if outcome == app.Aborted || !handlesUnknown && outcome == app.Unknown {
			require.ErrorIs(w, err, app.ErrNotFound)
		}
	}
}

func TestEverySequenceIsRun(t *testing.T) {
	bounds := sim.Bounds{Sites: []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost}, Depth: 20, Most: 2}
	file := filepath.Join(t.TempDir(), "x.log")
	out := &fakeReporter{}
	sequences := func(out reporter, s settings, file string, handlesUnknown bool) int {
		run := newTestSession(t, out, messages, s, file, incrementOnce(handlesUnknown))
		run.exhaust(bounds)
		return run.sequences
	}
	require.Greater(t, sequences(out, settings{seeds: 5}, file, true), 5)
	require.Empty(t, out.String())
	Exhaust(t, messages, bounds, incrementOnce(true))

	found := sequences(out, settings{shrink: 10}, file, false)
	require.Contains(t, out.String(), "-sim.replay="+filepath.ToSlash(file))
	require.NotContains(t, out.String(), "-sim.seed")
	require.Contains(t, out.String(), fmt.Sprintf("found by:       run %d of the exhaustive search\ninjected: ", found))
	small, err := ReadTranscript(file)
	require.NoError(t, err)
	require.Equal(t, 1, small.Len(), "%v", small)
	require.Equal(t, found, sequences(&fakeReporter{}, settings{}, "", false), "always the same")
	require.Zero(t, sequences(out, settings{}, file, false), "the file comes first")
	require.Zero(t, sequences(out, settings{replay: file}, file, true))
}

func TestOneSeedOneTranscript(t *testing.T) {
	runs := 0
	count := func(w *World, db *app.Client) {
		runs++
		writeInTask(w, db)
	}
	trace := filepath.Join(t.TempDir(), "trace")
	newTestSession(t, t, messages, settings{only: true, seed: 7, seeds: 1, trace: trace}, "", count).run()
	require.Equal(t, 1, runs)
	require.FileExists(t, trace)
	newTestSession(t, t, messages, settings{seeds: 3, check: true}, "", count).run()
	require.Equal(t, 7, runs)
	file := filepath.Join(t.TempDir(), "x.log")
	require.NoError(t, os.WriteFile(file, []byte("seed 0x7\n"), 0o600))
	newTestSession(t, t, messages, settings{seeds: 3, replay: file}, "", count).run()
	require.Equal(t, 8, runs)
	out := &fakeReporter{}
	require.Nil(t, newTestSession(t, out, messages, settings{seeds: 3, replay: file + ".missing"}, "", count).search())
	_, missing := os.Open(file + ".missing")
	require.Contains(t, out.String(), missing.Error())
	require.Equal(t, 8, runs)
}

// With -sim.check, each sequence of an exhaustive search also runs twice, with identical results.
func TestSequencesAreChecked(t *testing.T) {
	bounds := sim.Bounds{Sites: []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost}, Depth: 10, Most: 2}
	runs := 0
	run := newTestSession(t, t, messages, settings{check: true}, "", func(w *World, db *app.Client) {
		runs++
		incrementOnce(true)(w, db)
	})
	run.exhaust(bounds)
	require.Greater(t, run.sequences, 5)
	require.Equal(t, 2*run.sequences, runs)

	out := &fakeReporter{}
	newTestSession(t, out, messages, settings{check: true}, "", func(w *World, db *app.Client) {
		runs++
		w.Go("t", func(ctx context.Context) error {
			time.Sleep(time.Duration(runs) * time.Millisecond)
			return write(ctx, db, "k")
		})
	}).exhaust(bounds)
	require.Contains(t, out.String(), "diverged: ")
}

// With -sim.check, a nondeterministic test is reported with the first decision that differs.
func TestDivergingRunsAreReported(t *testing.T) {
	calls := 0
	out := &fakeReporter{}
	s := settings{seeds: 1, check: true}
	run := newTestSession(t, out, messages, s, "", func(w *World, db *app.Client) {
		calls++
		w.Go("t", func(ctx context.Context) error {
			time.Sleep(time.Duration(calls) * time.Millisecond)
			return write(ctx, db, "k")
		})
	})
	r := run.search()
	out.failed(t, r)
	require.Equal(t, "diverged", r.Failures[0].Kind)
	require.Regexp(t, `^decision \d+ differs: `, r.Failures[0].Text)
	require.Regexp(t, `first run:  t=\S+ t → PD: Timestamp\n  second run: t=\S+ t → PD: Timestamp$`, r.Failures[0].Text)
	run.report(r)
	require.Contains(t, out.String(), "diverged: ")

	longer := &Result{choices: []choice{{}}}
	where, _ := divergence(&Result{}, longer)
	require.Equal(t, "0 decisions, then 1", where)
	where, _ = divergence(&Result{}, &Result{Hash: 1})
	require.Contains(t, where, "after the last decision")
	_, differs := divergence(longer, longer)
	require.False(t, differs)
}

func TestRunUsesFlags(t *testing.T) {
	Run(t, messages, writeInTask)
	_, err := os.Stat("testdata")
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestTranscripts(t *testing.T) {
	text := "seed 0x2a\ndelay 3=1 9=4\nrequest-lost 17=1\n"
	tr, err := ParseTranscript("# a comment\n\n" + text)
	require.NoError(t, err)
	require.Equal(t, text, tr.String())
	require.Equal(t, 3, tr.Len())
	tr.Failure = Failure{Kind: "panic", Text: "ouch\nstack"}
	tr.Story = make([]string, maxStoryLines+2)
	require.Contains(t, tr.String(), "# panic: ouch\n#\n")
	require.NotContains(t, tr.String(), "stack")
	require.Contains(t, tr.String(), "# … and 2 more\n")
	for _, bad := range []string{"", "seed x\n", "seed 1\nseed 2\n", "seed 1\nno-site 1=1\n", "seed 1\ndelay 1=0\n"} {
		_, err := ParseTranscript(bad)
		require.Error(t, err, bad)
	}
	_, err = ReadTranscript(filepath.Join(t.TempDir(), "none"))
	require.Error(t, err)
	require.Error(t, tr.Write("/dev/null/x/y"))
}

func TestConfigurationsThatMakeNoRun(t *testing.T) {
	nothing := func(*World, *app.Client) {}
	r := Try(t, sim.Config{Chooser: sim.Boring{}}, 1, nothing)
	require.Contains(t, r.Failures[0].Text, "Config.Chooser must be nil")
	require.True(t, Try(t, sim.Config{Stores: -1}, 1, nothing).Failed())
	bad := &Transcript{made: []decision{{"no-site", 1, 1}}}
	require.True(t, Replay(t, sim.Config{}, bad, nothing).Failed())
	require.Equal(t, bad, Shrink(t, sim.Config{}, bad, 0, nothing))
}
