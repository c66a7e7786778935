package simtest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/internal/tuplecodec"
)

const (
	// excerptContext is the number of HTTP lines, and that of log lines, on each side of a fault and before the failure.
	excerptContext = 6
	// maxExcerptWidth limits the characters of a line.
	maxExcerptWidth = 240
)

// excerpt is a recorder that selects the part of the trace that a report shows: the faults and the first failure, with
// the notes of [hostTracer] around them. After maxStoryLines lines it skips to the failure.
type excerpt struct {
	lines []excerptLine
	// count numbers the lines that could be shown.
	count int
	// Requests and logs have a window each, so that a busy connection does not displace a rare log line.
	http, logs          excerptWindow
	hasNotes, hasFailed bool
}

type excerptLine struct {
	number int
	text   string
}

// excerptWindow selects the notes of one kind.
type excerptWindow struct {
	// recent has the latest notes that were not selected. wanted is the number of further notes to select.
	recent []excerptLine
	wanted int
}

// Record implements [view.Recorder].
func (x *excerpt) Record(e view.Event) {
	switch {
	case x.hasFailed:
	case e.Kind == view.Note && e.Verb == httpNote:
		x.addNote(&x.http, e)
	case e.Kind == view.Note && e.Verb == logNote:
		x.addNote(&x.logs, e)
	case e.Kind == view.Failure:
		x.hasFailed = true
		x.addWithContext(e)
	case e.Kind == view.Fault && x.isFull():
		x.count++
	case e.Kind == view.Fault:
		x.addWithContext(e)
	}
}

func (x *excerpt) isFull() bool { return len(x.lines) >= maxStoryLines }

func (x *excerpt) newLine(e view.Event) excerptLine {
	x.count++
	text := tuplecodec.ReplaceQuoted(e.String())
	if clipped := fmt.Sprintf("%.*s", maxExcerptWidth, text); len(clipped) < len(text) {
		text = clipped + "…"
	}
	return excerptLine{x.count, text}
}

func (x *excerpt) addNote(w *excerptWindow, e view.Event) {
	x.hasNotes = true
	if w.wanted > 0 && !x.isFull() {
		w.wanted--
		x.lines = append(x.lines, x.newLine(e))
		return
	}
	w.recent = append(w.recent[max(0, len(w.recent)+1-excerptContext):], x.newLine(e))
}

func (x *excerpt) addWithContext(e view.Event) {
	for _, w := range []*excerptWindow{&x.http, &x.logs} {
		x.lines = append(x.lines, w.recent...)
		*w = excerptWindow{wanted: excerptContext}
	}
	x.lines = append(x.lines, x.newLine(e))
}

// String returns the excerpt as the report prints it, or "" if the run has no notes of hosts. A run that has failed
// after its last event ends with its latest notes.
func (x *excerpt) String() string {
	if !x.hasNotes {
		return ""
	}
	lines := slices.Concat(x.lines, x.http.recent, x.logs.recent)
	slices.SortFunc(lines, func(a, b excerptLine) int { return a.number - b.number })
	var b strings.Builder
	b.WriteString("requests and logs around the faults (-sim.trace=FILE writes all of them):\n")
	previous := 0
	for _, line := range lines {
		if line.number > previous+1 {
			b.WriteString("  …\n")
		}
		b.WriteString("  " + line.text + "\n")
		previous = line.number
	}
	return b.String()
}
