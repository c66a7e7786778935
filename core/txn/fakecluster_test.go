package txn

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// fakeCluster is a minimal model of TiKV and PD: locks and records in maps, regions that only split, and a timestamp
// counter. A request stays pending until the test delivers or drops it.
type fakeCluster struct {
	c   *Commit
	env sm.Env
	now ports.Instant
	out sm.Effects

	regions []ports.Region
	locks   map[string]fakeLock
	// commits and rollbacks are the write records of each key, by start_ts.
	commits   map[string]map[ports.Timestamp]ports.Timestamp
	rollbacks map[string]map[ports.Timestamp]bool
	lastTS    ports.Timestamp
	// maxTS is the stores' max_ts. A commit_ts that a store chooses is above it.
	maxTS ports.Timestamp
	// forceTwoPhase makes the stores write two-phase locks for every prewrite, as TiKV does if commit_ts would exceed
	// max_commit_ts.
	forceTwoPhase bool
	// safePoint is the GC safe point. The stores find no commit record of a transaction with a lower start_ts.
	safePoint ports.Timestamp

	pending []pendingEffect
	// late are requests that were reported as lost, but arrive later.
	late []pendingEffect
	// answers counts how often the caller was unblocked. mayBeUnknown is set if a request that can commit the transaction
	// was lost, or the caller cancelled during such a request.
	answers      int
	mayBeUnknown bool
	violation    string
	// dropCommitReplies drops the replies to all requests that can commit the transaction, after executing them.
	dropCommitReplies bool
}

type fakeLock struct {
	start, minCommitTS ports.Timestamp
	ttl                uint64
	primary            string
	// async marks an async-commit lock. The primary's lock lists the secondaries.
	async       bool
	secondaries [][]byte
	// pessimistic marks a pessimistic lock.
	pessimistic bool
}

type pendingEffect struct {
	kind    sm.EffectKind
	tok     ports.Tok
	at      ports.Instant
	region  ports.RegionVersion
	request ports.Request
}

func newFakeCluster(p Params, batch int) *fakeCluster {
	knobs := sm.DefaultKnobs()
	knobs.CommitBatchBytes, knobs.Workers = batch, 2
	w := &fakeCluster{
		c: &Commit{}, now: began, lastTS: ms(1000),
		locks: map[string]fakeLock{}, commits: map[string]map[ports.Timestamp]ports.Timestamp{},
		rollbacks: map[string]map[ports.Timestamp]bool{},
	}
	w.env = sm.Env{
		Knobs: &knobs, Rand: sm.NewRand(1), Codec: key.Codec{Mode: key.Raw}, Stores: smtest.Up(1, 2), Txns: smtest.Txns{},
		Clock: sm.Clock{TS: w.lastTS, At: w.now}, SafePoint: sm.SafePoint{Checked: true, Until: ports.Never},
	}
	for _, text := range []string{"1:1.1 [,d) 11@1*", "2:1.1 [d,) 21@2*"} {
		r, err := smtest.ParseRegion(text)
		if err != nil {
			panic(err)
		}
		w.regions = append(w.regions, r)
	}
	w.refresh()
	w.c.Init(p)
	return w
}

// addPessimisticLocks writes the pessimistic locks that the transaction holds before its commit.
func (w *fakeCluster) addPessimisticLocks(p *Params) {
	for _, k := range p.Locks.Keys {
		w.locks[string(k)] = fakeLock{start: p.StartTS, ttl: 3000, primary: string(p.Locks.Primary), pessimistic: true}
	}
}

// refresh updates the machine's region cache to the current regions.
func (w *fakeCluster) refresh() {
	var v smtest.Regions
	for _, r := range w.regions {
		e := &sm.Region{Region: r, Expiry: ports.Never}
		v = append(v, e)
	}
	w.env.Regions = v
}

// split splits the region that contains a key at that key.
func (w *fakeCluster) split(at string) {
	for i := range w.regions {
		r := &w.regions[i]
		if !r.Range.Contains([]byte(at)) || string(r.Range.Start) == at {
			continue
		}
		right := *r
		right.ID, right.Range.Start = ports.RegionID(10+len(w.regions)), []byte(at)
		right.Peers = []ports.Peer{{ID: ports.PeerID(right.ID * 10), Store: r.Peers[0].Store}}
		right.Leader = right.Peers[0].ID
		r.Range.End = []byte(at)
		r.Epoch.Version++
		right.Epoch = r.Epoch
		w.regions = append(w.regions, right)
		return
	}
}

func (w *fakeCluster) timestamp() ports.Timestamp {
	physical := 1000 + w.now.Sub(began).Milliseconds()
	w.lastTS = max(w.lastTS+1, ms(physical))
	return w.lastTS
}

// feed steps the machine and collects its effects.
func (w *fakeCluster) feed(ev ports.Event) {
	ev.Now = w.now
	w.out.Reset()
	w.c.Step(&w.env, &ev, &w.out)
	for i := range w.out.List {
		e := &w.out.List[i]
		p := pendingEffect{kind: e.Kind, tok: e.Tok, at: e.At}
		switch e.Kind {
		case sm.EffectSend:
			p.region, p.request = e.Header.Region, copyRequest(e.Request)
			w.checkRollback(p.request)
			w.checkCommitAge(p.request)
		case sm.EffectTimestamp, sm.EffectArm, sm.EffectAsk:
		case sm.EffectAnswer:
			w.answers++
			continue
		default:
			continue
		}
		w.pending = append(w.pending, p)
	}
}

func copyRequest(r ports.Request) ports.Request {
	switch r := r.(type) {
	case *ports.PrewriteRequest:
		c := *r
		return &c
	case *ports.CommitRequest:
		c := *r
		return &c
	case *ports.BatchRollbackRequest:
		c := *r
		return &c
	case *ports.TxnHeartBeatRequest:
		c := *r
		return &c
	case *ports.CheckTxnStatusRequest:
		c := *r
		return &c
	case *ports.ResolveLockRequest:
		c := *r
		c.Keys = nil
		for _, k := range r.Keys {
			c.Keys = append(c.Keys, bytes.Clone(k))
		}
		return &c
	}
	panic(fmt.Sprintf("unexpected request %T", r))
}

func (w *fakeCluster) fail(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
	}
}

// checkRollback checks that a rollback is sent only when no commit of the transaction can still succeed, and that the
// primary is rolled back first.
func (w *fakeCluster) checkRollback(r ports.Request) {
	rb, ok := r.(*ports.BatchRollbackRequest)
	if !ok {
		return
	}
	primary := string(w.c.common.primary)
	if string(rb.Keys[0]) != primary && !w.rollbacks[primary][rb.StartTS] {
		w.fail("%q is rolled back before the primary", rb.Keys[0])
	}
	if _, done := w.commits[primary][rb.StartTS]; done {
		w.fail("rolled back although committed")
	}
	lock, locked := w.locks[primary]
	if locked && lock.start == rb.StartTS && lock.async && !slices.ContainsFunc(lock.secondaries, func(k []byte) bool {
		return w.locks[string(k)].start != rb.StartTS || !w.locks[string(k)].async
	}) {
		w.fail("rolled back although its locks commit it")
	}
	for _, p := range append(append([]pendingEffect{}, w.pending...), w.late...) {
		c, ok := p.request.(*ports.CommitRequest)
		if ok && c.IsPrimary && locked && lock.start == c.StartTS && c.CommitTS >= lock.minCommitTS && w.epochMatches(&p) {
			w.fail("rolled back although a commit is in flight")
		}
		if pre, ok := p.request.(*ports.PrewriteRequest); ok && pre.TryOnePC && w.epochMatches(&p) && w.canCommit(pre) {
			w.fail("rolled back although a request is in flight that can commit in one phase")
		}
	}
}

// checkCommitAge checks that no Commit request has a commit_ts more than MaxCommitAge after start_ts.
func (w *fakeCluster) checkCommitAge(r ports.Request) {
	c, ok := r.(*ports.CommitRequest)
	if ok && c.IsPrimary && ts.Sub(c.CommitTS, c.StartTS) >= w.env.Knobs.MaxCommitAge {
		w.fail("committed at an age of %v", ts.Sub(c.CommitTS, c.StartTS))
	}
}

// canCommit reports whether a one-phase prewrite can succeed once other transactions' locks are rolled back.
func (w *fakeCluster) canCommit(r *ports.PrewriteRequest) bool {
	for _, m := range r.Mutations {
		k := string(m.Key)
		lock, newest := w.locks[k], w.newestCommitTS(k)
		if lock.start == r.StartTS && !lock.pessimistic && !lock.async || w.rollbacks[k][r.StartTS] || newest >= r.StartTS ||
			newest > 0 && m.Kind == ports.KindInsert {
			return false
		}
	}
	return true
}

func (w *fakeCluster) epochMatches(p *pendingEffect) bool {
	for i := range w.regions {
		if w.regions[i].RegionVersion == p.region {
			return true
		}
	}
	return false
}

// runGC removes the transaction's commit records if it is committed. Like a real collector, it resolves all locks
// first. It does nothing while a prewrite is in flight, because only a retried Commit request can arrive after GC.
func (w *fakeCluster) runGC() {
	if w.commits[string(w.c.common.primary)][w.c.common.startTS] == 0 {
		return
	}
	for _, p := range append(append([]pendingEffect{}, w.pending...), w.late...) {
		if _, ok := p.request.(*ports.PrewriteRequest); ok {
			return
		}
	}
	w.resolve()
	w.safePoint = w.c.common.startTS + 1
}

// commitRecord returns the commit_ts that a store finds for a key and start_ts, unless GC has removed the record.
func (w *fakeCluster) commitRecord(k string, start ports.Timestamp) (at ports.Timestamp, done bool) {
	if start < w.safePoint {
		return 0, false
	}
	at, done = w.commits[k][start]
	return at, done
}

// deliver executes a request and returns its reply.
func (w *fakeCluster) deliver(p *pendingEffect) ports.Reply {
	if !w.epochMatches(p) {
		f := &ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: w.regions}
		return &ports.CommitReply{ReplyHeader: ports.ReplyHeader{Fault: f}}
	}
	switch r := p.request.(type) {
	case *ports.PrewriteRequest:
		return w.prewrite(r)
	case *ports.CommitRequest:
		return &ports.CommitReply{Err: w.commit(r), CommitTS: r.CommitTS}
	case *ports.BatchRollbackRequest:
		return &ports.BatchRollbackReply{Err: w.rollback(r)}
	case *ports.TxnHeartBeatRequest:
		lock, ok := w.locks[string(r.Primary)]
		if !ok || lock.start != r.StartTS {
			return &ports.TxnHeartBeatReply{Err: &ports.KeyError{Kind: ports.KeyTxnNotFound}}
		}
		lock.ttl = max(lock.ttl, r.AdviseLockTTL)
		w.locks[string(r.Primary)] = lock
		return &ports.TxnHeartBeatReply{TTL: lock.ttl}
	case *ports.CheckTxnStatusRequest:
		return w.checkTxnStatus(r)
	case *ports.ResolveLockRequest:
		for _, k := range r.Keys {
			if w.locks[string(k)].start == r.StartTS {
				w.finish(string(k), r.StartTS, r.CommitTS)
			}
		}
		return &ports.ResolveLockReply{}
	}
	panic("unreachable")
}

func (w *fakeCluster) prewrite(r *ports.PrewriteRequest) *ports.PrewriteReply {
	if errs := w.prewriteErrors(r); len(errs) > 0 {
		return &ports.PrewriteReply{Errors: errs}
	}
	// chosen is the min_commit_ts of new locks, and minCommitTS is the highest min_commit_ts among the request's keys.
	chosen, minCommitTS := max(r.MinCommitTS, w.maxTS+1), ports.Timestamp(0)
	fast := r.TryOnePC || r.UseAsyncCommit
	for _, m := range r.Mutations {
		lock, locked := w.locks[string(m.Key)]
		if at, done := w.commitRecord(string(m.Key), r.StartTS); done {
			// The transaction's own commit record decides the reply for all keys of the request.
			switch {
			case r.TryOnePC:
				return &ports.PrewriteReply{OnePCCommitTS: at}
			case r.UseAsyncCommit:
				return &ports.PrewriteReply{MinCommitTS: at}
			}
			return &ports.PrewriteReply{}
		} else if locked && !lock.pessimistic {
			fast, minCommitTS = fast && lock.async, max(minCommitTS, lock.minCommitTS)
		} else {
			fast, minCommitTS = fast && chosen <= r.MaxCommitTS && !w.forceTwoPhase, max(minCommitTS, chosen)
		}
	}
	for _, m := range r.Mutations {
		k := string(m.Key)
		_, done := w.commitRecord(k, r.StartTS)
		lock, locked := w.locks[k]
		switch {
		case m.Kind == ports.KindCheckNotExists || done || locked && !lock.pessimistic:
		case fast && r.TryOnePC:
			w.finish(k, r.StartTS, minCommitTS)
		default:
			w.locks[k] = fakeLock{
				start: r.StartTS, minCommitTS: chosen, ttl: r.TTL, primary: string(r.Primary), async: fast,
				secondaries: r.Secondaries,
			}
		}
	}
	switch {
	case !fast:
		return &ports.PrewriteReply{}
	case r.TryOnePC:
		return &ports.PrewriteReply{OnePCCommitTS: minCommitTS}
	}
	return &ports.PrewriteReply{MinCommitTS: minCommitTS}
}

// prewriteErrors returns the key errors that prevent a prewrite.
func (w *fakeCluster) prewriteErrors(r *ports.PrewriteRequest) []ports.KeyError {
	var errs []ports.KeyError
	for i, m := range r.Mutations {
		k := string(m.Key)
		lock, locked := w.locks[k]
		_, done := w.commitRecord(k, r.StartTS)
		switch guarded := r.Actions != nil && r.Actions[i] == ports.DoPessimisticCheck; {
		case done, locked && lock.start == r.StartTS:
		case guarded && locked:
			return lockNotFound("LockTsMismatch")
		case guarded && (w.rollbacks[k][r.StartTS] || w.newestCommitTS(k) >= r.StartTS):
			return lockNotFound("LockMissingAmendFail")
		case guarded: // the pessimistic lock was lost, and the prewrite replaces it
		case locked:
			errs = append(errs, ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{
				Key: m.Key, Primary: []byte(lock.primary), StartTS: lock.start, TTL: lock.ttl, TxnSize: 1,
			}})
		case w.rollbacks[k][r.StartTS]:
			return []ports.KeyError{{Kind: ports.KeyWriteConflict, Key: m.Key, Reason: ports.ConflictSelfRolledBack}}
		case w.newestCommitTS(k) > r.StartTS:
			return []ports.KeyError{{Kind: ports.KeyWriteConflict, Key: m.Key, Reason: ports.ConflictOptimistic}}
		case m.Kind == ports.KindInsert && w.newestCommitTS(k) > 0:
			return []ports.KeyError{{Kind: ports.KeyAlreadyExists, Key: m.Key}}
		}
	}
	return errs
}

func lockNotFound(reason string) []ports.KeyError {
	return []ports.KeyError{{Kind: ports.KeyAbort, Text: "PessimisticLockNotFound { reason: " + reason + " }"}}
}

// resolveOutcome determines the transaction's outcome like a client that meets one of its expired locks. It returns
// commit_ts, or 0 for a rollback.
func (w *fakeCluster) resolveOutcome() ports.Timestamp {
	start := w.c.common.startTS
	primary := w.c.common.primary
	l, locked := w.locks[string(primary)]
	if at := w.commits[string(primary)][start]; at != 0 || !locked || l.start != start || !l.async {
		return at
	}
	at := l.minCommitTS
	for _, k := range l.secondaries {
		other, locked := w.locks[string(k)]
		// TiKV's CheckSecondaryLocks rolls back a key with a pessimistic lock, like a key without a lock.
		switch own := locked && other.start == start && !other.pessimistic; {
		case w.commits[string(k)][start] != 0:
			return w.commits[string(k)][start]
		case own && !other.async:
			return 0 // two-phase commit: the primary decides, and it is not committed
		case !own:
			w.finish(string(k), start, 0)
			return 0
		}
		at = max(at, other.minCommitTS)
	}
	return at
}

func (w *fakeCluster) newestCommitTS(k string) ports.Timestamp {
	newest := ports.Timestamp(0)
	for _, at := range w.commits[k] {
		newest = max(newest, at)
	}
	return newest
}

func (w *fakeCluster) commit(r *ports.CommitRequest) *ports.KeyError {
	for _, k := range r.Keys {
		lock, locked := w.locks[string(k)]
		_, done := w.commitRecord(string(k), r.StartTS)
		switch {
		case locked && lock.start == r.StartTS && r.CommitTS < lock.minCommitTS:
			return &ports.KeyError{
				Kind: ports.KeyCommitTSExpired, Key: k, AttemptedCommitTS: r.CommitTS, MinCommitTS: lock.minCommitTS,
			}
		case (!locked || lock.start != r.StartTS) && !done:
			return &ports.KeyError{Kind: ports.KeyTxnLockNotFound, Key: k}
		}
	}
	for _, k := range r.Keys {
		if lock, locked := w.locks[string(k)]; locked && lock.start == r.StartTS {
			w.finish(string(k), r.StartTS, r.CommitTS)
		}
	}
	return nil
}

func (w *fakeCluster) rollback(r *ports.BatchRollbackRequest) *ports.KeyError {
	for _, k := range r.Keys {
		if _, done := w.commitRecord(string(k), r.StartTS); done {
			return &ports.KeyError{Kind: ports.KeyAbort, Text: "committed"}
		}
	}
	for _, k := range r.Keys {
		w.finish(string(k), r.StartTS, 0)
	}
	return nil
}

// finish removes a transaction's lock, if there is one, and writes a commit record, or a rollback record for commitTS
// 0.
func (w *fakeCluster) finish(k string, start, commitTS ports.Timestamp) {
	if w.locks[k].start == start {
		delete(w.locks, k)
	}
	if commitTS == 0 {
		if w.rollbacks[k] == nil {
			w.rollbacks[k] = map[ports.Timestamp]bool{}
		}
		w.rollbacks[k][start] = true
		return
	}
	if w.commits[k] == nil {
		w.commits[k] = map[ports.Timestamp]ports.Timestamp{}
	}
	w.commits[k][start] = commitTS
}

func (w *fakeCluster) checkTxnStatus(r *ports.CheckTxnStatusRequest) ports.Reply {
	k := string(r.Primary)
	if at, done := w.commitRecord(k, r.LockTS); done {
		return &ports.CheckTxnStatusReply{CommitTS: at}
	}
	if lock, locked := w.locks[k]; locked && lock.start == r.LockTS && !ts.Expired(lock.start, lock.ttl, r.CurrentTS) {
		return &ports.CheckTxnStatusReply{TTL: lock.ttl, Lock: &ports.Lock{TTL: lock.ttl, StartTS: lock.start}}
	}
	w.finish(k, r.LockTS, 0)
	return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
}

// resolveExpiredPrimary commits or rolls back the primary, as another client may once the primary's lock has expired.
func (w *fakeCluster) resolveExpiredPrimary() {
	primary := string(w.c.common.primary)
	if l, ok := w.locks[primary]; ok && l.start == w.c.common.startTS && ts.Expired(l.start, l.ttl, w.timestamp()) {
		w.finish(primary, l.start, w.resolveOutcome())
	}
}

// toggleCompetingLock makes a later transaction lock the last key, or release it. After a release the late requests
// arrive.
func (w *fakeCluster) toggleCompetingLock() {
	k := string(w.c.writes.keys[len(w.c.writes.keys)-1])
	w.lastTS = max(w.lastTS, ms(1002)) // drawForeign uses the timestamps up to T1002
	switch l, locked := w.locks[k]; {
	case !locked:
		w.locks[k] = fakeLock{start: w.timestamp(), ttl: 1000, primary: k}
	case l.start > w.c.common.startTS:
		w.finish(k, l.start, 0)
		for i := range w.late {
			w.deliver(&w.late[i])
		}
		w.late = w.late[:0]
	}
}

// losePessimisticLock drops the pessimistic lock on the last key, as a store may with in-memory locks, and lets a later
// transaction lock that key.
func (w *fakeCluster) losePessimisticLock() {
	k := string(w.c.writes.keys[len(w.c.writes.keys)-1])
	if l := w.locks[k]; l.pessimistic && l.start == w.c.common.startTS {
		delete(w.locks, k)
		w.toggleCompetingLock()
	}
}

// pushMinCommitTS raises max_ts and the primary's min_commit_ts, as a reader does.
func (w *fakeCluster) pushMinCommitTS() {
	primary := string(w.c.common.primary)
	w.maxTS = w.timestamp()
	if l, ok := w.locks[primary]; ok && l.start == w.c.common.startTS && !l.async {
		l.minCommitTS = max(l.minCommitTS, w.timestamp()+1)
		w.locks[primary] = l
	}
}

// countOwnLocks returns the number of keys that the transaction has locked.
func (w *fakeCluster) countOwnLocks() int {
	n := 0
	for _, l := range w.locks {
		if l.start == w.c.common.startTS {
			n++
		}
	}
	return n
}

// resolve commits or rolls back every lock that the transaction has left, as other clients would.
func (w *fakeCluster) resolve() {
	start := w.c.common.startTS
	if w.countOwnLocks() == 0 {
		return
	}
	at := w.resolveOutcome()
	w.finish(string(w.c.common.primary), start, at)
	for _, k := range w.c.writes.locked {
		if l, ok := w.locks[string(k)]; ok && l.start == start {
			w.finish(string(k), start, at)
		}
	}
}

// remove removes and returns pending effect i, keeping the order of the others.
func (w *fakeCluster) remove(i int) pendingEffect {
	p := w.pending[i]
	w.pending = append(w.pending[:i], w.pending[i+1:]...)
	return p
}

// answer performs a pending effect on the simulated cluster.
func (w *fakeCluster) answer(i int) {
	p := w.remove(i)
	ev := ports.Event{Tok: p.tok}
	switch p.kind {
	case sm.EffectSend:
		ev.Kind, ev.Reply = ports.EventReply, w.deliver(&p)
		if w.dropCommitReplies && p.canDecide() {
			w.mayBeUnknown, ev.Kind, ev.Reply = true, ports.EventLost, nil
			ev.Cause.Kind = ports.CauseConnection
		}
	case sm.EffectTimestamp:
		ev.Kind, ev.TS = ports.EventTimestamp, w.timestamp()
		w.env.Clock = sm.Clock{TS: ev.TS, At: w.now}
	case sm.EffectAsk:
		ev.Kind = ports.EventTell
		w.env.SafePoint.TS = w.safePoint
		w.refresh()
	default: // a timer
		ev.Kind = ports.EventTimer
		w.now = max(w.now, p.at)
	}
	w.feed(ev)
}

// canDecide reports whether a pending request can commit the transaction.
func (p *pendingEffect) canDecide() bool {
	switch r := p.request.(type) {
	case *ports.CommitRequest:
		return r.IsPrimary
	case *ports.PrewriteRequest:
		return r.TryOnePC || r.UseAsyncCommit
	}
	return false
}

// runToEnd performs pending effects without faults, timers last, until the machine is done. It returns false if the
// machine is stuck.
func (w *fakeCluster) runToEnd() bool {
	for range 2000 {
		if w.c.Done() {
			return true
		}
		next := -1
		for i := range w.pending {
			if next < 0 || w.pending[i].kind != sm.EffectArm && w.pending[next].kind == sm.EffectArm ||
				w.pending[i].kind == sm.EffectArm && w.pending[next].kind == sm.EffectArm &&
					w.pending[i].at < w.pending[next].at {
				next = i
			}
		}
		if next < 0 {
			return false
		}
		w.now = w.now.Add(time.Millisecond)
		w.answer(next)
	}
	return false
}
