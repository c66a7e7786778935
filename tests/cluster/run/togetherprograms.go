package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// startMetered starts a Go program for a [resourceMeter]. It appends the program's output and its log to files. The
// program is killed when this process exits.
func startMetered(cmd *exec.Cmd, output, log string) error {
	const flags = os.O_CREATE | os.O_APPEND | os.O_WRONLY
	stdout, err := os.OpenFile(output, flags, 0o644)
	if err != nil {
		return err
	}
	defer stdout.Close() //nolint:errcheck // the child has its own descriptor
	stderr, err := os.OpenFile(log, flags, 0o644)
	if err != nil {
		return err
	}
	defer stderr.Close() //nolint:errcheck // the child has its own descriptor
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cmd.Environ(), runtimeTraces), stdout, stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Start()
}

// tellerPool starts the tellers, injects their faults, and audits their events.
type tellerPool struct {
	leaseTest
	// keyspace is "" for API v1.
	keyspace string
	// life is the context of the tellers' processes, which are killed when it ends. started counts the processes.
	life    context.Context
	started int
	// stops has the start and the end of each period in which a teller was stopped.
	stops [][2]time.Time
}

func (p *tellerPool) events() string { return filepath.Join(p.dir, "together-tellers.jsonl") }

// add starts a teller, and returns a meter for it.
func (p *tellerPool) add(gcLife time.Duration) (*resourceMeter, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	settings, err := json.Marshal(teller{PD: p.cluster.endpoint(), Keyspace: p.keyspace, GCLife: gcLife})
	if err != nil {
		return nil, err
	}
	p.started++
	log := filepath.Join(p.dir, fmt.Sprintf("together-teller%d.log", p.started))
	cmd := exec.CommandContext(p.life, program)
	cmd.Env = append(os.Environ(), tellerVariable+"="+string(settings))
	if err := startMetered(cmd, p.events(), log); err != nil {
		return nil, err
	}
	p.candidates[strconv.Itoa(cmd.Process.Pid)] = cmd
	return &resourceMeter{name: "teller", pid: cmd.Process.Pid, log: log}, nil
}

// stop stops the holder until its successor has begun.
func (p *tellerPool) stop(ctx context.Context, holder lease.Holder) error {
	began := time.Now()
	err := p.stopHolder(ctx, holder)
	p.stops = append(p.stops, [2]time.Time{began, time.Now()})
	return err
}

// replace kills the holder while its requests wait at its [requestGate], starts another teller, and waits for a
// successor.
func (p *tellerPool) replace(ctx context.Context, holder lease.Holder) error {
	id := string(holder.Value)
	if err := errors.Join(p.candidates[id].Process.Signal(syscall.SIGUSR1), sleep(ctx, time.Second)); err != nil {
		return err
	}
	if err := p.kill(id); err != nil {
		return err
	}
	if _, err := p.add(0); err != nil {
		return err
	}
	return p.awaitTakeover(ctx, holder, "killed")
}

func (p *tellerPool) killAll() (err error) {
	for id := range p.candidates {
		err = errors.Join(err, p.kill(id))
	}
	return err
}

// tellerCounts counts the tenures of the lease, the transfers for which ResolveOutcome was called, and the transfers
// whose outcome has stayed unknown.
type tellerCounts struct{ tenures, resolved, unknown int }

// audit compares the outcomes that the ended tellers have reported with the committed receipts. It also checks that
// tokens rise, and that a holder's context has ended before its successor began, unless the holder was stopped.
func (p *tellerPool) audit(receipts map[string]bool, failf func(string, ...any)) (counts tellerCounts, _ error) {
	text, err := os.ReadFile(p.events())
	if err != nil {
		return counts, err
	}
	var newest tellerEvent
	committed := 0
	for line := range bytes.Lines(text) {
		var e tellerEvent
		if err := json.Unmarshal(line, &e); err != nil {
			return counts, fmt.Errorf("the event %q: %w", line, err)
		}
		if e.Resolved {
			counts.resolved++
		}
		switch {
		case e.Wrong != "":
			failf("%s", e.Wrong)
		case e.Began != 0:
			if e.Began <= newest.Began {
				failf("the token %d has followed %d", e.Began, newest.Began)
			}
			newest = e
			counts.tenures++
		case e.Ended != 0:
			if e.Ended < newest.Began && !p.wasStoppedBetween(newest.Time, e.Time) {
				failf("the context of the token %d has ended %v after %d began", e.Ended, e.Time.Sub(newest.Time), newest.Began)
			}
		case e.Outcome == tikvx.Unknown.String():
			counts.unknown++
		case receipts[e.Receipt] != (e.Outcome == tikvx.Committed.String()):
			failf("the transfer %s was reported as %s; its receipt was seen: %t", e.Receipt, e.Outcome, receipts[e.Receipt])
		case receipts[e.Receipt]:
			committed++
		}
	}
	if committed == 0 {
		failf("the tellers have reported no commit")
	}
	return counts, nil
}

func (p *tellerPool) wasStoppedBetween(from, to time.Time) bool {
	return slices.ContainsFunc(p.stops, func(stop [2]time.Time) bool { return stop[0].Before(to) && stop[1].After(from) })
}

// The accounts of the client-go program.
const (
	walletPrefix   = "wallet"
	walletAccounts = 20
)

// walletProgram is client-go's bank of tests/peer, built on the module clientgo. It audits its own outcomes and totals.
type walletProgram struct {
	program string
	running *exec.Cmd
	// report is the file of its standard output.
	report string
}

// start creates the accounts, starts the program, and returns a meter for it.
func (w *walletProgram) start(
	ctx context.Context, client *tikvx.Client, pd, keyspace, dir string,
) (*resourceMeter, error) {
	config := bank.Config{Prefix: walletPrefix, Accounts: walletAccounts, Initial: initial}
	if _, err := bank.Open(ctx, db{Client: client}, config); err != nil {
		return nil, err
	}
	w.running = exec.CommandContext(ctx, w.program, "-pd", pd, "-prefix", walletPrefix, "-mixed", "-for", "1000h",
		"-accounts", strconv.Itoa(walletAccounts), "-initial", strconv.Itoa(initial), "-workers", "2", "-pause", "1s",
		"-keyspace", keyspace)
	w.report = filepath.Join(dir, "together-wallets.json")
	log := filepath.Join(dir, "together-wallets.log")
	if err := startMetered(w.running, w.report, log); err != nil {
		return nil, err
	}
	return &resourceMeter{name: "client-go program", pid: w.running.Process.Pid, log: log}, nil
}

// stop ends the program, and returns its audit.
func (w *walletProgram) stop() (report bank.Report, _ error) {
	if err := errors.Join(w.running.Process.Signal(syscall.SIGTERM), w.running.Wait()); err != nil {
		return report, fmt.Errorf("the client-go program: %w", err)
	}
	text, err := os.ReadFile(w.report)
	if err != nil {
		return report, err
	}
	return report, json.Unmarshal(text, &report)
}
