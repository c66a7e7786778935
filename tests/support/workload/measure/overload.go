package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Dials counts the connections that a process opens. It must receive gRPC's log of the level info, which is the same
// for every client, and has a line for each attempt (google.golang.org/grpc: addrConn.tryAllAddrs).
type Dials struct{ count atomic.Int64 }

// Write implements [io.Writer].
func (d *Dials) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("Subchannel picks a new address")) {
		d.count.Add(1)
	}
	return len(line), nil
}

// OpenLoop is a load whose calls begin at a fixed rate, without waiting for earlier calls.
type OpenLoop struct {
	PerSecond float64
	// Deadline is the time that a call may take. It begins when the call is due, even if the process lags.
	Deadline time.Duration
	// Length is the measured time. It follows a warm-up in which the store's queue fills, and the client reacts.
	Length time.Duration
}

// OpenResult is the measurement of an [OpenLoop].
type OpenResult struct {
	// Throughput counts only calls that have succeeded within their deadlines.
	Throughput float64 `json:"ops_per_s"`
	// Early is the throughput during the warm-up.
	Early float64 `json:"early_ops_per_s"`
	// Connections includes those of the warm-up.
	Connections float64 `json:"connections_per_s"`
}

const (
	// openWarmUp is the length of an open loop's warm-up, so that it is measured from the tenth second on.
	openWarmUp = 9 * time.Second
	// firstOpenWorker keeps the keys of an open loop, which may stay locked, apart from those of closed loops.
	firstOpenWorker = 10_000
	// recoveryLimit is the time that a store may take to work off its queue.
	recoveryLimit = time.Minute
)

// Run offers the load, and returns when the store has recovered from it.
func (l OpenLoop) Run(ctx context.Context, op Operation, dials *Dials) (OpenResult, error) {
	if dials == nil || dials.count.Load() == 0 {
		return OpenResult{}, errors.New("cannot count connections: gRPC's log has shown none")
	}
	dialsBefore, start := dials.count.Load(), time.Now()
	from := start.Add(openWarmUp)
	end := from.Add(l.Length)
	var early, succeeded atomic.Int64
	var calls sync.WaitGroup
	for i := range int(end.Sub(start).Seconds() * l.PerSecond) {
		due := start.Add(time.Duration(float64(i) * float64(time.Second) / l.PerSecond))
		time.Sleep(time.Until(due))
		calls.Go(func() {
			err := l.call(ctx, op, due, i)
			switch now := time.Now(); {
			case err != nil, now.After(end):
			case now.After(from):
				succeeded.Add(1)
			default:
				early.Add(1)
			}
		})
	}
	calls.Wait()
	result := OpenResult{
		Throughput:  float64(succeeded.Load()) / l.Length.Seconds(),
		Early:       float64(early.Load()) / openWarmUp.Seconds(),
		Connections: float64(dials.count.Load()-dialsBefore) / end.Sub(start).Seconds(),
	}
	return result, l.awaitRecovery(ctx, op)
}

// call makes the i-th call. A success after the deadline is an error.
func (l OpenLoop) call(ctx context.Context, op Operation, due time.Time, i int) error {
	ctx, cancel := context.WithDeadline(ctx, due.Add(l.Deadline))
	defer cancel()
	err := op(ctx, rand.New(rand.NewPCG(uint64(i), uint64(due.UnixNano()))), firstOpenWorker+i)
	if err == nil && time.Since(due) > l.Deadline {
		return context.DeadlineExceeded
	}
	return err
}

// awaitRecovery waits until a call succeeds in time, so that the next measurement does not inherit a queue.
func (l OpenLoop) awaitRecovery(ctx context.Context, op Operation) (err error) {
	for start := time.Now(); time.Since(start) < recoveryLimit; time.Sleep(100 * time.Millisecond) {
		if err = l.call(ctx, op, time.Now(), 0); err == nil {
			return nil
		}
	}
	return fmt.Errorf("calls still fail %v after the load: %w", recoveryLimit, err)
}
