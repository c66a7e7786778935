package pairs

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

const (
	// maxPrimaryWait is the age up to which, according to the manual, a pessimistic commit waits for a transaction that
	// has not locked its primary. The commit's last status check may come up to primaryWaitGrace later.
	maxPrimaryWait, primaryWaitGrace = 20 * time.Second, time.Second
)

// latePrimaries finds the only wait that does not count towards readBound: a read waits for a pessimistic commit, which
// waits for a transaction that has not locked its primary. The zero value is ready for use.
type latePrimaries struct {
	// blocked maps the operation of a pessimistic commit to the locks without a TTL that its prewrites have met.
	blocked map[ports.Sink]blockedCommit
	// waits maps a commit's start_ts to the time in which it has found no primary.
	waits map[ports.Timestamp]primaryWait
	// checks lists the status checks of the commits in waits, oldest first.
	checks []statusCheck
}

type blockedCommit struct {
	start  ports.Timestamp
	owners []ports.Timestamp
}

type primaryWait struct {
	from, to ports.Instant
	// overdue is set if the commit has waited longer than the manual allows.
	overdue bool
}

// statusCheck shows that a task was blocked by a transaction's lock.
type statusCheck struct {
	task  *sim.Task
	owner ports.Timestamp
	at    ports.Instant
}

// submitted must be called for each request, with the task that sends it.
func (l *latePrimaries) submitted(a *sim.Attempt, task *sim.Task) {
	if q, ok := a.Request.(*ports.CheckTxnStatusRequest); ok && l.waits[q.LockTS].from != 0 {
		l.checks = append(l.checks, statusCheck{task, q.LockTS, a.Sent})
	}
}

// answered must be called for each response.
func (l *latePrimaries) answered(a *sim.Attempt, reply ports.Reply, now ports.Instant) {
	if l.blocked == nil {
		l.blocked, l.waits = map[ports.Sink]blockedCommit{}, map[ports.Timestamp]primaryWait{}
	}
	switch r := reply.(type) {
	case *ports.PrewriteReply:
		l.onPrewrite(a.Caller.Sink, a.Request.(*ports.PrewriteRequest), r)
	case *ports.CheckTxnStatusReply:
		if r.Err != nil && r.Err.Kind == ports.KeyTxnNotFound {
			l.onMissingPrimary(a.Caller.Sink, a.Request.(*ports.CheckTxnStatusRequest), now)
		}
	}
}

func (l *latePrimaries) onPrewrite(op ports.Sink, q *ports.PrewriteRequest, r *ports.PrewriteReply) {
	b := l.blocked[op]
	if b.start != q.StartTS { // operations are reused
		b = blockedCommit{start: q.StartTS}
	}
	for i := range r.Errors {
		if e := &r.Errors[i]; q.ForUpdateTS != 0 && e.Kind == ports.KeyLocked && e.Lock.TTL == 0 {
			b.owners = append(b.owners, e.Lock.StartTS)
		}
	}
	l.blocked[op] = b
}

func (l *latePrimaries) onMissingPrimary(op ports.Sink, q *ports.CheckTxnStatusRequest, now ports.Instant) {
	b := l.blocked[op]
	if !slices.Contains(b.owners, q.LockTS) {
		return
	}
	w, known := l.waits[b.start]
	if !known {
		w.from = now
	}
	w.to = now
	w.overdue = w.overdue || ts.Sub(q.CurrentTS, q.LockTS) > maxPrimaryWait+primaryWaitGrace
	l.waits[b.start] = w
}

// excused returns the longest time after began for which a task has waited for one such commit, up to maxPrimaryWait.
// A commit that has waited too long excuses nothing.
func (l *latePrimaries) excused(task *sim.Task, began ports.Instant) (longest time.Duration) {
	first := map[ports.Timestamp]ports.Instant{}
	for _, c := range l.checks {
		w := l.waits[c.owner]
		if c.task != task || c.at < began || w.overdue {
			continue
		}
		if first[c.owner] == 0 {
			first[c.owner] = c.at
		}
		longest = max(longest, min(c.at, w.to).Sub(first[c.owner]))
	}
	return min(longest, maxPrimaryWait)
}
