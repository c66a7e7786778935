package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/internal/tableguard"
)

// script is the shell's standard input if that is not a terminal. It is one transaction.
type script struct {
	steps []scriptStep
	// end is the commit, rollback or exit that ends the script. It is zero if there is none.
	end scriptStep
}

// scriptStep is a statement with the number of its line.
type scriptStep struct {
	statement
	line int
}

func (s *scriptStep) failed(err error) error {
	return &statementError{line: s.line, command: s.name, err: err}
}

// runScript reads and checks all of standard input, and then runs it.
func (s *interpreter) runScript(cmd *cobra.Command, opt tikvx.ClientOption) error {
	saved, err := readAll(cmd.Context(), "standard input", s.t.in)
	if err != nil {
		return err
	}
	text, err := plainText(saved)
	if err != nil {
		return usageError("standard input: " + err.Error())
	}
	s.t.shell = s
	parsed, err := s.parseScript(cmd.Context(), string(text))
	if err != nil {
		return err
	}
	return s.open(cmd, func(ctx context.Context, db *tikvx.Client) error { return parsed.run(ctx, db, s.t) }, opt)
}

func (s *interpreter) parseScript(ctx context.Context, text string) (*script, error) {
	var parsed script
	var step scriptStep
	started, needsEnd := false, false
	for line := range strings.SplitSeq(text, "\n") {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		step.line++
		var err error
		step.statement, err = s.parse(line, true)
		switch ended := parsed.end.name != ""; {
		case err != nil:
			return nil, step.failed(err)
		case step.name == "", step.name == "exit" && ended:
			continue
		case ended:
			return nil, step.failed(usageError("a script is one transaction: no command may follow " + parsed.end.name))
		case step.name == "begin" && started:
			return nil, step.failed(usageError("a script is one transaction: begin can only be its first command"))
		case step.name == "begin":
			needsEnd = true
		case step.job.inTxn == nil:
			parsed.end = step
		default:
			parsed.steps = append(parsed.steps, step)
			needsEnd = needsEnd || step.job.write
		}
		started = true
	}
	if needsEnd && parsed.end.name != "commit" && parsed.end.name != "rollback" {
		return nil, usageError(fmt.Sprintf("line %d: the script ends without commit or rollback, so it may be truncated; "+
			"nothing was written", cmp.Or(parsed.end.line, step.line)))
	}
	return &parsed, nil
}

// errTrial makes Update roll back the transaction of a script that ends with rollback.
var errTrial = errors.New("the script ends with rollback")

// run runs the transaction, again after a conflict, and prints the output of the last attempt. The timeout of the
// script's commit, which is the shell's by default, limits all attempts together.
func (s *script) run(ctx context.Context, db *tikvx.Client, t *target) error {
	ctx, cancel := (&statement{timeout: cmp.Or(s.end.timeout, t.timeout)}).limit(ctx)
	defer cancel()
	var writes []*tableguard.Write
	for _, step := range s.steps {
		if err := t.checkCluster(ctx, db, &step.job); err != nil {
			return step.failed(err)
		}
		writes = append(writes, step.job.plain)
	}
	if at, err := t.rejectTableWrites(ctx, db, writes...); err != nil {
		return s.steps[at].failed(err)
	}
	var out, notes bytes.Buffer
	original := t.streams
	t.out, t.stderr = &out, &notes
	current := &s.end
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		out.Reset()
		notes.Reset()
		t.shell.warnedOfOutput = false
		for i := range s.steps {
			current = &s.steps[i]
			ctx, cancel := current.limit(ctx)
			err := current.job.inTxn(ctx, tx)
			cancel()
			if err != nil {
				return err
			}
		}
		current = &s.end
		if s.end.name == "rollback" {
			return errTrial
		}
		return nil
	}, shellTxn())
	t.streams = original
	_, printErr := out.WriteTo(t.out)
	_, _ = notes.WriteTo(t.stderr)
	switch {
	case err != nil && !errors.Is(err, errTrial):
		return current.failed(err)
	case printErr != nil && s.end.name == "commit":
		return fmt.Errorf("the transaction is committed, but its output is incomplete: %w", printErr)
	}
	return printErr
}
