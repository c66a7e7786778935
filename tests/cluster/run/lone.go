package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/workload/lone"
)

// patience are the timeouts of a lone caller, and servedWithin is how long after the election of new leaders it may
// still be without an answer.
var patience = []time.Duration{300 * time.Millisecond, time.Second, 3 * time.Second, 10 * time.Second}

const servedWithin = time.Second

// onFrozen freezes the store that leads everything, once for each timeout, and says when a lone caller is served after
// the others have elected new leaders, beside client-go with the same timeout.
func onFrozen(ctx context.Context, t *test, sum *result) error {
	say("a lone caller on three stores with fast elections")
	cluster, err := t.start(ctx, "lone", timedElections(rig.FastTick))
	if err != nil {
		return err
	}
	defer cluster.Close()
	timeouts := patience
	if t.quick {
		timeouts = patience[:1]
	}
	for _, timeout := range timeouts {
		if err := freezeBefore(ctx, cluster, timeout, sum); err != nil {
			return fmt.Errorf("a lone caller with a timeout of %v: %w", timeout, err)
		}
	}
	return nil
}

// freezeBefore freezes the leading store before both callers.
func freezeBefore(ctx context.Context, cluster *rig.Cluster, timeout time.Duration, sum *result) error {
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
	ours, stopOurs, err := loneOurs(ctx, cluster.PD.Address, timeout)
	if err != nil {
		return err
	}
	defer stopOurs()
	peers, stopPeers, err := lonePeer(ctx, cluster.PD.Address, timeout)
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
	// An answer in flight may still come from the time before.
	err = ours.await(ctx, elected)
	own := max(ours.first(elected).Sub(elected), 0)
	bounded, cancel := context.WithTimeout(ctx, timeout+5*time.Second)
	defer cancel()
	other := "not served"
	if peers.await(bounded, elected) == nil {
		other = peers.first(elected).Sub(elected).Round(time.Millisecond).String()
	}
	say("  timeout %v: served %v after the election (client-go: %s)", timeout, own.Round(time.Millisecond), other)
	if own > servedWithin {
		sum.wrong = append(sum.wrong, fmt.Sprintf("a lone caller with a timeout of %v was served %v after the election",
			timeout, own.Round(time.Millisecond)))
	}
	sum.lone = max(sum.lone, own)
	return errors.Join(err, victim.Continue())
}

// answers are the instants at which a caller was served.
type answers struct {
	mu   sync.Mutex
	at   []time.Time
	news chan struct{}
}

func newAnswers() *answers { return &answers{news: make(chan struct{}, 1)} }

func (a *answers) served(at time.Time) {
	a.mu.Lock()
	a.at = append(a.at, at)
	a.mu.Unlock()
	select {
	case a.news <- struct{}{}:
	default:
	}
}

// first returns the first answer after an instant, zero if there is none.
func (a *answers) first(after time.Time) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, at := range a.at {
		if at.After(after) {
			return at
		}
	}
	return time.Time{}
}

// await waits for an answer after an instant.
func (a *answers) await(ctx context.Context, after time.Time) error {
	for a.first(after).IsZero() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-a.news:
		}
	}
	return nil
}

// loneOurs lets this library call until stop.
func loneOurs(ctx context.Context, pd string, timeout time.Duration) (a *answers, stop func(), err error) {
	client, err := tikvx.Open(ctx, []string{pd})
	if err != nil {
		return nil, nil, err
	}
	snapshot, err := client.Snapshot(ctx)
	if err != nil {
		return nil, nil, errors.Join(err, client.Close(ctx))
	}
	a = newAnswers()
	running, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		lone.Run(running, timeout, func(ctx context.Context) error {
			if _, err := snapshot.Get(ctx, lone.Key); err != nil && !errors.Is(err, tikvx.ErrNotFound) {
				return err
			}
			return nil
		}, a.served)
	}()
	return a, func() {
		cancel()
		<-done
		_ = client.Close(context.WithoutCancel(ctx)) // the measurement is over
	}, nil
}

// lonePeer lets client-go call until stop.
func lonePeer(ctx context.Context, pd string, timeout time.Duration) (a *answers, stop func(), err error) {
	root, err := rig.Root()
	if err != nil {
		return nil, nil, err
	}
	binary := filepath.Join(root, "out", "client-go-lone")
	if err := rig.BuildProgram(ctx, filepath.Join(root, "tests", "peer"), binary, "./lone"); err != nil {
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
	a = newAnswers()
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			if at, err := lone.Read(lines.Text()); err == nil {
				a.served(at)
			}
		}
	}()
	return a, func() {
		_ = input.Close() // ends the program
		<-done
		_ = cmd.Wait()
	}, nil
}
