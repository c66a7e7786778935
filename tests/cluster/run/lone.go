package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/support/workload/lone"
)

// loneTimeouts are the call timeouts to test with a single caller. servedWithin is the time in which the caller must
// get a response after new leaders are elected.
var loneTimeouts = []time.Duration{300 * time.Millisecond, time.Second, 3 * time.Second, 10 * time.Second}

const servedWithin = time.Second

// onFrozen freezes the store with all region leaders, once per timeout. It measures how long after the election a
// single caller is served, and compares that with client-go using the same timeout.
func onFrozen(ctx context.Context, t *test, sum *result) error {
	logf("a lone caller on three stores with fast elections")
	cluster, err := t.start(ctx, "lone", timedElections(rig.FastTick))
	if err != nil {
		return err
	}
	defer cluster.Close()
	timeouts := loneTimeouts
	if t.quick {
		timeouts = loneTimeouts[:1]
	}
	for _, timeout := range timeouts {
		if err := measureFreeze(ctx, cluster, timeout, sum); err != nil {
			return fmt.Errorf("a lone caller with a timeout of %v: %w", timeout, err)
		}
	}
	return nil
}

// measureFreeze starts a tikvx caller and a client-go caller, and then freezes the store with all region leaders.
func measureFreeze(ctx context.Context, cluster *rig.Cluster, timeout time.Duration, sum *result) error {
	victim := cluster.Stores[0]
	if err := cluster.AwaitReplicas(ctx); err != nil {
		return err
	}
	if err := cluster.LeadEverything(ctx, victim); err != nil {
		return err
	}
	id, err := cluster.StoreID(ctx, victim)
	if err != nil {
		return err
	}
	ours, stopOurs, err := startOurCaller(ctx, cluster.PD.Address, timeout)
	if err != nil {
		return err
	}
	defer stopOurs()
	peers, stopPeers, err := startPeerCaller(ctx, cluster.PD.Address, timeout)
	if err != nil {
		return err
	}
	defer stopPeers()
	if err := errors.Join(ours.await(ctx, time.Now()), peers.await(ctx, time.Now())); err != nil {
		return err
	}
	if err := victim.Stop(); err != nil {
		return err
	}
	elected, err := cluster.AwaitLeadersElsewhere(ctx, id)
	if err != nil {
		return errors.Join(err, victim.Continue())
	}
	// Only responses after the election count. An earlier response may have been in flight when the store froze.
	err = ours.await(ctx, elected)
	own := max(ours.first(elected).Sub(elected), 0)
	bounded, cancel := context.WithTimeout(ctx, timeout+5*time.Second)
	defer cancel()
	other := "not served"
	if peers.await(bounded, elected) == nil {
		other = peers.first(elected).Sub(elected).Round(time.Millisecond).String()
	}
	logf("  timeout %v: served %v after the election (client-go: %s)", timeout, own.Round(time.Millisecond), other)
	if own > servedWithin {
		sum.violations = append(sum.violations, fmt.Sprintf(
			"a lone caller with a timeout of %v was served %v after the election", timeout, own.Round(time.Millisecond)))
	}
	sum.loneWait = max(sum.loneWait, own)
	return errors.Join(err, victim.Continue())
}

// responseLog records the times at which a caller's calls succeeded.
type responseLog struct {
	mu      sync.Mutex
	times   []time.Time
	updated chan struct{}
}

func newResponseLog() *responseLog { return &responseLog{updated: make(chan struct{}, 1)} }

func (a *responseLog) add(at time.Time) {
	a.mu.Lock()
	a.times = append(a.times, at)
	a.mu.Unlock()
	select {
	case a.updated <- struct{}{}:
	default:
	}
}

// first returns the time of the first response after the given time, or zero if there is none.
func (a *responseLog) first(after time.Time) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, at := range a.times {
		if at.After(after) {
			return at
		}
	}
	return time.Time{}
}

// await waits for a response after the given time.
func (a *responseLog) await(ctx context.Context, after time.Time) error {
	for a.first(after).IsZero() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.updated:
		}
	}
	return nil
}

// startOurCaller runs a single tikvx caller until stop is called.
func startOurCaller(ctx context.Context, pd string, timeout time.Duration) (a *responseLog, stop func(), err error) {
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return nil, nil, err
	}
	snapshot, err := client.Snapshot(ctx)
	if err != nil {
		return nil, nil, errors.Join(err, client.Close(ctx))
	}
	a = newResponseLog()
	running, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		lone.Run(running, timeout, func(ctx context.Context) error {
			if _, err := snapshot.Get(ctx, lone.Key); err != nil && !errors.Is(err, tikvx.ErrNotFound) {
				return err
			}
			return nil
		}, a.add)
	}()
	return a, func() {
		cancel()
		<-done
		_ = client.Close(context.WithoutCancel(ctx)) // the measurement is over
	}, nil
}

// startPeerCaller runs a single client-go caller until stop is called.
func startPeerCaller(ctx context.Context, pd string, timeout time.Duration) (a *responseLog, stop func(), err error) {
	binary, err := buildPeer(ctx, "lone")
	if err != nil {
		return nil, nil, err
	}
	cmd := exec.CommandContext(ctx, binary, "-pd", pd, "-timeout", timeout.String())
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	a = newResponseLog()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if at, err := lone.Read(lines.Text()); err == nil {
				a.add(at)
			}
		}
	}()
	return a, func() {
		_ = input.Close() // ends the program
		<-done
		_ = cmd.Wait()
	}, nil
}
