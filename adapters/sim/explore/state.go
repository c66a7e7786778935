package explore

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// maxClients bounds the clients of a configuration.
const maxClients = 3

// maxMembers limits the members of a state. The clients come first, then their cleaners, then their heartbeats.
const maxMembers = 3 * maxClients

// state is a global state of the configuration. It can be copied by value, because its components are immutable.
type state struct {
	clients [maxMembers]slot
	engine  *engine
	layout  *layout
	// ticks counts the allocated timestamps. leaps counts how often the oracle's time has advanced beyond all TTLs.
	ticks, leaps uint32
	// forced counts the steps that were taken because no other step was enabled.
	forced uint8
	spent  Budget
	// maxTS is each store's max_ts. It stays 0 unless a program uses one-phase or async commit.
	maxTS [storeCount]ports.Timestamp
}

// slot holds one member of a state. For a client, reported has the outcomes that stores have reported for its
// transaction.
type slot struct {
	client   *client
	reported outcomeSet
}

var wholeSpace = mvcc.Extent{}

const (
	// epoch is the oracle's initial physical time, and leap the size of one advance, both in milliseconds. leap exceeds
	// every lock's TTL.
	epoch = 1_000_000
	leap  = 60_000
	// commitWithin is the limit of [Program].CommitWithin. One advance exceeds it by the least possible amount.
	commitWithin = (leap - 1) * time.Millisecond
)

func (s *state) now() ports.Timestamp {
	return ports.ComposeTimestamp(epoch+leap*int64(s.leaps), int64(s.ticks))
}

// isPastLimit reports whether the oracle's time is more than commitWithin after a start_ts.
func (s *state) isPastLimit(start ports.Timestamp) bool {
	return s.now().Physical()-start.Physical() > commitWithin.Milliseconds()
}

// tick returns a new timestamp of the oracle.
func (s *state) tick() uint64 {
	s.ticks++
	return uint64(s.now())
}

// fingerprint hashes the state. The order of the clients is ignored unless ordered is set.
func (s *state) fingerprint(ordered bool) uint64 {
	d := fold(s.hashMembers(ordered), s.layout.fingerprint)
	for _, ts := range s.maxTS {
		d = fold(d, uint64(ts))
	}
	return fold(fold(d, digestText(s.spent[:])), uint64(s.ticks)<<32|uint64(s.leaps)<<8|uint64(s.forced))
}

// outcome hashes the clients' results and the stored data, regardless of the path to them.
func (s *state) outcome() uint64 { return s.hashMembers(false) }

// hashMembers hashes the members and the stored data.
func (s *state) hashMembers(ordered bool) uint64 {
	var prints [maxClients]uint64
	n := 0
	for ; n < maxClients && s.clients[n].client != nil; n++ {
		p := fold(s.clients[n].client.fingerprint, uint64(s.clients[n].reported))
		p = fold(p, s.clients[cleanerOf(n)].client.fingerprint)
		if keeper := s.clients[heartbeatOf(n)].client; keeper != nil {
			p = fold(p, keeper.fingerprint)
		}
		i := n
		for ; i > 0 && prints[i-1] > p && !ordered; i-- {
			prints[i] = prints[i-1]
		}
		prints[i] = p
	}
	d := s.engine.fingerprint
	for _, p := range prints[:n] {
		d = fold(d, p)
	}
	return d
}

// stepKind is the type of a transition.
type stepKind uint8

const (
	stepBegin stepKind = iota
	stepTick
	stepExecute
	stepDuplicate
	stepArrive
	stepFire
	stepLate // a late request is executed
	stepLose
	stepCrash
	stepCancel
	stepDeadline
	stepSplit
	stepTransfer
	stepExpire
	stepForget
	// stepWait expires a lock when no other step is enabled. stepPoll ends a backoff when no lock can expire either.
	stepWait
	stepPoll
)

// step is a transition. item is the index of the client's item, of a split's key, or of a region for another
// cluster fault.
type step struct {
	kind   stepKind
	client uint8
	item   uint32
}

// maxForced limits the forced steps on a path. A client that needs more is reported as waiting forever.
const maxForced = 16

// enabled appends the enabled steps of s to list. A terminal state may have none.
func (x *Explorer) enabled(s *state, list []step) []step {
	from := len(list)
	progress := false
	for i := range s.clients {
		c := s.clients[i].client
		if c == nil {
			continue
		}
		at := len(list)
		var alone bool
		list, alone = x.ownSteps(s, i, list)
		progress = progress || len(list) > at
		if alone && !x.config.noReduction && s.runsAlone(i) {
			if own := x.memberFaults(s, i, list); !x.readsRegions(s, own[at:]) {
				return append(list[:from], own[at:]...)
			}
		}
	}
	if !progress {
		list = x.forcedSteps(s, list)
	}
	for i := range s.clients {
		if s.clients[i].client != nil {
			list = s.lateSteps(i, list)
			if progress {
				list = x.memberFaults(s, i, list)
			}
		}
	}
	if progress {
		list = x.clusterFaults(s, list)
	}
	return list
}

// ownSteps appends the fault-free steps of a member and its requests. alone reports that there is exactly one such
// step, and that it is independent of other clients.
func (x *Explorer) ownSteps(s *state, i int, list []step) (_ []step, alone bool) {
	c := s.clients[i].client
	n := uint8(i)
	if c.phase == waiting {
		return append(list, step{stepBegin, n, 0}), false
	}
	awaited := 0
	for j := range c.items {
		it := &c.items[j]
		st := step{client: n, item: uint32(j)}
		switch it.kind {
		case lateItem:
			continue
		case requestItem:
			st.kind = stepExecute
		case replyItem:
			st.kind = stepArrive
		case timerItem:
			if it.timer == heartbeatTimer && (c.beats >= x.config.Beats ||
				i < maxClients && s.clients[heartbeatOf(i)].client != nil) {
				continue
			}
			if it.timer == pollBackoff && c.polls >= x.config.Polls {
				awaited++
				continue
			}
			st.kind = stepFire
		case oracleItem:
			st.kind = stepTick
		}
		awaited++
		list = append(list, st)
	}
	if awaited != 1 || len(list) == 0 {
		return list, false
	}
	last := list[len(list)-1]
	return list, last.client == n && (last.kind == stepArrive || last.kind == stepFire)
}

// readsRegions reports whether one of the steps looks up regions while faults can still change them.
func (x *Explorer) readsRegions(s *state, list []step) bool {
	if !x.hasBudget(s, Split) && !x.hasBudget(s, Transfer) {
		return false
	}
	for _, st := range list {
		var kind edgeKind
		switch st.kind {
		case stepArrive:
			kind = edgeArrive
		case stepFire:
			kind = edgeFire
		case stepLose:
			kind = edgeLose
		case stepCancel:
			kind = edgeCancel
		case stepDeadline:
			kind = edgeLate
		default:
			continue // no machine is stepped
		}
		if x.edge(s.clients[st.client].client, s.layout, kind, int(st.item), 0).readRegions {
			return true
		}
	}
	return false
}

// lateSteps appends the executions of late requests, once for each distinct request.
func (s *state) lateSteps(i int, list []step) []step {
	c := s.clients[i].client
next:
	for j := range c.items {
		if c.items[j].kind != lateItem {
			continue
		}
		for k := range j {
			if c.items[k].kind == lateItem && c.items[k].request == c.items[j].request {
				continue next
			}
		}
		list = append(list, step{stepLate, uint8(i), uint32(j)})
	}
	return list
}

func (x *Explorer) hasBudget(s *state, f Fault) bool { return s.spent[f] < x.config.Budget[f] }

// memberFaults appends the faults that affect one member.
func (x *Explorer) memberFaults(s *state, i int, list []step) []step {
	c := s.clients[i].client
	if c.phase != running {
		return list
	}
	n := uint8(i)
	for j := range c.items {
		kind := c.items[j].kind
		if kind == requestItem && x.hasBudget(s, Duplicate) {
			list = append(list, step{stepDuplicate, n, uint32(j)})
		}
		if (kind == requestItem || kind == replyItem) && x.hasBudget(s, Lose) {
			list = append(list, step{stepLose, n, uint32(j)})
		}
	}
	if x.hasBudget(s, Late) && !c.late {
		list = append(list, step{stepDeadline, n, 0})
	}
	if i >= maxClients {
		return list // a cleaner or heartbeat crashes only with its client, and has no caller that could cancel
	}
	if x.hasBudget(s, Crash) {
		list = append(list, step{stepCrash, n, 0})
	}
	if x.hasBudget(s, Cancel) && !c.canceled && c.op < len(c.program.Ops) {
		list = append(list, step{stepCancel, n, 0})
	}
	return list
}

// clusterFaults appends the faults that affect the cluster.
func (x *Explorer) clusterFaults(s *state, list []step) []step {
	if x.hasBudget(s, Split) {
		for i, key := range x.splitKeys {
			if x.split(s.layout, key) != nil {
				list = append(list, step{kind: stepSplit, item: uint32(i)})
			}
		}
	}
	if x.hasBudget(s, Transfer) {
		for r := range s.layout.regions {
			list = append(list, step{kind: stepTransfer, item: uint32(r)})
		}
	}
	if x.hasBudget(s, Expire) {
		list = append(list, step{kind: stepExpire})
	}
	if x.hasBudget(s, Forget) {
		for r := range s.layout.regions {
			if s.engine.data.InMemory(s.layout.extent(r)) {
				list = append(list, step{kind: stepForget, item: uint32(r)})
			}
		}
	}
	return list
}

// forcedSteps appends the steps for a state in which no other step is enabled. If a client waits for a lock that can
// expire, the lock expires. Otherwise a backoff ends.
func (x *Explorer) forcedSteps(s *state, list []step) []step {
	from := len(list)
	if s.forced == maxForced {
		return list
	}
	for i := range s.clients {
		c := s.clients[i].client
		if c == nil {
			continue
		}
		for j := range c.items {
			if c.items[j].kind == timerItem && c.items[j].timer == pollBackoff {
				list = append(list, step{stepPoll, uint8(i), uint32(j)})
			}
		}
	}
	if len(list) > from && s.engine.canExpire(s.now()) {
		list = append(list[:from], step{kind: stepWait})
	}
	return list
}

// apply takes a step and returns the violation in it, if any.
func (x *Explorer) apply(s *state, st step) string {
	var c *client
	if st.kind < stepSplit || st.kind == stepPoll {
		c = s.clients[st.client].client
	}
	item := int(st.item)
	switch st.kind {
	case stepBegin:
		if c.program.aborts() {
			return x.applyStep(s, st, edgeFindTarget, x.findTarget(s.engine, c.program.Ops[0].Keys[0]))
		}
		return x.applyStep(s, st, edgeBegin, s.tick())
	case stepTick:
		return x.applyStep(s, st, edgeTick, s.tick())
	case stepArrive:
		return x.applyStep(s, st, edgeArrive, 0)
	case stepFire:
		return x.applyStep(s, st, edgeFire, 0)
	case stepPoll:
		s.forced++
		return x.applyStep(s, st, edgeFire, 0)
	case stepExecute:
		return x.serve(s, st, c.items[item].request, edgeExecuted)
	case stepDuplicate:
		s.spent[Duplicate]++
		return x.serve(s, st, c.items[item].request, edgeDuplicated)
	case stepLate:
		return x.serve(s, st, c.items[item].request, edgeSpent)
	case stepLose:
		s.spent[Lose]++
		return x.applyStep(s, st, edgeLose, 0)
	case stepCrash:
		s.spent[Crash]++
		if wrong := x.stopBackground(s, int(st.client)); wrong != "" {
			return wrong
		}
		return x.applyStep(s, st, edgeCrash, 0)
	case stepCancel:
		s.spent[Cancel]++
		return x.applyStep(s, st, edgeCancel, 0)
	case stepDeadline:
		s.spent[Late]++
		return x.applyStep(s, st, edgeLate, 0)
	case stepSplit:
		s.spent[Split]++
		s.layout = x.split(s.layout, x.splitKeys[item])
	case stepTransfer:
		s.spent[Transfer]++
		s.layout = x.transfer(s.layout, item)
		// A new leader gets its max_ts from PD. That timestamp is above all read timestamps on the old leader.
		leader, _ := s.layout.regions[item].Peer(s.layout.regions[item].Leader)
		x.updateMaxTS(s, leader.Store, s.now())
	case stepForget:
		s.spent[Forget]++
		data := s.engine.data.Clone()
		data.LoseLocks(s.layout.extent(item))
		s.engine = x.engine(data)
		leader, _ := s.layout.regions[item].Peer(s.layout.regions[item].Leader)
		x.updateMaxTS(s, leader.Store, s.now())
	case stepExpire:
		s.spent[Expire]++
		s.leaps++
	case stepWait:
		s.forced++
		s.leaps++
	}
	return ""
}

// applyStep applies a member's step to s, and passes it the current region layout of s.
func (x *Explorer) applyStep(s *state, st step, kind edgeKind, arg uint64) string {
	return x.move(s, int(st.client), s.layout, kind, int(st.item), arg)
}

// move applies a member's step with the given regions, and returns the violation, if any.
func (x *Explorer) move(s *state, member int, world *layout, kind edgeKind, item int, arg uint64) string {
	e := x.edge(s.clients[member].client, world, kind, item, arg)
	s.clients[member].client = e.to
	if e.violation != "" {
		return memberName(member) + ": " + e.violation
	}
	if e.tooOld != 0 && !s.isPastLimit(e.tooOld) {
		return memberName(member) + ": a call failed as too old before its time limit"
	}
	if e.aborted || e.conflict != 0 {
		if wrong := x.checkUnexplainedFailure(s, member, e); wrong != "" {
			return memberName(member) + ": " + wrong
		}
	}
	if len(e.statuses) > 0 {
		if wrong := x.checkCachedStatuses(s, e.statuses); wrong != "" {
			return wrong
		}
	}
	if len(e.leftover) > 0 {
		if wrong := x.notifyCleaner(s, member, e); wrong != "" {
			return wrong
		}
	}
	if e.relocks {
		return x.move(s, clientOf(member), s.layout, edgeRelock, 0, 0)
	}
	return x.updateHeartbeat(s, member, e)
}

// serve lets a store execute a request.
func (x *Explorer) serve(s *state, st step, r *request, kind edgeKind) string {
	done := x.execute(s.engine, r, s.layout, s.maxTS[r.to-1])
	if done.violation != "" {
		return done.violation
	}
	if !done.rejected {
		x.updateMaxTS(s, r.to, r.readTS)
	}
	s.engine = done.to
	if done.reported != 0 {
		s.recordReport(done.start, done.reported)
	}
	if (done.rejected || done.noDuplicate) && kind == edgeDuplicated {
		kind = edgeExecuted // a rejected request is not duplicated
	}
	return x.applyStep(s, st, kind, uint64(done.reply.id))
}

// updateMaxTS advances a store's max_ts to ts.
func (x *Explorer) updateMaxTS(s *state, store ports.StoreID, ts ports.Timestamp) {
	if x.fast {
		s.maxTS[store-1] = max(s.maxTS[store-1], ts)
	}
}

// recordReport records an outcome that a store has reported for a transaction.
func (s *state) recordReport(start ports.Timestamp, what outcomeSet) {
	for i := range s.clients {
		if c := s.clients[i].client; c != nil && c.start == start {
			s.clients[i].reported |= what
		}
	}
}

// describeStuck returns the violation for a member that is still waiting although no step is enabled.
func (s *state) describeStuck() string {
	for i := range s.clients {
		if c := s.clients[i].client; c != nil && c.phase == running {
			m := c.machine
			for j := 0; m == nil && j < len(c.jobs); j++ {
				m = c.jobs[j].machine
			}
			return fmt.Sprintf("%s waits for ever: %s", memberName(i), m)
		}
	}
	return ""
}

// isTerminal reports whether all members have finished or crashed.
func (s *state) isTerminal() bool {
	for i := range s.clients {
		if c := s.clients[i].client; c != nil && c.phase < finished {
			return false
		}
	}
	return true
}
