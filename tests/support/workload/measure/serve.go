// Package measure implements the command protocol and the measurements of the benchmark programs. Its module has no
// dependencies, so every program measures in the same way, whichever libraries it uses.
package measure

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"time"
)

// Operation is one measured call. worker is an index that no other call in flight has.
type Operation func(ctx context.Context, random *rand.Rand, worker int) error

// Program is one of the compared programs.
type Program struct {
	// Load writes the keys that are read later. It is nil in a program that reads the keys of another.
	Load func(ctx context.Context) error
	// LoadTable writes and splits the table that plans read. It is nil if the program does not support that.
	LoadTable func(ctx context.Context) error
	// Prepare returns the operation of that name.
	Prepare func(ctx context.Context, name string) (Operation, error)
	// Large commits a pipelined transaction with the given number of keys of [LargeKey], and returns when its commit
	// does. It is nil if the program does not support that.
	Large func(ctx context.Context, name string, keys int) error
	// Dials counts the program's connections. It is nil if the program does not support open loops.
	Dials *Dials
}

// Serve reads one command per line and responds to each with one line of JSON. "load" writes the keys, and "table"
// the table. "run OPERATION CONCURRENCY SECONDS" measures an operation with workers in a loop, and "spawn" with the
// same arguments with a goroutine and a deadline for each call. "large NAME KEYS" measures one large transaction.
// "offer OPERATION RATE DEADLINE LENGTH" runs an [OpenLoop], with its times in nanoseconds.
func Serve(ctx context.Context, p Program, in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	answers := json.NewEncoder(out)
	for lines.Scan() {
		answer, err := execute(ctx, p, lines.Text())
		if err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		if err := answers.Encode(answer); err != nil {
			return err
		}
	}
	return lines.Err()
}

func execute(ctx context.Context, p Program, line string) (any, error) {
	if strings.TrimSpace(line) == "load" && p.Load != nil {
		return map[string]int{"keys": Keys}, p.Load(ctx)
	}
	if strings.TrimSpace(line) == "table" && p.LoadTable != nil {
		return map[string]int{"regions": TableRegions}, p.LoadTable(ctx)
	}
	var name string
	var keys, concurrency int
	if _, err := fmt.Sscanf(line, "large %s %d", &name, &keys); err == nil && p.Large != nil {
		return Once(name, func() error { return p.Large(ctx, name, keys) })
	}
	var load OpenLoop
	if _, err := fmt.Sscanf(line, "offer %s %g %d %d", &name, &load.PerSecond, &load.Deadline, &load.Length); err == nil {
		op, err := p.Prepare(ctx, name)
		if err != nil {
			return nil, err
		}
		return load.Run(ctx, op, p.Dials)
	}
	var command string
	var seconds float64
	if _, err := fmt.Sscanf(line, "%s %s %d %g", &command, &name, &concurrency, &seconds); err != nil {
		return nil, fmt.Errorf("unknown command: %w", err)
	}
	call := map[string]callers{"run": runWorkers, "spawn": runRequests}[command]
	if call == nil {
		return nil, fmt.Errorf("unknown command %q", command)
	}
	op, err := p.Prepare(ctx, name)
	if err != nil {
		return nil, err
	}
	return run(ctx, call, op, name, concurrency, time.Duration(seconds*float64(time.Second)))
}
