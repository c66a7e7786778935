package overload

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// A pool serves requests by priority and arrival, 2,000 small ones a second unless the day changes it. Like TiKV, it
// rejects requests while its queue is full, and drops those that have waited beyond their time limit. Gets of normal
// priority are served however late, since a loaded TiKV merges them and starts their deadlines after the queue.
type pool struct {
	threads, limit, busy int
	each                 time.Duration
	queues               [3][]job
}

type job struct {
	x       *sim.Exchange
	expires ports.Instant
	done    func()
}

// arrive takes a request through its store. Writes of one key take turns, as under TiKV's latches.
func (r *rig) arrive(x *sim.Exchange) {
	if r.paused != nil {
		x.OnReply(func(ports.Reply) { x.Delay(r.paused()) })
	}
	x.Hold()
	j, latch := job{x, r.w.Now().Add(x.Header.MaxExecution), func() {}}, ""
	if _, get := x.Request.(*ports.GetRequest); get && x.Header.Priority == ports.PriorityNormal {
		j.expires = ports.Never
	}
	switch q := x.Request.(type) {
	case *ports.PrewriteRequest:
		latch = string(q.Mutations[0].Key)
	case *ports.CommitRequest:
		latch = string(q.Keys[0])
	default:
		r.enqueue(j)
		return
	}
	j.done = func() {
		if r.latches[latch] = r.latches[latch][1:]; len(r.latches[latch]) == 0 {
			delete(r.latches, latch)
		} else {
			r.in(0, r.latches[latch][0])
		}
	}
	if r.latches[latch] = append(r.latches[latch], func() { r.enqueue(j) }); len(r.latches[latch]) == 1 {
		r.enqueue(j)
	}
}

func (r *rig) enqueue(j job) {
	id, model, level := [2]int{int(j.x.To.Store), 0}, r.reads, 1
	if isWrite(j.x) {
		id[1], model = 1, r.writes
	}
	if r.pools[id] == nil {
		r.pools[id] = &model
	}
	if priority := j.x.Header.Priority; priority == ports.PriorityHigh {
		level = 0
	} else if priority == ports.PriorityLow && !isWrite(j.x) {
		level = 2
	}
	p := r.pools[id]
	if level == 0 || len(p.queues[1])+len(p.queues[2]) < p.limit && (r.rejects == nil || !r.rejects()) {
		p.queues[level] = append(p.queues[level], j)
		r.serve(p)
		return
	}
	r.reject(j, ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "scheduler is busy"})
}

func (r *rig) reject(j job, f ports.RegionFault) {
	r.in(ms/2, func() { j.x.AnswerRegionError(f) })
	j.done()
}

func (r *rig) serve(p *pool) {
	for level := range p.queues {
		for p.busy < p.threads && len(p.queues[level]) > 0 {
			j := p.queues[level][0]
			if p.queues[level] = p.queues[level][1:]; r.w.Now() > j.expires {
				r.reject(j, ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true})
				continue
			}
			p.busy++
			r.in(time.Duration(float64(p.each)*cost(j.x)*r.slowdown(j.x)*(1+r.random.ExpFloat64())/2), func() {
				r.in(ms+r.about(2*ms, isWrite(j.x))+r.latency(j.x), func() { j.x.Release(); j.done() })
				p.busy--
				r.serve(p)
			})
		}
	}
}

// cost returns the work of a request, in small requests.
func cost(x *sim.Exchange) float64 {
	switch q := x.Request.(type) {
	case *ports.BatchGetRequest:
		return 1 + float64(len(q.Keys))/2
	case *ports.PrewriteRequest:
		return 1 + float64(len(q.Mutations)-1)/2
	case *ports.ScanRequest:
		return 20
	}
	return 1
}

// stall makes the disk of store 1 stand still, so that the writes in that time finish at its end.
func (r *rig) stall(from, to float64) {
	r.latency = func(x *sim.Exchange) time.Duration {
		if isWrite(x) && x.To.Store == 1 && r.during(from, to) {
			return seconds(to - r.now() + (r.now()-from)/20)
		}
		return 0
	}
}
