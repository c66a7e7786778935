package watch

import (
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Action is what the caller must do for a [Batch]. Only a watch with [Spec].Spills has other actions than Yield.
type Action uint8

const (
	// Yield passes the batch to the application.
	Yield Action = iota
	// Spill stores the batch's changes. They come in any order, and can come again. The batch's Through does not advance.
	Spill
	// Read returns the next stored changes in the [Demand]. It ignores those above the batch's Through.
	Read
)

// String returns the action's name.
func (a Action) String() string {
	names := [...]string{Yield: "yield", Spill: "spill", Read: "read"}
	if int(a) < len(names) {
		return names[a]
	}
	return "Action(" + strconv.Itoa(int(a)) + ")"
}

// catchUp is the state of a round that keeps its changes with the caller instead of in the buffer; see the package
// comment.
//
//	idle ──the buffer is full──▶ due ──the round is yielded, and SpillLag behind──▶ spilling
//	 ▲ ▲                          │                                                    │ at the ceiling, all is spilled
//	 │ └──────less behind─────────┘                                                    ▼
//	 └──────────────the last change is read, or the caller has failed────────────── reading
type catchUp struct {
	state catchUpState
	// next is the lowest commit_ts of which the caller may have changes that the buffer lacks. nextSize is the size of
	// those of its changes that were read.
	next     ports.Timestamp
	nextSize int
	// backoff is the number of ticks until a catch-up may follow a failed one.
	backoff uint16
}

type catchUpState uint8

const (
	catchUpIdle catchUpState = iota
	catchUpDue
	catchUpSpilling
	catchUpReading
)

const (
	// DefaultSpillLag is the usual [Spec].SpillLag. It exceeds the time of a round, so that a busy watch that keeps up
	// needs no disk.
	DefaultSpillLag = 30 * time.Second
	// catchUpBackoff is the number of ticks without a catch-up after the caller has failed to store or read changes.
	catchUpBackoff = 300
	// heldTicks is how long a feed may stay unread before the watch closes it. It is below the limits of silence.
	heldTicks = 3
	// maxLostScans is how often a span may lose a registration whose changes were spilled, before the catch-up ends.
	maxLostScans = 3
)

func (c *catchUp) active() bool { return c.state == catchUpSpilling || c.state == catchUpReading }

// limit returns the timestamp up to which the buffer has all the changes that were spilled, or noLimit.
func (c *catchUp) limit() ports.Timestamp {
	if c.active() {
		return c.next - 1
	}
	return noLimit
}

// noteFullBuffer makes the next round a catch-up, if the watch is then far behind.
func (w *Watch) noteFullBuffer() {
	if w.spec.Spills && w.catchUp.state == catchUpIdle && w.catchUp.backoff == 0 {
		w.catchUp.state = catchUpDue
	}
}

// onPresentFetched begins the round after one that has filled the buffer. The ceiling of a catch-up is the present, so
// that a stall cannot make the caller store changes without end.
func (w *Watch) onPresentFetched(now ports.Instant, present ports.Timestamp) {
	w.catchUp = catchUp{}
	w.followAgain(now)
	if present > w.caller.through && ts.Sub(present, w.caller.through) >= w.spec.SpillLag {
		w.catchUp = catchUp{state: catchUpSpilling, next: w.caller.through + 1}
		w.buffer.ceiling = present
	}
}

// endCatchUpAt lowers the ceiling of a catch-up to a timestamp at which a lock holds the watch back. The changes before
// it would otherwise wait for the lock's end.
func (w *Watch) endCatchUpAt(resolved ports.Timestamp) {
	if w.catchUp.state == catchUpSpilling && resolved > w.caller.through {
		w.buffer.lowerCeiling(resolved + 1)
	}
}

// noteLostScan records the end of s's registration. The next scan spills the same changes again, so a span whose scans
// keep breaking off ends the catch-up before it fills the caller's disk.
func (w *Watch) noteLostScan(s *span) {
	if !s.hasSpilled {
		return
	}
	s.lostScans++
	if s.lostScans >= maxLostScans && w.spans.lowest() < w.buffer.ceiling {
		w.buffer.lowerCeiling(w.spans.lowest() + 1)
	}
}

// isHeld reports whether the watch reads no feed and registers no span, until the caller has stored some changes.
func (w *Watch) isHeld() bool {
	return w.catchUp.state == catchUpSpilling && w.buffer.bytes > w.spec.Buffer/4
}

// advanceCatchUp lets a waiting caller store the buffered changes. Once the feeds are closed, it asks for them again.
func (w *Watch) advanceCatchUp() {
	c := &w.catchUp
	switch {
	case !c.active() || !w.caller.waiting:
		return
	case c.state == catchUpSpilling && !w.buffer.empty():
		batch, size := w.buffer.take(noLimit)
		w.caller.batch = Batch{Action: Spill, Changes: batch.Changes, Through: w.caller.through}
		w.caller.bytes = size
	case w.state == watchPaused && w.caller.through == c.limit():
		c.state = catchUpReading
		w.caller.batch = Batch{Action: Read, Through: w.buffer.ceiling}
	default:
		return
	}
	w.caller.waiting = false
	w.report.awaitsDisk = true
}

// onSpillResult handles the fields of a [Demand] during a catch-up.
func (w *Watch) onSpillResult(d *Demand) {
	c, b := &w.catchUp, &w.buffer
	for _, change := range d.Sorted {
		if change.CommitTS != c.next {
			c.next = change.CommitTS
			c.nextSize = 0
		}
		c.nextSize += change.size()
		if c.nextSize > w.spec.Buffer {
			break
		}
		b.add(&entry{Change: change})
	}
	switch {
	case c.nextSize > w.spec.Buffer:
		b.lowerCeiling(c.next)
		b.oversize = c.nextSize
		*c = catchUp{}
	case d.Failed:
		b.lowerCeiling(c.next)
		*c = catchUp{backoff: catchUpBackoff}
	case d.Last:
		*c = catchUp{}
	}
	b.dropAboveCeiling()
}

func (c *catchUp) fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.state)<<16 | uint64(c.backoff))
	h.TS(c.next)
	h.Int(c.nextSize)
}
