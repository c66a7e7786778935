package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
)

// streams has a command's standard input, standard output and standard error.
type streams struct {
	in          io.Reader
	out, stderr io.Writer
	// interrupted is closed when a signal asks the command to end.
	interrupted <-chan struct{}
	// stopSignals is the function that [interruptible] has returned, or nil.
	stopSignals func()
	// sleep replaces the wait for PD's clock in tests.
	sleep func(context.Context, time.Duration) error
}

// note prints a one-line message to standard error, with control characters escaped.
func (s *streams) note(format string, args ...any) {
	_, _ = io.WriteString(s.stderr, "tikvx: "+oneLine(fmt.Sprintf(format, args...))+"\n")
}

// noteInPassing is note for a message that must not end the command's work. If the reader of standard error has gone,
// as after a lost SSH connection, the message is dropped, and the process does not die of SIGPIPE.
func (s *streams) noteInPassing(format string, args ...any) {
	if _, isFile := unredacted(s.stderr).(*os.File); isFile {
		brokenPipe := make(chan os.Signal, 1)
		signal.Notify(brokenPipe, syscall.SIGPIPE)
		defer signal.Stop(brokenPipe)
	}
	s.note(format, args...)
}

// oneLine joins the lines of a message and escapes its unprintable characters.
func oneLine(text string) string {
	var lines []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, string(syntax.AppendEscaped(nil, []byte(line), "\\")))
		}
	}
	return strings.Join(lines, "; ")
}

// isTerminal reports whether a stream is a terminal.
func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unredacted(w)
	}
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}
