package watch

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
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
	return enum.Name(a, "Action", []string{Yield: "yield", Spill: "spill", Read: "read"})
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
	// lostScans is the highest lostScans of a span, as of the last tick or loss. Once it is maxLostScans, it stays.
	lostScans uint8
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
	// catchUpBackoff is the number of ticks without a catch-up after one that has failed, or has lost too many scans.
	catchUpBackoff = 300
	// heldTicks is how long a feed may stay unread before the watch closes it. It is below the limits of silence.
	heldTicks = 3
	// maxLostScans is how often a span may lose a registration whose changes were spilled, before the catch-up ends.
	maxLostScans = 3
	// scansAfterLoss is the number of unfinished scans on all stores, while a span has lost one scan. They share the
	// caller's disk, so fewer of them end sooner. While a span has lost two scans, the number is 1.
	scansAfterLoss = 8
	// spillsPerBuffer divides the buffer into the size of a [Spill], which is at least minSpill. The feeds are read
	// between two of them.
	spillsPerBuffer, minSpill = 16, 4 << 10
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
		w.pace.lag = ts.Sub(present, w.caller.through)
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
	if !s.hasSpilled || s.resolved >= w.buffer.ceiling {
		return
	}
	s.lostScans++
	w.catchUp.lostScans = max(w.catchUp.lostScans, s.lostScans)
	if s.lostScans >= maxLostScans {
		w.buffer.lowerCeiling(w.spans.lowest() + 1)
	}
}

// tickCatchUp counts down the backoff, and lifts the limit on scans once the spans that have lost one have advanced.
func (w *Watch) tickCatchUp() {
	c := &w.catchUp
	if c.backoff > 0 {
		c.backoff--
	}
	if c.lostScans == 0 || c.lostScans >= maxLostScans {
		return
	}
	c.lostScans = 0
	for _, s := range w.spans.inOrder() {
		c.lostScans = max(c.lostScans, s.lostScans)
	}
}

// atLostScanLimit reports whether a catch-up that has lost a scan must not start another one yet.
func (w *Watch) atLostScanLimit() bool {
	if w.catchUp.lostScans == 0 {
		return false
	}
	scans := 0
	for i := range w.feeds {
		scans += w.feeds[i].scans
	}
	for i := range w.locators {
		if w.locators[i].busy {
			scans++
		}
	}
	return scans >= scansAfterLoss || scans > 0 && w.catchUp.lostScans > 1
}

// isHeld reports whether the watch reads no feed and registers no span, until the caller has stored some changes.
func (w *Watch) isHeld() bool {
	return w.catchUp.state == catchUpSpilling && w.buffer.bytes > w.spec.Buffer/4
}

// advanceCatchUp lets a waiting caller store the buffered changes. Once the feeds are closed, it asks for them again.
func (w *Watch) advanceCatchUp(now ports.Instant) {
	c := &w.catchUp
	switch {
	case !c.active() || !w.caller.waiting:
		return
	case c.state == catchUpSpilling && !w.buffer.empty():
		changes, size := w.buffer.takeBytes(max(w.spec.Buffer/spillsPerBuffer, minSpill))
		w.caller.batch = Batch{
			Action: Spill, Changes: changes, Through: w.caller.through, LosesGround: w.pace.isDiskSlower(w.spec.Buffer),
		}
		w.caller.bytes = size
		w.pace.spilledAt = now
	case w.state == watchPaused && w.caller.through == c.limit():
		c.state = catchUpReading
		w.caller.batch = Batch{Action: Read, Through: w.buffer.ceiling, LosesGround: c.lostScans >= maxLostScans}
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
	case d.Last && c.lostScans >= maxLostScans:
		*c = catchUp{backoff: catchUpBackoff}
	case d.Last:
		*c = catchUp{}
	}
	b.dropAboveCeiling()
}

func (c *catchUp) fingerprint(h *sm.Hash) {
	h.Uint(uint64(c.lostScans)<<24 | uint64(c.state)<<16 | uint64(c.backoff))
	h.TS(c.next)
	h.Int(c.nextSize)
}
