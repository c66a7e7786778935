package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// programTimeout limits one program, so that a client that hangs fails the run. A program takes about ten seconds.
const programTimeout = 3 * time.Minute

// result is the outcome of one program.
type result struct {
	// checks counts the answers that were checked, and faults the requests that the fault script struck.
	checks, faults     int
	wrong, unsupported []string
	// err is set if the program did not do its job.
	err error
}

// controlPattern matches the note in which tikvx serve names its control port.
var controlPattern = regexp.MustCompile(`control port at (http://[^\s;]+)`)

// check runs a program against a cluster of its own.
func check(ctx context.Context, server string, l *language, program []string, kind string) result {
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	serve := exec.CommandContext(ctx, server, "serve", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0",
		"--raw="+strconv.FormatBool(kind == "raw"))
	stdout, errOut := serve.StdoutPipe()
	stderr, errErr := serve.StderrPipe()
	if err := errors.Join(errOut, errErr, serve.Start()); err != nil {
		return result{err: err}
	}
	stop := func() {
		cancel()
		_ = serve.Wait() // it was killed
	}
	notes := bufio.NewReader(stderr)
	pd, _ := bufio.NewReader(stdout).ReadString('\n')
	note, _ := notes.ReadString('\n')
	control := controlPattern.FindStringSubmatch(note)
	if control == nil {
		stop()
		return result{err: fmt.Errorf("tikvx serve did not start: %s", note)}
	}
	if l.readsTuples && kind == "txn" {
		if err := writeTuple(ctx, strings.TrimSpace(pd)); err != nil {
			stop()
			return result{err: err}
		}
	}
	later := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(notes) // until the server ends
		later <- text
	}()
	args := slices.Concat(program[1:], []string{kind, strings.TrimSpace(pd), control[1]})
	out, err := exec.CommandContext(ctx, program[0], args...).CombinedOutput()
	r := parseOutput(string(out))
	if err != nil || r.checks == 0 {
		r.err = fmt.Errorf("the program did not finish: %v\n%s", err, out)
	}
	r.err = errors.Join(r.err, r.inspect(ctx, control[1]))
	stop()
	if text := <-later; len(text) > 0 {
		r.err = errors.Join(r.err, fmt.Errorf("tikvx serve has complained:\n%s", text))
	}
	return r
}

func parseOutput(out string) (r result) {
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if text, ok := strings.CutPrefix(line, "wrong: "); ok {
			r.wrong = append(r.wrong, text)
		} else if text, ok := strings.CutPrefix(line, "checks="); ok {
			r.checks, _ = strconv.Atoi(text) // 0 counts as a failure
		}
	}
	return r
}

// inspect adds the cluster's view of the run. It fails unless each line of the fault script has struck a request.
func (r *result) inspect(ctx context.Context, control string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, control+"/api/state", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var state struct {
		Unsupported []string
		Script      []struct {
			Line   string
			Struck int
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&state); err != nil {
		return err
	}
	r.unsupported = state.Unsupported
	for _, l := range state.Script {
		if r.faults += l.Struck; l.Struck == 0 {
			return fmt.Errorf("the fault %q never happened", l.Line)
		}
	}
	if r.faults == 0 {
		return errors.New("the program has set no fault")
	}
	return nil
}
