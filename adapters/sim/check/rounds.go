package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Rounds watches requests that meet locks. A request is sent again when the locks of transactions that have ended are
// gone, or it passes them: whatever happens to their regions meanwhile, one round is enough. Locks of transactions that
// are alive may stay, and so may pessimistic ones, which a late request can take again. A request that locks keys does
// not wait for a store that is too busy to tell whether a transaction is alive.
type Rounds struct {
	data Columns
	// sent are the attempts of routed calls. shared: a [Stores] notes them.
	sent   *attempts
	shared bool
	met    map[sim.Caller]*encounter
	wrong  []string
}

// encounter is what the last attempt of a routed call has met.
type encounter struct {
	client *sim.Client
	locks  []obstacle
}

// obstacle is a lock in the way. alive: a store has said since that its transaction may not have ended; untold: a store
// was too busy to say.
type obstacle struct {
	key           string
	start         ports.Timestamp
	alive, untold bool
}

// NewRounds returns a monitor of the given data.
func NewRounds(data Columns) *Rounds {
	return &Rounds{data: data, sent: &attempts{}, met: map[sim.Caller]*encounter{}}
}

// NewRoundsBeside is [NewRounds] for a run that stores watches, too, and uses its list of attempts. Each answer must be
// shown to the new monitor before stores.
func NewRoundsBeside(stores *Stores, data Columns) *Rounds {
	m := NewRounds(data)
	m.sent, m.shared = &stores.sent, true
	return m
}

// Wrong returns what was wrong, at most a few dozen things.
func (m *Rounds) Wrong() []string { return m.wrong }

// Submitted holds an attempt against the locks that the one before has met.
func (m *Rounds) Submitted(a *sim.Attempt) {
	if !m.shared {
		m.sent.begin(a)
	}
	if len(m.met) == 0 {
		return
	}
	if e, ok := m.met[a.Caller]; ok {
		delete(m.met, a.Caller)
		m.again(a, e)
	}
}

// again reports the locks of an encounter that should be gone when its call makes the next attempt.
func (m *Rounds) again(a *sim.Attempt, e *encounter) {
	if !a.Header.IsRetry {
		return // another call, with the same address as one that has ended
	}
	_, acquires := a.Request.(*ports.PessimisticLockRequest)
	prewrite, _ := a.Request.(*ports.PrewriteRequest)
	for _, o := range e.locks {
		locked := func(m ports.Mutation) bool { return string(m.Key) == o.key }
		if prewrite != nil && len(prewrite.Mutations) > 0 && !slices.ContainsFunc(prewrite.Mutations, locked) {
			continue // another batch of the commit has taken over the worker, and so its address
		}
		l := m.data.Lock([]byte(o.key))
		if o.alive || o.untold && acquires || l == nil || l.StartTS != o.start || l.Kind == ports.KindPessimisticLock ||
			slices.Contains(a.Header.ResolvedLocks, o.start) || slices.Contains(a.Header.CommittedLocks, o.start) {
			continue
		}
		if len(m.wrong) < 32 {
			m.wrong = append(m.wrong, fmt.Sprintf("%s at %v: sends %s again although the lock of %d on %q is still there",
				a.Client.Name(), time.Duration(a.Client.Now()), a.Request.Verb().Command().Name, o.start, o.key))
		}
	}
}

// Answered takes the locks in a reply, and what stores say of their transactions. The answer to an attempt that was
// given up may come when the call has ended and another one has its address: that call has met no lock by it.
func (m *Rounds) Answered(a *sim.Attempt, reply ports.Reply) {
	if q, ok := a.Request.(*ports.CheckTxnStatusRequest); ok && len(m.met) > 0 {
		m.told(a.Client, q.LockTS, reply)
	}
	if ports.FaultOf(reply) == nil {
		m.meetAny(a, reply)
	}
	if !m.shared {
		m.sent.end(a)
	}
}

// meetAny notes the locks in a reply.
func (m *Rounds) meetAny(a *sim.Attempt, reply ports.Reply) {
	switch r := reply.(type) {
	case *ports.GetReply:
		m.meet(a, r.Err)
	case *ports.BatchGetReply:
		for i := range r.Pairs {
			m.meet(a, r.Pairs[i].Err)
		}
	case *ports.ScanReply:
		for i := range r.Pairs {
			m.meet(a, r.Pairs[i].Err)
		}
	case *ports.PrewriteReply:
		m.meetAll(a, r.Errors)
	case *ports.PessimisticLockReply:
		m.meetAll(a, r.Errors)
	case *ports.FlushReply:
		m.meetAll(a, r.Errors)
	default:
	}
}

// ends reports whether an answer says for sure that a transaction has ended.
func ends(r *ports.CheckTxnStatusReply) bool {
	return r.Err == nil && r.Lock == nil && r.TTL == 0 && (r.CommitTS != 0 ||
		r.Action == ports.ActionTTLExpireRollback || r.Action == ports.ActionLockNotExistRollback)
}

// told notes what a store says of a transaction for all that the client's calls have met.
func (m *Rounds) told(c *sim.Client, start ports.Timestamp, reply ports.Reply) {
	r, ok := reply.(*ports.CheckTxnStatusReply)
	f := ports.FaultOf(reply)
	alive, untold := f == nil && ok && !ends(r), f != nil && (f.Kind == ports.FaultServerIsBusy || f.Deadline)
	if !alive && !untold {
		return
	}
	for _, e := range m.met {
		for i := range e.locks {
			if o := &e.locks[i]; e.client == c && o.start == start {
				o.alive, o.untold = o.alive || alive, o.untold || untold
			}
		}
	}
}

func (m *Rounds) meetAll(a *sim.Attempt, errs []ports.KeyError) {
	for i := range errs {
		m.meet(a, &errs[i])
	}
}

// meet notes a lock in the way of an attempt.
func (m *Rounds) meet(a *sim.Attempt, err *ports.KeyError) {
	if err == nil || err.Kind != ports.KeyLocked || len(err.Lock.Shared) > 0 || err.Lock.Pessimistic() {
		return
	}
	if !m.sent.last(a) {
		return
	}
	e := m.met[a.Caller]
	if e == nil {
		e = &encounter{client: a.Client}
		m.met[a.Caller] = e
	}
	e.locks = append(e.locks, obstacle{key: string(err.Lock.Key), start: err.Lock.StartTS})
}
