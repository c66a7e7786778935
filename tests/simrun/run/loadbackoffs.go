package run

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/ports"
)

// maxLoadBackoffFactor limits the backoff of a pipelined transaction, according to the manual. It applies to the
// duration of the failed attempt, or to that of the longest earlier attempt if that is shorter.
const maxLoadBackoffFactor = 4

// loadBackoffs is a hook ([app.WithHooks]) that follows the retries of pipelined transactions. If faults have slowed
// two attempts, the backoff can outlast both the faults and the rivals, so a step's time limit must allow for it.
type loadBackoffs struct {
	world *sim.World
	steps map[*sim.Task]*loadRetries
}

var _ app.PauseHook = (*loadBackoffs)(nil)

// beginStep starts to follow a step of the current task.
func (l *loadBackoffs) beginStep() *loadRetries {
	step := &loadRetries{attemptBegan: l.world.Now()}
	l.steps[l.world.Current()] = step
	return step
}

// OnPause implements [app.PauseHook].
func (l *loadBackoffs) OnPause(_ context.Context, p app.Pause) {
	if step := l.steps[l.world.Current()]; step != nil {
		step.record(p, l.world.Now())
	}
}

// loadRetries describes the attempts of one step.
type loadRetries struct {
	pipelined      bool
	attemptBegan   ports.Instant
	longestAttempt time.Duration
	// longestBackoff is the longest single backoff of a pipelined transaction that the manual allows. A backoff that
	// exceeds the manual's limit does not count at all.
	longestBackoff time.Duration
	// metLock is set once the step has backed off for the lock of another transaction.
	metLock bool
}

// record notes a wait that has ended at now.
func (r *loadRetries) record(p app.Pause, now ports.Instant) {
	switch p.Reason {
	case backoff.TxnLock.String(), backoff.TxnLockFast.String(), backoff.TxnNotFound.String():
		r.metLock = true
	case "flush":
		r.pipelined = true
	case "txnRetry":
		attempt := now.Sub(r.attemptBegan) - p.Elapsed
		if r.pipelined && p.Elapsed <= maxLoadBackoffFactor*min(attempt, r.longestAttempt) {
			r.longestBackoff = max(r.longestBackoff, p.Elapsed)
		}
		r.longestAttempt = max(r.longestAttempt, attempt)
		r.attemptBegan = now
	}
}
