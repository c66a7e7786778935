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

// Version returns the version of TiKV whose rules the script states: "8.5.7" if its name ends in "85", and otherwise
// "" for master. See [SimulatedLike].
func (s *Script) Version() string {
	if strings.HasSuffix(s.Name, "85") {
		return "8.5.7"
	}
	return ""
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
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s:%d: %w", path, next.line, err)
		case !ok:
			return s, nil
		}
		s.steps = append(s.steps, next)
	}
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
