package watch

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// pace detects a watch that cannot catch up. A round registers the whole range, and lasts until the ceiling is reached.
// Nothing can be yielded before every span has advanced, so the lag grows in each round whose buffer holds the writes
// of a shorter time than that takes. Like report, pace only informs the caller, and never affects the machine's
// behaviour.
type pace struct {
	// The current round began at the instant began, from the timestamp from.
	began ports.Instant
	from  ports.Timestamp
	// startup is the time until every span had advanced, or 0 before that. filled is set if the buffer was full.
	startup time.Duration
	filled  bool
	// shortfall is the factor by which the buffer was too small in the previous round, or 0 if it was not.
	shortfall float64
	// lastStartup is the startup of the previous round, and lastAdvance is the time whose changes that round has yielded.
	lastStartup, lastAdvance time.Duration
	// In a catch-up, lag is the time whose changes are to be spilled. The caller has taken diskTime to store the first
	// spilled bytes, and was given the latest [Spill] at spilledAt. diskTime omits longestSpill, because one pause says
	// nothing about the disk's speed.
	lag, diskTime, longestSpill time.Duration
	spilled                     float64
	spilledAt                   ports.Instant
}

// minDiskTime is the time that the caller may spend on storing changes before its speed is estimated.
const minDiskTime = 2 * time.Second

// bufferMargin is the ratio of the recommended buffer to the one with which the lag would only stay constant.
const bufferMargin = 2

func (p *pace) begin(now ports.Instant, from ports.Timestamp) {
	*p = pace{began: now, from: from, shortfall: p.shortfall, lastStartup: p.lastStartup, lastAdvance: p.lastAdvance}
}

// observe records the lowest resolved timestamp of the spans.
func (p *pace) observe(now ports.Instant, lowest ports.Timestamp) {
	if p.startup == 0 && lowest > p.from {
		p.startup = max(now.Sub(p.began), 1)
	}
}

// end ends a round at its ceiling. If the lag has grown in this round and the previous one, it returns the buffer that
// the watch needs, and otherwise 0. It goes by the better round, because the other may have met an outage or a burst.
func (p *pace) end(ceiling ports.Timestamp, buffer int) (needed int) {
	previous, advanced := p.shortfall, max(ts.Sub(ceiling, p.from), time.Millisecond)
	p.shortfall = 0
	p.lastStartup, p.lastAdvance = p.startup, advanced
	if p.filled && advanced < p.startup {
		p.shortfall = float64(p.startup) / float64(advanced)
	}
	return int(min(bufferMargin*min(previous, p.shortfall)*float64(buffer), math.MaxInt/2))
}

// noteSpill records that the caller has stored the latest [Spill], of the given size.
func (p *pace) noteSpill(now ports.Instant, size int) {
	took := now.Sub(p.spilledAt)
	p.diskTime += min(took, p.longestSpill)
	p.longestSpill = max(took, p.longestSpill)
	p.spilled += float64(size)
}

// isDiskSlower reports whether storing the rest of a catch-up would take longer than ordinary rounds for all of it.
// Rounds shorten with the backlog, down to one tick. Rounds that barely gain ground are preferred only to a disk that
// loses it.
func (p *pace) isDiskSlower(buffer int) bool {
	if p.diskTime < minDiskTime {
		return false
	}
	advance := p.lastAdvance.Seconds()
	buffers, stored := p.lag.Seconds()/advance, p.spilled/float64(buffer)
	perBuffer := p.diskTime.Seconds() / max(stored, 1) // early pauses must not count for each part of a buffer
	perRound := (p.lastStartup + Tick).Seconds() / 2
	return perBuffer*(buffers-stored) > perRound*buffers && (p.lastStartup < p.lastAdvance/2 || perBuffer > advance)
}
