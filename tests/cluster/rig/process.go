// Package rig starts servers for tests, each a process of its own on loopback ports: a TiKV and a PD whose paths the
// user gives, or the rig's own PD, unistore and stores with real Raft, which are built from the Go module proxy alone.
package rig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Process is one running server.
type Process struct {
	Name    string
	Address string
	command func() *exec.Cmd
	logs    string
	running *exec.Cmd
	exited  chan struct{}
	// ready is what the server logs each time that it begins to serve, if it listens long before. starts counts how
	// often it was started.
	ready  string
	starts int
	// crashed says that Kill has found the server dead.
	crashed bool
}

// start runs the server; it dies with this process.
func (p *Process) start() error {
	logs, err := os.OpenFile(p.logs, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer logs.Close() //nolint:errcheck // the child has its own descriptor
	cmd := p.command()
	cmd.Stdout, cmd.Stderr = logs, logs
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	p.starts++
	p.running, p.exited = cmd, make(chan struct{})
	go func(done chan struct{}) {
		_ = cmd.Wait() // how a server ended is in its log
		close(done)
	}(p.exited)
	return nil
}

// Kill ends the server as kill -9 does and waits until it is gone.
func (p *Process) Kill() {
	if p.running == nil {
		return
	}
	p.crashed = p.crashed || p.Exited()
	_ = p.running.Process.Kill() // already dead is dead
	<-p.exited
	p.running = nil
}

// Exited reports whether the server has ended by itself.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Stop freezes the server: its sockets stay open and nothing is answered.
func (p *Process) Stop() error { return p.running.Process.Signal(syscall.SIGSTOP) }

// Continue lets a stopped server go on.
func (p *Process) Continue() error { return p.running.Process.Signal(syscall.SIGCONT) }

// Restart starts the server again after Kill, on the same address and data.
func (p *Process) Restart() error { return p.start() }

// serves returns nil if the store accepts requests.
func (p *Process) serves() error {
	if p.ready != "" {
		log, err := os.ReadFile(p.logs)
		if err == nil && bytes.Count(log, []byte(p.ready)) < p.starts {
			err = fmt.Errorf("%s has not logged %q", p.Name, p.ready)
		}
		return err
	}
	conn, err := net.Dial("tcp", p.Address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// serverEnvironment is this process's without the variables that make a server leave loopback: proxies, and the
// address to which profiles are uploaded.
func serverEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(variable), "=")
		return strings.HasSuffix(name, "_PROXY") || name == "PYROSCOPE_SERVER_ADDRESS"
	})
}

// assigned has the addresses that freeAddress has returned. A port is free until its server has started, which takes
// seconds, and while that server is killed.
var assigned sync.Map

// freeAddress returns a loopback address on which no process listens, and never the same one twice.
func freeAddress() (string, error) {
	for {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		address := l.Addr().String()
		if err := l.Close(); err != nil {
			return "", err
		}
		if _, taken := assigned.LoadOrStore(address, true); !taken {
			return address, nil
		}
	}
}

// permanent is an error that waiting does not mend.
type permanent struct{ error }

// awaitTimeout bounds every wait for a cluster.
const awaitTimeout = 3 * time.Minute

// await polls a condition until it holds, ctx ends or awaitTimeout has passed; what says what is awaited.
func await(ctx context.Context, what string, holds func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	var last error
	for {
		ok, err := holds()
		if ok {
			return nil
		}
		if err != nil {
			last = err
		}
		if errors.As(err, new(permanent)) {
			return fmt.Errorf("waited in vain until %s: %w", what, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited in vain until %s (last: %v): %w", what, last, ctx.Err())
		case <-tick.C:
		}
	}
}

func makeDir(parts ...string) (string, error) {
	dir := filepath.Join(parts...)
	return dir, os.MkdirAll(dir, 0o755)
}
