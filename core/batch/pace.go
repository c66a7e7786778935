package batch

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Pace tracks how long a client's commits usually take, which is the unit of all waits of its batches. The zero value
// is ready to use.
type Pace struct{ mean time.Duration }

// minCommitTime keeps the waits longer than the usual delays of Go's scheduler.
const minCommitTime = 5 * time.Millisecond

// The waits, in commit times.
const (
	// shortestWait is the time that a call must be able to spend in a batch.
	shortestWait = 2
	// runWait is how long a batch waits for the next run to end, and for a read that several runs share.
	runWait = 2
	// turnWait is how long a batch waits for the previous batch to make progress.
	turnWait = 4
	// longestWait limits how long an accepted call waits for the other runs, and then for the commit point.
	longestWait = 40
)

// Observe records the duration of a successful commit. A single slow commit, except the first, at most doubles the
// waits.
func (p *Pace) Observe(took time.Duration) {
	if p.mean == 0 {
		p.mean = min(took, time.Second)
		return
	}
	p.mean += (min(took, p.times(4)) - p.mean) / 4
}

// TurnEnd returns when the next batch stops waiting for a batch, or a lone call, that last made progress at the given
// instant.
func (p *Pace) TurnEnd(progress ports.Instant) ports.Instant { return progress.Add(p.times(turnWait)) }

// abortAt returns when a commit gives up whose calls can stay in batches until leaveAt. If possible it leaves them time
// for another batch, since calls that share a key would conflict if they ran alone.
func (p *Pace) abortAt(now, leaveAt ports.Instant) ports.Instant {
	return min(max(halfway(now, leaveAt), now.Add(p.times(shortestWait))), now.Add(p.times(longestWait)), leaveAt)
}

// times returns the duration of n commits.
func (p *Pace) times(n time.Duration) time.Duration { return n * max(p.mean, minCommitTime) }

// halfway returns the instant in the middle between from and to.
func halfway(from, to ports.Instant) ports.Instant { return from.Add(to.Sub(from) / 2) }
