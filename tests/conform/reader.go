package conform

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/datadriven"
)

// Script is one file of commands and expected responses.
type Script struct {
	// Name is the directory and file name, such as "txn/get". It is part of the script's key prefix.
	Name  string
	path  string
	steps []step
}

// step is one command.
type step struct {
	line     int
	command  string
	args     []datadriven.CmdArg
	input    string
	expected string
	// fields holds all fields of the recorded reply. It is empty if they were not recorded.
	fields string
	// on and why are set if the command runs on only one target.
	on, why     string
	differences []difference
}

// difference is the response that one target gives instead of the expected one.
type difference struct {
	on, why  string
	expected string
}

// Scripts reads every script of a folder.
func Scripts(folder string) ([]*Script, error) {
	files, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	var scripts []*Script
	for _, f := range files {
		s, err := Read(filepath.Join(folder, f.Name()))
		if err != nil {
			return nil, err
		}
		scripts = append(scripts, s)
	}
	return scripts, nil
}

// Read reads one script.
func Read(path string) (*Script, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parse(filepath.Base(filepath.Dir(path))+"/"+filepath.Base(path), path, string(text))
}

func parse(name, path, text string) (*Script, error) {
	s := &Script{Name: name, path: path}
	r := reader{lines: strings.Split(text, "\n")}
	for {
		next, ok, err := r.step()
		if err == nil && ok {
			err = s.add(next)
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s:%d: %w", path, next.line, err)
		case !ok:
			return s, nil
		}
	}
}

// add appends a command, or attaches a "differs" entry to the previous command.
func (s *Script) add(next step) error {
	if (next.on == "") != (next.why == "") {
		return fmt.Errorf("on=… and why=(…) belong together")
	}
	var last *step
	if len(s.steps) > 0 {
		last = &s.steps[len(s.steps)-1]
	}
	switch {
	case next.command == "end" && next.on == "":
		return fmt.Errorf("an end without on=… and why=(…)")
	case next.command != "differs":
		s.steps = append(s.steps, next)
		return nil
	case next.on == "":
		return fmt.Errorf("a difference without on=… and why=(…)")
	case last == nil || last.on != "":
		return fmt.Errorf("nothing to differ from")
	case next.expected == last.expected:
		return fmt.Errorf("a difference that is none")
	}
	last.differences = append(last.differences, difference{on: next.on, why: next.why, expected: next.expected})
	return nil
}

// expectedOn returns the response expected from target. explained is true if it comes from a "differs" entry.
func (s *step) expectedOn(target string) (answer string, explained bool) {
	for _, d := range s.differences {
		if d.on == target {
			return d.expected, true
		}
	}
	return s.expected, false
}

// reader splits a script into commands.
type reader struct {
	lines []string
	pos   int
}

// step reads the next command. It returns false at the end of the script.
func (r *reader) step() (step, bool, error) {
	for r.pos < len(r.lines) && (r.lines[r.pos] == "" || strings.HasPrefix(r.lines[r.pos], "#")) {
		r.pos++
	}
	s := step{line: r.pos + 1}
	if r.pos == len(r.lines) {
		return s, false, nil
	}
	var err error
	if s.command, s.args, err = datadriven.ParseLine(r.lines[r.pos]); err != nil {
		return s, false, err
	}
	r.pos++
	var ruled bool
	if s.input, ruled = r.until("----"); !ruled {
		return s, false, fmt.Errorf("a command without its answer")
	}
	s.expected, _ = r.until("")
	if answer, fields, ok := strings.Cut("\n"+s.expected, "\n{"); ok {
		s.expected, s.fields = strings.TrimPrefix(answer+"\n", "\n"), "{"+strings.TrimSuffix(fields, "\n")
	}
	s.on, s.why = text(s.args, "on"), text(s.args, "why")
	return s, true, nil
}

// until consumes lines up to and including the line end. It returns the lines before end, and whether end was found.
func (r *reader) until(end string) (string, bool) {
	var b strings.Builder
	for r.pos < len(r.lines) {
		line := r.lines[r.pos]
		r.pos++
		if line == end {
			return b.String(), true
		}
		b.WriteString(line + "\n")
	}
	return b.String(), false
}

// text returns an argument's value, or "" if it is missing.
func text(args []datadriven.CmdArg, name string) string {
	for _, arg := range args {
		if arg.Key == name {
			return strings.Join(arg.Vals, ", ")
		}
	}
	return ""
}
