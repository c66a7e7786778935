package simtest

import (
	"cmp"
	"context"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
)

// summary is the recorder of a run. It collects the comments of the transcript.
type summary struct {
	story []string
	txns  view.Transactions
	raw   view.RawCalls
	// storySites has the call site of each line of story, as sites has found it.
	storySites []string
	sites      callSites
	// sent, if set, keeps the clients' requests.
	sent *sentLog
	// others also receive the events: the log for a picture, and a Config.Trace that is a recorder.
	others []view.Recorder
}

// Brief reports whether the events need no details: see [view.Recorder].
func (s *summary) Brief() bool { return len(s.others) == 0 }

// Record implements [view.Recorder].
func (s *summary) Record(e view.Event) { unseeded(func() { s.record(e) }) }

func (s *summary) record(e view.Event) {
	site := s.sites.locate(&e)
	e.Detail = cmp.Or(e.Detail, site)
	for _, r := range s.others {
		r.Record(e)
	}
	s.txns.Record(e)
	s.raw.Record(e)
	s.sent.addRequest(e)
	switch e.Kind {
	case view.Fault, view.Cluster, view.Message, view.Hold, view.Failure:
		line, _, _ := strings.Cut(e.String(), "\n")
		s.story = append(s.story, line)
		s.storySites = append(s.storySites, site)
	default:
	}
}

// describe sets the comments of a transcript.
func (s *summary) describe(tr *Transcript) {
	tr.Story, tr.RawCalls = s.story, s.raw.Lines()
	tr.callSites = s.storySites
	for _, t := range s.txns.List() {
		tr.Transactions = append(tr.Transactions, t.String())
	}
}

// commitReporter is a hook that reports the outcome that each commit returns, which can differ from the outcome in the
// stores.
type commitReporter struct {
	w      *World
	client string
}

// OnCommitEnd implements [app.CommitHook]. It does not wait for a turn, because recording must not change a run. It
// ignores a commit that ends without holding the turn: such a commit has sent no request.
func (c commitReporter) OnCommitEnd(_ context.Context, end app.CommitEnd) {
	if c.w.sched.holdsTurn() {
		c.w.sim.Report(view.Event{Kind: view.Result, Client: c.client, Outcome: view.Outcome(end.Outcome.String())})
	}
}
