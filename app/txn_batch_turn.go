package app

import (
	"slices"

	"github.com/tikvx/tikvx/core/batch"
	"github.com/tikvx/tikvx/ports"
)

// batchTurns lets rounds run one after another, so that they do not conflict. The batcher's mutex guards it.
type batchTurns struct {
	// queue has the rounds that wait for the turn, oldest first.
	queue []*batchRound
	// current is nil while no round or lone call is in progress.
	current *batchTurn
}

// batchTurn is the time in which one round or lone call runs. A round holds its turn until its callers have returned,
// so that their next calls join the next round.
type batchTurn struct {
	turns      *batchTurns
	holders    int
	progressAt ports.Instant
}

// turnsOf returns the turns of a lane, which may be nil.
func (b *batcher) turnsOf(lane *batch.Lane) *batchTurns {
	if lane == nil {
		return &b.turns
	}
	if lane.Driver == nil {
		lane.Driver = new(batchTurns)
	}
	return lane.Driver.(*batchTurns)
}

// add lets a round wait for the turn, unless it has had one. The round may have waited in a lane until now.
func (q *batchTurns) add(r *batchRound) {
	if r.turns == q || r.turn != nil {
		return
	}
	if r.turns != nil {
		r.turns.remove(r)
		r.wakeBy(0)
	}
	r.turns, q.queue = q, append(q.queue, r)
}

func (q *batchTurns) remove(r *batchRound) {
	q.queue = slices.DeleteFunc(q.queue, func(queued *batchRound) bool { return queued == r })
}

// begin starts a turn with one holder.
func (q *batchTurns) begin(now ports.Instant) *batchTurn {
	q.current = &batchTurn{turns: q, holders: 1, progressAt: now}
	return q.current
}

// grant gives the turn to a round in the queue.
func (q *batchTurns) grant(r *batchRound, now ports.Instant) {
	q.remove(r)
	r.turn = q.begin(now)
	r.wakeBy(now)
}

// pass gives the turn to the oldest round whose backoff has ended, if there is one.
func (q *batchTurns) pass(now ports.Instant) {
	q.current = nil
	for _, r := range q.queue {
		if earliest, _ := r.batch.StartBetween(); earliest <= now {
			q.grant(r, now)
			return
		}
	}
}

// release removes a holder from a turn, which may be nil.
func (t *batchTurn) release(now ports.Instant) {
	if t == nil {
		return
	}
	if t.holders--; t.holders == 0 && t.turns.current == t {
		t.turns.pass(now)
	}
}
