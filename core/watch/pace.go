package watch

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// pace detects a watch that cannot catch up. A round registers the whole range, and lasts until the ceiling is reached.
// Nothing can be yielded before every span has advanced, so the lag grows in each round whose buffer holds the writes
// of a shorter time than that takes. Like report, pace never affects the machine's behaviour.
type pace struct {
	// The current round began at the instant began, from the timestamp from.
	began ports.Instant
	from  ports.Timestamp
	// startup is the time until every span had advanced, or 0 before that. filled is set if the buffer was full.
	startup time.Duration
	filled  bool
	// shortfall is the factor by which the buffer was too small in the previous round, or 0 if it was not.
	shortfall float64
}

// bufferMargin is the ratio of the recommended buffer to the one with which the lag would only stay constant.
const bufferMargin = 2

func (p *pace) begin(now ports.Instant, from ports.Timestamp) {
	*p = pace{began: now, from: from, shortfall: p.shortfall}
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
	if p.filled && advanced < p.startup {
		p.shortfall = float64(p.startup) / float64(advanced)
	}
	return int(min(bufferMargin*min(previous, p.shortfall)*float64(buffer), math.MaxInt/2))
}
