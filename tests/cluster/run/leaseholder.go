package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

const (
	// leaseHolderVariable is the environment variable that makes this program a candidate for the lease. Its value is PD's
	// endpoint.
	leaseHolderVariable = "TIKVX_LEASE_HOLDER"

	leaseTTL = 6 * time.Second
	// The lease and the keys that its holders write are in one region, except those under secondRegionPrefix.
	leaseKey           = "lease/leader"
	fencedPrefix       = "lease/fenced/"
	unfencedPrefix     = "lease/unfenced/"
	secondRegionPrefix = "lease/z/"
)

// startCandidate starts a process that campaigns for the lease until it is killed. The lease's value is its process ID.
func startCandidate(ctx context.Context, pd string) (*exec.Cmd, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program)
	cmd.Env, cmd.Stderr = append(os.Environ(), leaseHolderVariable+"="+pd), os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd, cmd.Start()
}

// becomeCandidate campaigns for the lease and never returns, if this process was started by [startCandidate]. Otherwise
// it does nothing.
func becomeCandidate() {
	pd := os.Getenv(leaseHolderVariable)
	if pd == "" {
		return
	}
	ctx, gate := context.Background(), newRequestGate()
	client, err := tikvx.Open(ctx, []string{pd})
	if err == nil {
		err = lease.Lead(ctx, client, []byte(leaseKey), func(ctx context.Context, l *lease.Lease) error {
			var writers sync.WaitGroup
			for i, w := range leaseWriters {
				writers.Go(func() { w.write(ctx, client, l, fmt.Sprint(os.Getpid(), "/", i), gate) })
			}
			writers.Wait()
			return nil
		}, lease.TTL(leaseTTL), lease.Value([]byte(strconv.Itoa(os.Getpid()))))
	}
	fmt.Fprintln(os.Stderr, "the campaign has ended:", err)
	os.Exit(1)
}

// leaseWriter repeatedly writes the holder's fencing token. No other writer uses its keys, because a write conflict
// with the holder's successor would hide a missing fence.
type leaseWriter struct {
	// prefixes lists the prefix of each key that a transaction writes. A writer under unfencedPrefix uses no fence, and
	// stops only when the lease's context ends.
	prefixes []string
	option   tikvx.TxnOption
	// gated is the command type whose requests wait at the [requestGate], or VerbNone.
	gated ports.Verb
}

var leaseWriters = []leaseWriter{
	{prefixes: []string{fencedPrefix}},
	{prefixes: []string{fencedPrefix}, gated: ports.VerbPrewrite},
	{prefixes: []string{fencedPrefix, secondRegionPrefix}, gated: ports.VerbPrewrite},
	{prefixes: []string{fencedPrefix}, option: tikvx.TwoPhaseOnly(), gated: ports.VerbPrewrite},
	{prefixes: []string{fencedPrefix}, option: tikvx.TwoPhaseOnly(), gated: ports.VerbCommit},
	{prefixes: []string{unfencedPrefix}, gated: ports.VerbPrewrite},
}

// write runs transactions until ctx ends. It ignores their outcomes, because the audit reads the stored versions.
func (w leaseWriter) write(ctx context.Context, client *tikvx.Client, l *lease.Lease, name string, gate *requestGate) {
	update := l.Update
	if w.prefixes[0] == unfencedPrefix {
		update = client.Update
	}
	for sleep(ctx, 200*time.Millisecond) == nil {
		_ = update(ctx, func(_ context.Context, tx *tikvx.Txn) (err error) {
			for _, prefix := range w.prefixes {
				err = errors.Join(err, tx.Put([]byte(prefix+name), tokenText(l.Token())))
			}
			return err
		}, w.option, tikvx.Hooks(gatedVerb{gate, w.gated}))
	}
}

func tokenText(token tikvx.Timestamp) []byte { return strconv.AppendUint(nil, uint64(token), 10) }

// requestGate holds requests back from SIGUSR1 until SIGCONT. A process that is stopped in between is thus stopped at
// the worst moment: after the last check of its context, and before the request leaves.
type requestGate struct{ closed atomic.Pointer[chan struct{}] }

func newRequestGate() *requestGate {
	g, signals := new(requestGate), make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGCONT)
	go func() {
		for s := range signals {
			if s == syscall.SIGUSR1 {
				opened := make(chan struct{})
				g.closed.CompareAndSwap(nil, &opened)
			} else if opened := g.closed.Swap(nil); opened != nil {
				close(*opened)
			}
		}
	}()
	return g
}

// gatedVerb is a hook that makes the requests of one command wait at a gate.
type gatedVerb struct {
	gate *requestGate
	verb ports.Verb
}

// OnRequestStart implements [ports.RequestHook].
func (h gatedVerb) OnRequestStart(_ context.Context, r ports.RequestStart) context.Context {
	if opened := h.gate.closed.Load(); opened != nil && r.Verb == h.verb {
		<-*opened
	}
	return nil
}

// OnRequestEnd implements [ports.RequestHook].
func (gatedVerb) OnRequestEnd(context.Context, ports.RequestEnd) {}
