package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/lease"
)

const (
	// maxTakeover is the time from a holder's failure within which a successor must have begun.
	maxTakeover = leaseTTL + 10*time.Second
	// maxInjections limits how often a fault is repeated because it had no usable effect; see errFaultMissed.
	maxInjections = 10
)

// errFaultMissed means that a fault hit a holder that was already losing its lease, as happens on a busy machine. Its
// successor would begin too early to measure a takeover.
var errFaultMissed = errors.New("the holder had not renewed its lease when the fault hit it")

// leaseTest is the state of the test step "lease" on one cluster.
type leaseTest struct {
	*test
	cluster faultyCluster
	client  *tikvx.Client
	// candidates maps a process ID to the process, which campaigns for the lease.
	candidates map[string]*exec.Cmd
	takeovers  []time.Duration
}

// leaseCounts counts the versions that the lease holders have written. A write is stale if its fencing token was not
// that of the lease's holder at its commit_ts. writes and stale count only fenced writes.
type leaseCounts struct{ tenures, writes, stale, staleUnfenced int }

// failOverLease lets three processes campaign for a lease and write with and without its fence. Holders are stopped
// past their TTL and killed, and PD's leader changes. It runs on three TiKV stores, or else on tikvx serve.
func failOverLease(ctx context.Context, t *test, sum *result) (err error) {
	l := &leaseTest{test: t, candidates: map[string]*exec.Cmd{}}
	if l.cluster, err = t.startFaulty(ctx, "lease", false); err != nil {
		return err
	}
	counts, err := l.run(ctx)
	wrong := l.cluster.close()
	if counts.stale > 0 {
		wrong = append(wrong, fmt.Sprintf("lease: %d fenced writes are stale", counts.stale))
	}
	if err == nil && (counts.staleUnfenced == 0 || counts.writes == 0) {
		wrong = append(wrong, "lease: the run proves nothing: it lacks fenced writes, or stale ones without the fence")
	}
	if !t.quick && slices.ContainsFunc(l.takeovers, func(d time.Duration) bool { return d > maxTakeover }) {
		wrong = append(wrong, fmt.Sprintf("lease: a takeover took over %v", maxTakeover))
	}
	status := "ok"
	if err != nil || len(wrong) > 0 {
		status = "failed"
	}
	sum.violations = append(sum.violations, wrong...)
	fmt.Printf("lease: %s tenures=%d stale=%d writes=%d stale_without_fence=%d ttl=%v takeovers=%s\n", status,
		counts.tenures, counts.stale, counts.writes, counts.staleUnfenced, leaseTTL,
		strings.ReplaceAll(strings.Trim(fmt.Sprint(l.takeovers), "[]"), " ", ","))
	return err
}

func (l *leaseTest) run(ctx context.Context) (counts leaseCounts, err error) {
	if l.client, err = tikvx.Open(ctx, []string{l.cluster.endpoint()}); err != nil {
		return counts, err
	}
	defer l.client.Close(ctx) //nolint:errcheck // the run is over
	if _, err := l.client.Admin().SplitRegions(ctx, [][]byte{[]byte(secondRegionPrefix)}); err != nil {
		return counts, err
	}
	err = errors.Join(l.addCandidate(ctx), l.addCandidate(ctx), l.addCandidate(ctx))
	if err == nil {
		err = l.injectFaults(ctx)
	}
	for id := range l.candidates {
		err = errors.Join(err, l.kill(id))
	}
	if err != nil {
		return counts, err
	}
	return l.audit(ctx)
}

func (l *leaseTest) injectFaults(ctx context.Context) error {
	faults := []func(context.Context, lease.Holder) error{l.stopHolder, l.killHolder}
	if l.servers.Real() { // tikvx serve has one PD
		faults = append(faults, l.changePDLeader)
	}
	if !l.quick {
		faults = slices.Repeat(faults, 3)
	}
	for _, fault := range faults {
		if err := l.inject(ctx, fault); err != nil {
			return err
		}
	}
	for range maxInjections { // on a busy machine, a holder can be stopped before its unfenced write has reached the gate
		if counts, err := l.audit(ctx); err != nil || counts.staleUnfenced > 0 {
			return err
		}
		if err := l.inject(ctx, l.stopHolder); err != nil {
			return err
		}
	}
	return nil
}

// inject lets the holder write for a second, and then injects a fault. It tries again after errFaultMissed.
func (l *leaseTest) inject(ctx context.Context, fault func(context.Context, lease.Holder) error) error {
	for range maxInjections {
		_, err := l.awaitHolder(ctx, 0)
		if err = errors.Join(err, sleep(ctx, time.Second)); err != nil {
			return err
		}
		holder, err := l.awaitHolder(ctx, 0)
		if err != nil {
			return err
		}
		if err := fault(ctx, holder); !errors.Is(err, errFaultMissed) {
			return err
		}
		logf("  lease: %v", errFaultMissed)
	}
	return errFaultMissed
}

func (l *leaseTest) addCandidate(ctx context.Context) error {
	cmd, err := startCandidate(ctx, l.cluster.endpoint())
	if err == nil {
		l.candidates[strconv.Itoa(cmd.Process.Pid)] = cmd
	}
	return err
}

func (l *leaseTest) kill(id string) error {
	cmd := l.candidates[id]
	delete(l.candidates, id)
	_ = cmd.Process.Kill() // fails only if it has already exited
	if err := cmd.Wait(); cmd.ProcessState == nil || cmd.ProcessState.Exited() {
		return fmt.Errorf("a candidate has ended by itself: %w", err)
	}
	return nil
}

// awaitHolder waits for a holder that is a running candidate, with a token above after.
func (l *leaseTest) awaitHolder(ctx context.Context, after tikvx.Timestamp) (holder lease.Holder, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		err = l.client.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) (err error) {
			holder, err = lease.Get(ctx, s, []byte(leaseKey))
			return err
		})
		if err == nil && holder.Token > after && l.candidates[string(holder.Value)] != nil {
			return holder, nil
		}
		if sleep(ctx, 100*time.Millisecond) != nil {
			return holder, errors.Join(errors.New("no candidate has acquired the lease"), err)
		}
	}
}

// awaitTakeover waits for the successor of a holder that has just failed.
func (l *leaseTest) awaitTakeover(ctx context.Context, failed lease.Holder, how string) error {
	began := time.Now()
	if _, err := l.awaitHolder(ctx, failed.Token); err != nil {
		return err
	}
	took := time.Since(began).Round(100 * time.Millisecond)
	if took < leaseTTL/2 {
		return errFaultMissed
	}
	l.takeovers = append(l.takeovers, took)
	logf("  lease: a %s holder was succeeded after %v", how, took)
	return nil
}

// stopHolder makes the holder's requests wait at its [requestGate], and suspends the holder until its successor has
// acquired the lease.
func (l *leaseTest) stopHolder(ctx context.Context, holder lease.Holder) error {
	p := l.candidates[string(holder.Value)].Process
	if err := errors.Join(p.Signal(syscall.SIGUSR1), sleep(ctx, time.Second), p.Signal(syscall.SIGSTOP)); err != nil {
		return err
	}
	return errors.Join(l.awaitTakeover(ctx, holder, "stopped"), p.Signal(syscall.SIGCONT))
}

func (l *leaseTest) killHolder(ctx context.Context, holder lease.Holder) error {
	if err := errors.Join(l.kill(string(holder.Value)), l.addCandidate(ctx)); err != nil {
		return err
	}
	return l.awaitTakeover(ctx, holder, "killed")
}

// changePDLeader moves PD's leadership, which makes PD's time jump. The holder may keep its lease or lose it.
func (l *leaseTest) changePDLeader(ctx context.Context, holder lease.Holder) error {
	if err := errors.Join(l.cluster.(realCluster).ChangePDLeader(ctx), sleep(ctx, leaseTTL)); err != nil {
		return err
	}
	next, err := l.awaitHolder(ctx, 0)
	logf("  lease: PD's leader has changed; the holder has kept its lease: %v", next.Token == holder.Token)
	return err
}

// audit compares each version that a holder has written with the lease at the version's commit timestamp.
func (l *leaseTest) audit(ctx context.Context) (counts leaseCounts, _ error) {
	s, err := l.client.Snapshot(ctx)
	if err != nil {
		return counts, err
	}
	tokens := map[string]bool{}
	for kv, err := range s.Scan(ctx, tikvx.Prefix([]byte("lease/"))) {
		if err != nil {
			return counts, err
		}
		if string(kv.Key) == leaseKey {
			continue
		}
		versions, err := l.client.Admin().Versions(ctx, kv.Key)
		if err != nil {
			return counts, err
		}
		for _, v := range versions {
			holder, err := lease.Get(ctx, l.client.SnapshotAt(v.TS), []byte(leaseKey))
			if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
				return counts, err
			}
			tokens[string(v.Value)] = true
			counts.add(strings.HasPrefix(string(kv.Key), unfencedPrefix), string(tokenText(holder.Token)) != string(v.Value))
		}
	}
	counts.tenures = len(tokens)
	return counts, nil
}

func (c *leaseCounts) add(unfenced, stale bool) {
	switch {
	case unfenced && stale:
		c.staleUnfenced++
	case unfenced:
	case stale:
		c.writes++
		c.stale++
	default:
		c.writes++
	}
}
