package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
)

// program is a running benchmark process.
type program struct {
	name    string
	process *exec.Cmd
	input   io.WriteCloser
	output  *bufio.Scanner
}

// metrics is the result of one measurement, in the JSON format that every program prints.
type metrics struct {
	Throughput float64 `json:"ops_per_s"`
	P50        float64 `json:"p50_us"`
	CPU        float64 `json:"cpu_us_per_op"`
	Allocs     float64 `json:"allocs_per_op"`
	Bytes      float64 `json:"bytes_per_op"`
	Peak       float64 `json:"peak"`
	// Only an overload has these. Goodput is Throughput as a share of Capacity, and EarlyGoodput is Early as one.
	Early                           float64 `json:"early_ops_per_s"`
	Connections                     float64 `json:"connections_per_s"`
	Capacity, Goodput, EarlyGoodput float64 `json:"-"`
}

func start(ctx context.Context, name, path string, args ...string) (*program, error) {
	p := &program{name: name, process: exec.CommandContext(ctx, path, args...)}
	p.process.Stderr = os.Stderr
	p.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	input, err := p.process.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := p.process.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.input, p.output = input, bufio.NewScanner(output)
	return p, p.process.Start()
}

// command sends one line to the program and decodes the line that it prints in response.
func (p *program) command(line string, response any) error {
	if _, err := fmt.Fprintln(p.input, line); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	if !p.output.Scan() {
		return fmt.Errorf("%s: ended after %q", p.name, line)
	}
	if err := json.Unmarshal(p.output.Bytes(), response); err != nil {
		return fmt.Errorf("%s: answer to %q: %w", p.name, line, err)
	}
	return nil
}

// run measures one operation. A program that does not support the operation reports zeros.
func (p *program) run(operation string, by callers, concurrency int, seconds float64) (metrics, error) {
	var f metrics
	err := p.command(fmt.Sprintf("%s %s %d %g", by.command(), operation, concurrency, seconds), &f)
	return f, err
}

func (p *program) stop() {
	_ = p.input.Close()
	_ = p.process.Wait()
}
