package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
)

// backupCatchUp is the time in which a backup must pass a timestamp, also after a long stop and during an election.
const backupCatchUp = 3 * time.Minute

// backupProcess is "tikvx backup run" on one folder, which can be killed and started again. It is not safe for
// concurrent use.
type backupProcess struct {
	// name identifies the backup in messages. command is the path of tikvx.
	name, command, dir string
	// prefix is the range of the backup, or "" for all keys.
	prefix string
	// flags name the cluster, and set the intervals.
	flags []string
	// env has additional environment variables.
	env []string
	// running is nil while the backup is stopped. exited is closed when that process has ended.
	running *exec.Cmd
	exited  chan struct{}
}

// newBackup returns a stopped backup of the keys under prefix. Its folder and its log are in the run's directory.
func (t *test) newBackup(name, pd, prefix string, flags ...string) *backupProcess {
	keys := "--prefix=" + prefix
	if prefix == "" {
		keys = "--all"
	}
	return &backupProcess{
		name: name, command: t.command, dir: filepath.Join(t.dir, name), prefix: prefix,
		flags: slices.Concat([]string{"--pd", pd, keys}, flags),
	}
}

// start starts the process, unless it runs. It is killed when ctx is cancelled or this process exits.
func (b *backupProcess) start(ctx context.Context) error {
	if b.running != nil {
		return nil
	}
	log, err := os.OpenFile(b.dir+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() //nolint:errcheck // the child has its own descriptor
	cmd := exec.CommandContext(ctx, b.command, append([]string{"backup", "run", b.dir}, b.flags...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), b.env...), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	b.running, b.exited = cmd, exited
	go func() {
		_ = cmd.Wait() // end reads the exit status
		close(exited)
	}()
	return nil
}

// end sends a signal to the process, if it runs, and waits for it to exit. It fails if the process had already exited,
// or if the exit status after SIGTERM is not 0. The backup must have advanced before a SIGTERM.
func (b *backupProcess) end(signal syscall.Signal) error {
	cmd := b.running
	if cmd == nil {
		return nil
	}
	b.running = nil
	err := cmd.Process.Signal(signal)
	<-b.exited
	if err != nil || signal == syscall.SIGTERM && !cmd.ProcessState.Success() {
		return b.failure(cmd.ProcessState.String())
	}
	return nil
}

// failure returns an error with the end of the backup's log.
func (b *backupProcess) failure(text string) error {
	log, err := os.ReadFile(b.dir + ".log")
	log = traceLine.ReplaceAll(log, nil)
	return errors.Join(fmt.Errorf("%s: %s; its log ends with:\n%s", b.name, text, log[max(len(log)-2000, 0):]), err)
}

// backupStatus is the part of "tikvx backup status --json" that the steps read.
type backupStatus struct {
	Barrier   string
	Position  backupMoment
	Intervals []struct{ From, Through backupMoment }
	// problem is the output of the command if it has reported a problem with the backup, or else "".
	problem string
}

type backupMoment struct {
	TS tikvx.Timestamp `json:"ts,string"`
}

// status runs "tikvx backup status".
func (b *backupProcess) status(ctx context.Context, flags ...string) (s backupStatus, _ error) {
	cmd := exec.CommandContext(ctx, b.command, append([]string{"backup", "status", b.dir, "--json"}, flags...)...)
	var messages strings.Builder
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil && cmd.ProcessState.ExitCode() != 1 || json.Unmarshal(out, &s) != nil {
		return s, errors.Join(fmt.Errorf("%s: %s%s", cmd, out, &messages), err)
	}
	if err != nil {
		s.problem = messages.String() + string(out)
	}
	return s, nil
}

// awaitPresent waits until the folder has all commits up to the current timestamp.
func (b *backupProcess) awaitPresent(ctx context.Context, client *tikvx.Client) error {
	ctx, cancel := context.WithTimeout(ctx, backupCatchUp)
	defer cancel()
	now, err := client.Timestamp(ctx)
	if err != nil {
		return err
	}
	// A file's name ends with its newest timestamp, in 20 digits. Listing the names is cheaper than running "tikvx backup
	// status".
	wanted := fmt.Sprintf("%020d.jsonl.gz", now)
	for {
		names, _ := filepath.Glob(filepath.Join(b.dir, "*.jsonl.gz")) // the pattern is valid
		if slices.ContainsFunc(names, func(name string) bool { return name[len(name)-len(wanted):] >= wanted }) {
			return nil
		}
		select {
		case <-b.exited:
			return b.failure("the process has ended")
		case <-ctx.Done():
			return errors.Join(b.failure(fmt.Sprint("the position stays below ", now)), context.Cause(ctx))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// export returns the command that writes an export at a timestamp to standard output.
func (b *backupProcess) export(ctx context.Context, at tikvx.Timestamp) *exec.Cmd {
	return exec.CommandContext(ctx, b.command, "backup", "export", b.dir, "--at", fmt.Sprint(uint64(at)))
}

// restore pipes an export into "tikvx load --replace". target has the flags that name the cluster.
func (b *backupProcess) restore(ctx context.Context, at tikvx.Timestamp, target ...string) error {
	export := b.export(ctx, at)
	load := exec.CommandContext(ctx, b.command, append([]string{"load", "--replace", "--yes"}, target...)...)
	var messages strings.Builder
	export.Stderr = &messages
	pipe, err := export.StdoutPipe()
	if err != nil {
		return err
	}
	if err := export.Start(); err != nil {
		return err
	}
	load.Stdin = pipe
	_, loadErr := timed(load)
	_ = pipe.Close() // ends an export whose reader has failed
	if err := export.Wait(); err != nil {
		return errors.Join(fmt.Errorf("%s: %w: %s", export, err, &messages), loadErr)
	}
	return loadErr
}

// giveUp stops the backup with SIGTERM, and deletes its GC barrier.
func (b *backupProcess) giveUp(ctx context.Context, client *tikvx.Client, cluster ...string) error {
	if err := b.end(syscall.SIGTERM); err != nil {
		return err
	}
	s, err := b.status(ctx)
	if err != nil {
		return err
	}
	args := append([]string{"barriers", "delete", s.Barrier, "--yes"}, cluster...)
	if _, err := timed(exec.CommandContext(ctx, b.command, args...)); err != nil {
		return err
	}
	state, err := client.Admin().GCState(ctx)
	if slices.ContainsFunc(state.Barriers, func(barrier tikvx.Barrier) bool { return barrier.Name == s.Barrier }) {
		return fmt.Errorf("%s: the deleted barrier is still there", b.name)
	}
	return err
}
