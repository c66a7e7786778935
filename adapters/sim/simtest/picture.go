package simtest

import (
	"cmp"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/tikvx/tikvx/adapters/sim/view"
)

// failurePictures is the set of the -sim.html files that show a failure. All tests of a binary share the flag, and a
// later test must not replace that picture.
var failurePictures sync.Map

// picture returns the picture of a run that was made with a log. It adds the failures that were found after the world
// had stopped.
func (s *session) picture(r *Result, caption string) *view.Picture {
	const defaultStores = 3
	p := r.log.Picture(s.t.Name())
	p.Caption, p.Stores = caption, cmp.Or(s.cfg.Stores, defaultStores)
	for _, f := range r.Failures[min(r.reported, len(r.Failures)):] {
		e := f.event()
		if len(p.Events) > 0 {
			e.At = p.Events[len(p.Events)-1].At
		}
		p.Events = append(p.Events, e)
	}
	return p
}

// drawFailure replays a transcript of the failed run, and writes its picture. It returns the report's line about the
// picture, and the report's excerpt of the hosts' requests and logs.
func (s *session) drawFailure(failed *Result, transcript *Transcript, spare *spareTime) (line, excerpt string) {
	s.t.Helper()
	if !spare.allowsRun(describingShare) {
		return "no picture:     the test's timeout leaves no time for another run\n", ""
	}
	p := replayPlan(transcript)
	p.draw, p.quiet = true, true
	r := attempt(s.t, s.cfg, p, s.test)
	caption := fmt.Sprintf("seed %#x", transcript.Seed)
	if failed.Searched {
		caption = "found by an exhaustive search"
	}
	if transcript.Len() < failed.Transcript.Len() {
		caption += fmt.Sprintf(", shrunk from %d to %s", failed.Transcript.Len(), plural(transcript.Len(), "decision"))
	}
	if !r.Failed() && failed.Failed() {
		caption += "; the failure did not repeat in this replay"
		r.Failures, r.reported = failed.Failures, 0
	}
	picture := s.picture(r, caption)
	var path string
	var err error
	if _, taken := failurePictures.LoadOrStore(s.html, true); s.html == "" || taken {
		path, err = picture.WriteTemp()
	} else if path, err = filepath.Abs(s.html); err == nil {
		err = picture.WriteFile(path)
	}
	if err != nil {
		return fmt.Sprintf("no picture:     %v\n", err), r.excerpt.String()
	}
	return fmt.Sprintf("picture:        %s\n", path), r.excerpt.String()
}

// drawLast writes the picture of the last run of a test that passed, if -sim.html asks for it.
func (s *session) drawLast() {
	s.t.Helper()
	if _, taken := failurePictures.Load(s.html); s.html == "" || taken || s.last == nil {
		return
	}
	source := s.last.Dealt
	if s.last.Searched {
		source = "the last run of an exhaustive search"
	}
	if err := s.picture(s.last, "passed; "+source).WriteFile(s.html); err != nil {
		s.out.Logf("-sim.html: no picture: %v", err)
	}
}

// plural returns a number with its noun: "1 run", "2 runs".
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
