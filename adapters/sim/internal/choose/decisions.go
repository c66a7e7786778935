package choose

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/tikvx/tikvx/internal/textfile"
)

// Decisions is a log of a chooser's decisions, by site. It stores only nonzero choices, so a fault-free run has an
// empty log. A log stays valid across code changes that do not alter the number of decisions at the logged sites.
type Decisions struct {
	sites [numSites]siteLog
}

type siteLog struct {
	calls    int
	chosen   []decision
	replayed int
}

type decision struct {
	index, value int
}

// Recorder is a chooser that delegates to another chooser and logs the decisions.
type Recorder struct {
	inner Chooser
	log   Decisions
}

// NewRecorder returns a recorder that wraps inner.
func NewRecorder(inner Chooser) *Recorder { return &Recorder{inner: inner} }

// Choose implements [Chooser].
func (r *Recorder) Choose(site Site, n int) int {
	t := &r.log.sites[site]
	value := r.inner.Choose(site, n)
	if value != 0 {
		t.chosen = append(t.chosen, decision{t.calls, value})
	}
	t.calls++
	return value
}

// Log returns the recorder's log. Later decisions are appended to the same log.
func (r *Recorder) Log() *Decisions { return &r.log }

// Replay is a chooser that repeats a log. It returns 0 for a decision that is missing from the log or out of range.
type Replay struct {
	log Decisions
}

// NewReplay returns a chooser that repeats a log from its start.
func NewReplay(log *Decisions) *Replay {
	r := &Replay{log: *log}
	for i := range r.log.sites {
		r.log.sites[i].calls, r.log.sites[i].replayed = 0, 0
	}
	return r
}

// Choose implements [Chooser].
func (r *Replay) Choose(site Site, n int) int {
	t := &r.log.sites[site]
	index := t.calls
	t.calls++
	if t.replayed == len(t.chosen) || t.chosen[t.replayed].index != index {
		return 0
	}
	value := t.chosen[t.replayed].value
	t.replayed++
	if value >= n {
		return 0
	}
	return value
}

// Len returns the number of choices in the log.
func (d *Decisions) Len() int {
	n := 0
	for i := range d.sites {
		n += len(d.sites[i].chosen)
	}
	return n
}

// WriteTo writes the log as text, a line for each site: "request-lost 17=1 204=1".
func (d *Decisions) WriteTo(w io.Writer) (int64, error) {
	var b strings.Builder
	for site := range numSites {
		chosen := d.sites[site].chosen
		if len(chosen) == 0 {
			continue
		}
		b.WriteString(site.String())
		for _, c := range chosen {
			fmt.Fprintf(&b, " %d=%d", c.index, c.value)
		}
		b.WriteByte('\n')
	}
	n, err := io.WriteString(w, b.String())
	return int64(n), err
}

// ErrDecisions is returned for text that is not a valid decision log.
var ErrDecisions = errors.New("sim: malformed log of decisions")

// ReadDecisions parses the output of [Decisions.WriteTo]. It ignores a byte-order mark and empty lines, which an editor
// may add. An error includes the line number.
func ReadDecisions(r io.Reader) (*Decisions, error) {
	d := &Decisions{}
	lines := textfile.NewScanner(r, 1<<30)
	for lines.Scan() {
		line := string(lines.Bytes())
		if strings.TrimSpace(line) == "" {
			continue
		}
		if err := d.Add(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", lines.Line(), err)
		}
	}
	return d, lines.Err()
}

// Add reads one line of a log: "request-lost 17=1 204=1".
func (d *Decisions) Add(line string) error {
	name, rest, _ := strings.Cut(line, " ")
	site, ok := siteNamed(name)
	if !ok {
		return fmt.Errorf("%w: unknown site %q", ErrDecisions, name)
	}
	last := -1
	for word := range strings.FieldsSeq(rest) {
		index, value, _ := strings.Cut(word, "=")
		i, err1 := strconv.Atoi(index)
		v, err2 := strconv.Atoi(value)
		if err1 != nil || err2 != nil || i <= last || v <= 0 {
			return fmt.Errorf("%w: %q at site %s: want INDEX=CHOICE, with ascending indexes and positive choices",
				ErrDecisions, word, name)
		}
		last = i
		d.sites[site].chosen = append(d.sites[site].chosen, decision{i, v})
	}
	return nil
}

func siteNamed(name string) (Site, bool) {
	for site := range numSites {
		if siteNames[site] == name {
			return site, true
		}
	}
	return 0, false
}
