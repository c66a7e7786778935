package simtest

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Run runs a test in one simulated world per seed, starting at cfg.Seed. At the first failing seed it fails t, prints
// the seed and the command to reproduce it, shrinks the run, and writes the transcript to testdata/sim/<name of the
// test>.log. As long as that file exists, Run replays it first. Commit it with the fix. Run also writes a picture of
// the shrunk run to a new HTML file in [os.TempDir], and prints its path.
//
// Each seed enables a subset of the fault classes in cfg.Faults ([sim.NewSwarm]). cfg.Chooser must be nil. The flags
// -sim.seed, -sim.seeds, -sim.check, -sim.replay and -sim.shrink change what is run. -sim.trace and -sim.html name
// files for the trace and the picture.
func Run(t *testing.T, cfg sim.Config, test Test) {
	t.Helper()
	s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: transcriptFile(t), test: test}
	s.run()
}

// RunBoth runs each seed in two subtests. In "two-phase", clients use two-phase commit, as with [Run]. In "fast",
// clients get [app.FastCommits] before their own options, and commit like clients of a real cluster.
//
// The subtest "two-phase" uses the same transcript file as Run, so the file stays valid when a test changes from Run to
// RunBoth.
func RunBoth(t *testing.T, cfg sim.Config, test Test) {
	t.Helper()
	file := transcriptFile(t)
	t.Run("two-phase", func(t *testing.T) {
		t.Helper()
		s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: file, test: test}
		s.run()
	})
	t.Run("fast", func(t *testing.T) {
		t.Helper()
		s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: transcriptFile(t), test: test, fast: true}
		s.run()
	})
}

// transcriptFile returns the path of a test's transcript.
func transcriptFile(t *testing.T) string {
	return filepath.Join("testdata", "sim", filepath.FromSlash(t.Name())+".log")
}

// reporter is the part of testing.T that reports failures.
type reporter interface {
	Helper()
	Errorf(format string, args ...any)
	Logf(format string, args ...any)
}

// session is one call of [Run] or [Exhaust], or one subtest of [RunBoth].
type session struct {
	settings
	t    *testing.T
	out  reporter
	cfg  sim.Config
	file string
	test Test
	// fast enables fast commits for seeded runs. A transcript specifies its own commit mode.
	fast bool
	// totals accumulates the fault statistics of all runs except shrinking runs. sequences counts the runs of an
	// exhaustive search.
	totals    faultTotals
	sequences int
	// bounds and coverage describe a finished exhaustive search. bounds is nil if there was none.
	bounds   *sim.Bounds
	coverage sim.Coverage
	// last is the last run.
	last *Result
}

// run implements [Run].
func (s *session) run() {
	s.t.Helper()
	if failed := s.search(); failed != nil {
		s.report(failed)
		return
	}
	s.conclude()
}

// search runs the transcript and the seeds until a run fails. It reports an unreadable transcript immediately.
func (s *session) search() *Result {
	s.t.Helper()
	path, given := s.replay, s.replay != ""
	if !given && !s.only {
		path = s.file
	}
	if path != "" {
		transcript, err := ReadTranscript(path)
		switch {
		case err == nil:
			r := s.runPlan(replayPlan(transcript))
			if given || r.Failed() {
				return onlyFailed(r)
			}
		case given || !errors.Is(err, fs.ErrNotExist):
			s.out.Errorf("%v", err)
			return nil
		}
	}
	first := s.cfg.Seed
	if s.only {
		first = s.seed
	}
	for i := range s.seeds {
		if r := s.runPlan(plan{seed: first + uint64(i), fast: s.fast}); r.Failed() || s.t.Failed() {
			return r
		}
	}
	return nil
}

func onlyFailed(r *Result) *Result {
	if r.Failed() {
		return r
	}
	return nil
}

// runPlan makes one run. With -sim.check it makes two runs, which must be identical.
func (s *session) runPlan(p plan) *Result {
	s.t.Helper()
	p.logChoices, p.draw = s.check, s.html != ""
	if s.trace != "" {
		file, err := os.Create(s.trace)
		if err != nil {
			s.out.Errorf("-sim.trace: %v", err)
		} else {
			defer file.Close() // the trace is only a diagnostic
			p.trace = file
		}
	}
	searched := p.exhaustive != nil
	run := func() *Result {
		r := attempt(s.t, s.cfg, p, s.test)
		if p.exhaustive != nil && s.check { // the exhaustive chooser has advanced, so the second run replays the transcript
			p.transcript, p.exhaustive = r.Transcript, nil
		}
		return r
	}
	var r *Result
	if s.check {
		where, differs := "", false
		if r, where, differs = runTwice(run); differs {
			r.Failures = append([]Failure{{Kind: "diverged", Text: where}}, r.Failures...)
		}
		r.Searched = searched
	} else {
		r = run()
	}
	s.totals.add(r)
	s.last = r
	return r
}

// conclude logs the faults of a test that passed. It fails a strict test that no fault could affect.
func (s *session) conclude() {
	s.t.Helper()
	if s.totals.runs == 0 { // no run could start
		return
	}
	few := s.sequences == 0 && s.totals.runs < shortSeeds
	findings := s.totals.findings(s.cfg.Faults, s.bounds)
	message := fmt.Sprintf("%s passed; faults that happened: %s", s.describeRuns(),
		cmp.Or(s.totals.counts.String(), "none"))
	if s.bounds != nil {
		message += "\n" + s.describeCoverage()
	}
	for _, f := range findings {
		if s.totals.strict && (f.certain || !few) {
			s.out.Errorf("%s", f.text)
		} else {
			message += "\n" + f.text
		}
	}
	s.out.Logf("%s", message)
	s.drawLast()
}

// describeRuns describes the runs for the log.
func (s *session) describeRuns() string {
	switch {
	case s.replay != "":
		return "the transcript " + s.replay
	case s.sequences > 0:
		return fmt.Sprintf("%d sequences of decisions", s.sequences)
	case s.only:
		return fmt.Sprintf("seed %#x", s.seed)
	}
	with := ""
	if s.totals.runs > s.seeds {
		with = " and the transcript " + filepath.ToSlash(s.file)
	}
	return fmt.Sprintf("%d seeds from %#x%s", s.seeds, s.cfg.Seed, with)
}

// report prints the failures and the commands to reproduce them.
func (s *session) report(r *Result) {
	s.t.Helper()
	if r.Dealt == "" { // the cluster could not be created
		s.out.Errorf("%s", r.Failures[0].Text)
		return
	}
	var b strings.Builder
	fmt.Fprintf(&b, "the simulation failed with seed %#x\n", r.Transcript.Seed)
	for _, f := range r.Failures {
		b.WriteString(f.report())
	}
	if len(r.Failures) == 0 {
		b.WriteString("  (the test failed its testing.T: give the *World to require and assert instead)\n")
	}
	switch {
	case r.Searched:
		fmt.Fprintf(&b, "found by:       run %d of the exhaustive search\n", s.sequences)
	case r.replayed:
		fmt.Fprintf(&b, "found by:       %s\n", r.Dealt)
	default:
		fmt.Fprintf(&b, "fault rates:    %s\n", r.Dealt)
	}
	fmt.Fprintf(&b, "injected:       %s\n", cmp.Or(r.Counts.String(), "none"))
	name := "^" + strings.ReplaceAll(s.t.Name(), "/", "$/^") + "$"
	if !r.Searched {
		fmt.Fprintf(&b, "run it again:   go test -run '%s' -sim.seed=%#x\n", name, r.Transcript.Seed)
	}
	if s.replay != "" || len(r.Failures) == 0 || r.Failures[0].Kind == "diverged" {
		s.out.Errorf("%s%s", b.String(), s.drawFailure(r, r.Transcript))
		return
	}
	small := Shrink(s.t, s.cfg, r.Transcript, s.shrink, s.test)
	b.WriteString(s.drawFailure(r, small))
	if err := small.Write(s.file); err != nil {
		fmt.Fprintf(&b, "no transcript:  %v\n", err)
	} else {
		fmt.Fprintf(&b, "or its %d of %d decisions:  go test -run '%s' -sim.replay=%s\n", small.Len(),
			r.Transcript.Len(), name, filepath.ToSlash(s.file))
		fmt.Fprintf(&b, "%s", small)
	}
	s.out.Errorf("%s", b.String())
}
