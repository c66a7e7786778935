package slowcluster

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

const ms, sec = time.Millisecond, time.Second

// A slowness delays the requests that it selects.
type slowness struct {
	name    string
	selects func(o *operation, v ports.Verb) bool
	// queue means that the delay precedes TiKV's check of max_execution_duration_ms. Otherwise it follows that check, and
	// the write holds its key's latch meanwhile.
	queue bool
	// network splits the delay between request and response. pd also delays PD. far spares the other client.
	network, pd, far bool
	// longest ends the ladder.
	longest time.Duration
}

func writes(_ *operation, v ports.Verb) bool { return v.Proposes() }

func reads(_ *operation, v ports.Verb) bool { return !v.Proposes() && !v.StoreLevel() }

func everything(*operation, ports.Verb) bool { return true }

var slownesses = []slowness{
	{name: "queue", selects: writes, queue: true},
	{name: "disk", selects: writes},
	{name: "reads", selects: reads, queue: true},
	{name: "own", selects: func(o *operation, v ports.Verb) bool { return v == o.own }, queue: true},
	{name: "pd", selects: func(*operation, ports.Verb) bool { return false }, pd: true},
	// Interceptors do not delay probes. Beyond ports.SilenceLimit a real transport takes the store for hung.
	{name: "network", selects: everything, network: true, pd: true, longest: sec},
	{name: "far", selects: everything, network: true, pd: true, far: true, longest: sec},
}

// obeysLimit reports whether TiKV 8.5.7 drops a command whose limit has passed in a queue (src/storage/mod.rs: the
// callers of get_deadline; src/storage/txn/scheduler.rs; src/coprocessor/endpoint.rs).
func obeysLimit(v ports.Verb) bool {
	switch v {
	case ports.VerbGet, ports.VerbBatchGet, ports.VerbBufferBatchGet, ports.VerbCoprocessor:
		return true
	case ports.VerbDeleteRange, ports.VerbSplitRegion, ports.VerbRawCoprocessor:
		return false
	}
	return v.Proposes() && !v.StoreLevel()
}

// slowStores applies a slowness to the requests of one run.
type slowStores struct {
	*slowness
	w     *sim.World
	delay time.Duration
	// latches says when each key's latch is free. written lists the writes whose repetition would change nothing.
	latches map[string]ports.Instant
	written map[string]bool
}

func (s *slowStores) apply(x *sim.Exchange) {
	w, d, limit := s.w, s.delay, x.Header.MaxExecution
	region, known := w.Region(x.Header.Region.ID)
	key, write := latchOf(x.Request)
	switch wait := max(s.latches[key].Sub(w.Now()), 0); {
	case s.network:
		x.OnReply(func(ports.Reply) { x.Delay(d / 2) })
		x.Delay(d / 2)
	case known && region.Leader != x.Header.Peer.ID && x.Request.Verb().Proposes(): // a follower rejects it at once
	case s.queue && obeysLimit(x.Request.Verb()) && 0 < limit && limit < d:
		expire(w, x, d)
	case s.queue || key == "":
		x.Delay(d)
	case wait > limit:
		expire(w, x, limit)
	case s.written[write]:
		x.Delay(wait)
	default:
		s.latches[key], s.written[write] = w.Now().Add(wait+d), true
		x.Delay(wait + d)
	}
}

// expire holds a request for d, and then responds that its execution limit has passed.
func expire(w *sim.World, x *sim.Exchange, d time.Duration) {
	x.Hold()
	w.After(w.Now().Add(d), func() {
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true, Text: "deadline is exceeded"})
	})
}

// latchOf returns the first key of the commands that compete for a primary's latch, and what identifies the write.
func latchOf(r ports.Request) (key, write string) {
	var k []byte
	var id []any
	switch q := r.(type) {
	case *ports.PrewriteRequest:
		k, id = q.Mutations[0].Key, []any{q.StartTS}
	case *ports.CommitRequest:
		k, id = q.Keys[0], []any{q.StartTS, q.CommitTS}
	case *ports.BatchRollbackRequest:
		k, id = q.Keys[0], []any{q.StartTS}
	case *ports.CheckTxnStatusRequest:
		k, id = q.Primary, []any{q.LockTS, q.CallerStartTS}
	case *ports.TxnHeartBeatRequest:
		k, id = q.Primary, []any{q.StartTS, q.AdviseLockTTL}
	}
	return string(k), fmt.Sprint(r.Verb(), string(k), id)
}
