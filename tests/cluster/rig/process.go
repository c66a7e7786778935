// Package rig starts test clusters, with each server as a process on loopback ports. It uses either TiKV and PD
// binaries that the user provides, or stand-ins that it builds from the Go module proxy: a PD, unistore, and a store
// with real Raft.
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
	// ready is the log message that marks the server as serving, for servers that listen long before they serve. starts
	// counts the server's starts.
	ready  string
	starts int
	// crashed is true if the server had already exited when Kill was called.
	crashed bool
}

// start starts the server. It is killed when this process exits.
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
		_ = cmd.Wait() // the log shows why the server exited
		close(done)
	}(p.exited)
	return nil
}

// Kill sends SIGKILL to the server and waits until it has exited.
func (p *Process) Kill() {
	if p.running == nil {
		return
	}
	p.crashed = p.crashed || p.Exited()
	_ = p.running.Process.Kill() // fails only if it has already exited
	<-p.exited
	p.running = nil
}

// Exited reports whether the server's process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// Stop freezes the server with SIGSTOP. Its sockets stay open, but it does not respond.
func (p *Process) Stop() error { return p.running.Process.Signal(syscall.SIGSTOP) }

// Continue resumes a stopped server with SIGCONT.
func (p *Process) Continue() error { return p.running.Process.Signal(syscall.SIGCONT) }

// Restart starts the server again after Kill, on the same address and data.
func (p *Process) Restart() error { return p.start() }

// checkServing returns nil if the store accepts requests.
func (p *Process) checkServing() error {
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

// serverEnvironment returns this process's environment without the variables that would make a server connect beyond
// loopback: proxies and the profile upload address.
func serverEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(strings.ToUpper(variable), "=")
		return strings.HasSuffix(name, "_PROXY") || name == "PYROSCOPE_SERVER_ADDRESS"
	})
}

// assigned holds the addresses that freeAddress has returned. The OS could hand them out again, because a port stays
// unbound for seconds while its server starts, and again after the server is killed.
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

// permanentError is an error that makes await stop polling.
type permanentError struct{ error }

// awaitTimeout bounds every wait for a cluster.
const awaitTimeout = 3 * time.Minute

// await polls a condition until it holds, ctx is cancelled or awaitTimeout has passed. The parameter what describes the
// condition in errors.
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
		if errors.As(err, new(permanentError)) {
			return fmt.Errorf("failed to wait until %s: %w", what, err)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("gave up waiting until %s (last: %v): %w", what, last, ctx.Err())
		case <-tick.C:
		}
	}
}

func makeDir(parts ...string) (string, error) {
	dir := filepath.Join(parts...)
	return dir, os.MkdirAll(dir, 0o755)
}
