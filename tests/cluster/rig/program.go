package rig

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"syscall"
)

// Program is a running program whose standard output and standard error are read line by line.
type Program struct {
	name    string
	running *exec.Cmd
	output  *bufio.Scanner
}

// StartProgram starts a program. It is killed when ctx is cancelled or this process exits.
func StartProgram(ctx context.Context, binary string, args ...string) (*Program, error) {
	p := &Program{name: filepath.Base(binary), running: exec.CommandContext(ctx, binary, args...)}
	p.running.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := p.running.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.running.Stderr = p.running.Stdout
	p.output = bufio.NewScanner(output)
	if err := p.running.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.name, err)
	}
	return p, nil
}

// Line waits for the next line.
func (p *Program) Line() (string, error) {
	if p.output.Scan() {
		return p.output.Text(), nil
	}
	err := p.output.Err()
	if err == nil {
		err = io.EOF
	}
	return "", fmt.Errorf("%s has ended: %w", p.name, err)
}

// Kill sends SIGKILL to the program and waits until it has exited. It must not be called twice.
func (p *Program) Kill() {
	_ = p.running.Process.Kill() // fails only if it has already exited
	_ = p.running.Wait()
}
