package limit

import (
	"time"

	"github.com/tikvx/tikvx/ports"
)

// occupancy counts the requests that fill a window. The window is meant for those in the store's queue, so a request
// stops counting once it is plainly elsewhere: lost, at a stuck region, or in a long scan. For that, requests are
// grouped into epochs, and only the last two epochs count.
type occupancy struct {
	// inFlight is the total. current and previous are the parts of the two epochs.
	inFlight, current, previous int
	epoch                       uint32
	epochAt                     ports.Instant
	// answeredAt is the time of the last reply, other than that to a long scan. servedUpTo is the latest time at which
	// a served request was sent.
	answeredAt, servedUpTo ports.Instant
	// resting has the times at which the slots of rejected requests become free. They count for the usual latency, since
	// a request that followed at once would find the queue still full.
	resting []ports.Instant
}

// occupy takes a slot, and returns the epoch with which to free it.
func (o *occupancy) occupy() uint32 {
	o.inFlight++
	o.current++
	return o.epoch
}

// discount undoes occupy, and returns an epoch that no longer counts.
func (o *occupancy) discount() uint32 {
	o.free(o.epoch)
	return o.epoch - 2
}

func (o *occupancy) free(epoch uint32) {
	switch epoch {
	case o.epoch:
		o.current--
	case o.epoch - 1:
		o.previous--
	default:
		return
	}
	o.inFlight--
}

func (o *occupancy) rest(until ports.Instant) {
	o.inFlight, o.resting = o.inFlight+1, append(o.resting, until)
}

// nextRestEnd returns when the next resting slot becomes free, or [ports.Never].
func (o *occupancy) nextRestEnd() ports.Instant {
	if len(o.resting) == 0 {
		return ports.Never
	}
	return o.resting[0]
}

func (o *occupancy) endRests(now ports.Instant) {
	for len(o.resting) > 0 && o.resting[0] <= now {
		o.inFlight, o.resting = o.inFlight-1, o.resting[1:]
	}
}

func (o *occupancy) noteResult(now ports.Instant, r *Request, res result) {
	if res != resultExpired && (r.Budget > 0 || now.Sub(r.sentAt) < 2*maxTarget) {
		o.answeredAt = now
	}
	if res == resultServed && r.Priority != ports.PriorityHigh {
		o.servedUpTo = max(o.servedUpTo, r.sentAt)
	}
}

// overtaken reports whether the store has served a request that was sent after most of r's latency had passed.
func (o *occupancy) overtaken(r *Request, latency time.Duration) bool {
	return o.servedUpTo.Sub(r.sentAt) > scale(latency, most)
}

// age drops the previous epoch if its requests have been overtaken, and both epochs if the store has long been silent.
func (o *occupancy) age(now ports.Instant, latency time.Duration) {
	timeout := min(2*latency, ports.SilenceLimit)
	switch {
	case now.Sub(o.answeredAt) >= max(timeout, maxTarget):
		o.nextEpoch(now)
		o.nextEpoch(now)
		o.answeredAt = now
	case now.Sub(o.epochAt) >= max(timeout, maxTick) && (o.previous == 0 || o.servedUpTo > o.epochAt):
		o.nextEpoch(now)
	}
}

func (o *occupancy) nextEpoch(now ports.Instant) {
	o.inFlight -= o.previous
	o.epoch, o.epochAt, o.current, o.previous = o.epoch+1, now, 0, o.current
}
