package simtest

import (
	"bytes"
	"io"
	"strings"
)

// traceSummary copies the trace of a run to its writers, and keeps the lines for [Transcript].Story.
type traceSummary struct {
	to    [2]io.Writer
	part  []byte
	lines []string
}

// Write implements [io.Writer].
func (s *traceSummary) Write(p []byte) (int, error) {
	for _, w := range s.to {
		if w != nil {
			_, _ = w.Write(p)
		}
	}
	s.part = append(s.part, p...)
	for {
		line, rest, whole := bytes.Cut(s.part, []byte("\n"))
		if !whole {
			return len(p), nil
		}
		s.keep(string(line))
		s.part = append(s.part[:0], rest...)
	}
}

// keep keeps a line such as "t=1.0014s !! reply-lost" if it describes a fault, a cluster event or a task's message.
func (s *traceSummary) keep(line string) {
	_, what, _ := strings.Cut(line, " ")
	what = strings.TrimSpace(what)
	if strings.HasPrefix(what, "!!") || strings.HasPrefix(what, "--") || strings.HasPrefix(what, "##") {
		s.lines = append(s.lines, line)
	}
}
