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

// toy is a cluster of the dumbest kind: one map, regions that only split, an oracle
// that counts. Requests to it are pending until the test decides what becomes of
// them.
type toy struct {
	c   *Commit
	env sm.Env
	now ports.Instant
	out sm.Effects

	regions []ports.Region
	locks   map[string]toyLock
	// commits and rollbacks are the records of each key, by start timestamp.
	commits   map[string]map[ports.Timestamp]ports.Timestamp
	rollbacks map[string]map[ports.Timestamp]bool
	lastTS    ports.Timestamp
	// maxTS is the newest read; stores choose greater commit timestamps.
	maxTS ports.Timestamp
	// plain: locks are written for two phases, whatever a request asks for. TiKV does so where the timestamp that it
	// would have to choose is too great.
	plain bool
	// safePoint is PD's; stores find no record of transactions that began below it.
	safePoint ports.Timestamp

	pending []toyPending
	// late are requests that were reported as lost, but arrive later.
	late []toyPending
	// answers counts how often the caller was released. inDoubt: a request that can
	// decide the commit was lost, or its caller left.
	answers int
	inDoubt bool
	broken  string
	// deaf: requests that can decide the commit are executed and never answered.
	deaf bool
}

type toyLock struct {
	start, least ports.Timestamp
	ttl          uint64
	primary      string
	// async: the lock on the last key commits the transaction. The primary's lock has the others.
	async       bool
	secondaries [][]byte
	// before: it was taken before the prewrite.
	before bool
}

type toyPending struct {
	kind    sm.EffectKind
	tok     ports.Tok
	at      ports.Instant
	region  ports.RegionVersion
	request ports.Request
}

func newToy(p Params, batch int) *toy {
	knobs := sm.DefaultKnobs()
	knobs.CommitBatchBytes, knobs.Workers = batch, 2
	w := &toy{
		c: &Commit{}, now: began, lastTS: ms(1000),
		locks: map[string]toyLock{}, commits: map[string]map[ports.Timestamp]ports.Timestamp{},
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

// lockBefore gives the transaction the locks that it has taken before its commit.
func (w *toy) lockBefore(p *Params) {
	for _, k := range p.Locks.Keys {
		w.locks[string(k)] = toyLock{start: p.StartTS, ttl: 3000, primary: string(p.Locks.Primary), before: true}
	}
}

// refresh shows the machine the regions as they are.
func (w *toy) refresh() {
	var v smtest.Regions
	for _, r := range w.regions {
		e := &sm.Region{Region: r, Expiry: ports.Never}
		v = append(v, e)
	}
	w.env.Regions = v
}

// split cuts the region that holds a key.
func (w *toy) split(at string) {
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

func (w *toy) timestamp() ports.Timestamp {
	physical := 1000 + w.now.Sub(began).Milliseconds()
	w.lastTS = max(w.lastTS+1, ms(physical))
	return w.lastTS
}

// feed steps the machine and collects its effects.
func (w *toy) feed(ev ports.Event) {
	ev.Now = w.now
	w.out.Reset()
	w.c.Step(&w.env, &ev, &w.out)
	for i := range w.out.List {
		e := &w.out.List[i]
		p := toyPending{kind: e.Kind, tok: e.Tok, at: e.At}
		switch e.Kind {
		case sm.EffectSend:
			p.region, p.request = e.Header.Region, copyRequest(e.Request)
			w.mayRollBack(p.request)
			w.mayCommit(p.request)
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

func (w *toy) fail(format string, args ...any) {
	if w.broken == "" {
		w.broken = fmt.Sprintf(format, args...)
	}
}

// mayRollBack checks that a rollback is only begun while no commit of the
// transaction can succeed any more, and that the primary's comes first.
func (w *toy) mayRollBack(r ports.Request) {
	rb, ok := r.(*ports.BatchRollbackRequest)
	if !ok {
		return
	}
	primary := string(w.c.terms.primary)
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
	for _, p := range append(append([]toyPending{}, w.pending...), w.late...) {
		c, ok := p.request.(*ports.CommitRequest)
		if ok && c.IsPrimary && locked && lock.start == c.StartTS && c.CommitTS >= lock.least && w.serves(&p) {
			w.fail("rolled back although a commit is under way")
		}
		if pre, ok := p.request.(*ports.PrewriteRequest); ok && pre.TryOnePC && w.serves(&p) && w.canCommit(pre) {
			w.fail("rolled back although a request is under way that can commit in one phase")
		}
	}
}

// mayCommit checks that no commit is asked for at a timestamp at which the transaction is too old.
func (w *toy) mayCommit(r ports.Request) {
	c, ok := r.(*ports.CommitRequest)
	if ok && c.IsPrimary && ts.Sub(c.CommitTS, c.StartTS) >= w.env.Knobs.MaxCommitAge {
		w.fail("committed at an age of %v", ts.Sub(c.CommitTS, c.StartTS))
	}
}

// canCommit reports whether a one-phase commit can succeed, once the locks of others that have written nothing are
// gone.
func (w *toy) canCommit(r *ports.PrewriteRequest) bool {
	for _, m := range r.Mutations {
		k := string(m.Key)
		lock, newest := w.locks[k], w.newest(k)
		if lock.start == r.StartTS && !lock.before && !lock.async || w.rollbacks[k][r.StartTS] || newest >= r.StartTS ||
			newest > 0 && m.Kind == ports.KindInsert {
			return false
		}
	}
	return true
}

func (w *toy) serves(p *toyPending) bool {
	for i := range w.regions {
		if w.regions[i].RegionVersion == p.region {
			return true
		}
	}
	return false
}

// collect removes the records of the transaction as garbage if it is committed. A
// collector resolves all locks first, and nothing is under way for so long that it
// comes afterwards, but the commit that a client repeats.
func (w *toy) collect() {
	if w.commits[string(w.c.terms.primary)][w.c.terms.start] == 0 {
		return
	}
	for _, p := range append(append([]toyPending{}, w.pending...), w.late...) {
		if _, ok := p.request.(*ports.PrewriteRequest); ok {
			return
		}
	}
	w.resolve()
	w.safePoint = w.c.terms.start + 1
}

// record returns when a store says that a key was committed.
func (w *toy) record(k string, start ports.Timestamp) (at ports.Timestamp, done bool) {
	if start < w.safePoint {
		return 0, false
	}
	at, done = w.commits[k][start]
	return at, done
}

// deliver executes a request and returns its reply.
func (w *toy) deliver(p *toyPending) ports.Reply {
	if !w.serves(p) {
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
		return w.check(r)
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

func (w *toy) prewrite(r *ports.PrewriteRequest) *ports.PrewriteReply {
	if errs := w.refuses(r); len(errs) > 0 {
		return &ports.PrewriteReply{Errors: errs}
	}
	// chosen is the timestamp for new locks, least the greatest of all.
	chosen, least := max(r.MinCommitTS, w.maxTS+1), ports.Timestamp(0)
	fast := r.TryOnePC || r.UseAsyncCommit
	for _, m := range r.Mutations {
		lock, locked := w.locks[string(m.Key)]
		if at, done := w.record(string(m.Key), r.StartTS); done {
			// The transaction's own commit answers for all keys of the request.
			switch {
			case r.TryOnePC:
				return &ports.PrewriteReply{OnePCCommitTS: at}
			case r.UseAsyncCommit:
				return &ports.PrewriteReply{MinCommitTS: at}
			}
			return &ports.PrewriteReply{}
		} else if locked && !lock.before {
			fast, least = fast && lock.async, max(least, lock.least)
		} else {
			fast, least = fast && chosen <= r.MaxCommitTS && !w.plain, max(least, chosen)
		}
	}
	for _, m := range r.Mutations {
		k := string(m.Key)
		_, done := w.record(k, r.StartTS)
		lock, locked := w.locks[k]
		switch {
		case m.Kind == ports.KindCheckNotExists || done || locked && !lock.before:
		case fast && r.TryOnePC:
			w.finish(k, r.StartTS, least)
		default:
			w.locks[k] = toyLock{
				start: r.StartTS, least: chosen, ttl: r.TTL, primary: string(r.Primary), async: fast,
				secondaries: r.Secondaries,
			}
		}
	}
	switch {
	case !fast:
		return &ports.PrewriteReply{}
	case r.TryOnePC:
		return &ports.PrewriteReply{OnePCCommitTS: least}
	}
	return &ports.PrewriteReply{MinCommitTS: least}
}

// refuses returns why keys cannot be locked.
func (w *toy) refuses(r *ports.PrewriteRequest) []ports.KeyError {
	var errs []ports.KeyError
	for i, m := range r.Mutations {
		k := string(m.Key)
		lock, locked := w.locks[k]
		_, done := w.record(k, r.StartTS)
		switch guarded := r.Actions != nil && r.Actions[i] == ports.DoPessimisticCheck; {
		case done, locked && lock.start == r.StartTS:
		case guarded && locked:
			return lockNotFound("LockTsMismatch")
		case guarded && (w.rollbacks[k][r.StartTS] || w.newest(k) >= r.StartTS):
			return lockNotFound("LockMissingAmendFail")
		case guarded: // it was lost, and the prewrite replaces it
		case locked:
			errs = append(errs, ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{
				Key: m.Key, Primary: []byte(lock.primary), StartTS: lock.start, TTL: lock.ttl, TxnSize: 1,
			}})
		case w.rollbacks[k][r.StartTS]:
			return []ports.KeyError{{Kind: ports.KeyWriteConflict, Key: m.Key, Reason: ports.ConflictSelfRolledBack}}
		case w.newest(k) > r.StartTS:
			return []ports.KeyError{{Kind: ports.KeyWriteConflict, Key: m.Key, Reason: ports.ConflictOptimistic}}
		case m.Kind == ports.KindInsert && w.newest(k) > 0:
			return []ports.KeyError{{Kind: ports.KeyAlreadyExists, Key: m.Key}}
		}
	}
	return errs
}

func lockNotFound(reason string) []ports.KeyError {
	return []ports.KeyError{{Kind: ports.KeyAbort, Text: "PessimisticLockNotFound { reason: " + reason + " }"}}
}

// decided finds out what became of the transaction, as a client does that meets one of its expired locks, and returns
// when it is committed, 0 if it is rolled back.
func (w *toy) decided() ports.Timestamp {
	start := w.c.terms.start
	primary := w.c.terms.primary
	l, locked := w.locks[string(primary)]
	if at := w.commits[string(primary)][start]; at != 0 || !locked || l.start != start || !l.async {
		return at
	}
	at := l.least
	for _, k := range l.secondaries {
		other, locked := w.locks[string(k)]
		// TiKV's CheckSecondaryLocks rolls back a lock that was taken before the prewrite, like a key without one.
		switch own := locked && other.start == start && !other.before; {
		case w.commits[string(k)][start] != 0:
			return w.commits[string(k)][start]
		case own && !other.async:
			return 0 // the primary decides, and it is not committed
		case !own:
			w.finish(string(k), start, 0)
			return 0
		}
		at = max(at, other.least)
	}
	return at
}

func (w *toy) newest(k string) ports.Timestamp {
	newest := ports.Timestamp(0)
	for _, at := range w.commits[k] {
		newest = max(newest, at)
	}
	return newest
}

func (w *toy) commit(r *ports.CommitRequest) *ports.KeyError {
	for _, k := range r.Keys {
		lock, locked := w.locks[string(k)]
		_, done := w.record(string(k), r.StartTS)
		switch {
		case locked && lock.start == r.StartTS && r.CommitTS < lock.least:
			return &ports.KeyError{
				Kind: ports.KeyCommitTSExpired, Key: k, AttemptedCommitTS: r.CommitTS, MinCommitTS: lock.least,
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

func (w *toy) rollback(r *ports.BatchRollbackRequest) *ports.KeyError {
	for _, k := range r.Keys {
		if _, done := w.record(string(k), r.StartTS); done {
			return &ports.KeyError{Kind: ports.KeyAbort, Text: "committed"}
		}
	}
	for _, k := range r.Keys {
		w.finish(string(k), r.StartTS, 0)
	}
	return nil
}

// finish removes a transaction's lock, if there is one, and leaves a record.
func (w *toy) finish(k string, start, commitTS ports.Timestamp) {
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

func (w *toy) check(r *ports.CheckTxnStatusRequest) ports.Reply {
	k := string(r.Primary)
	if at, done := w.record(k, r.LockTS); done {
		return &ports.CheckTxnStatusReply{CommitTS: at}
	}
	if lock, locked := w.locks[k]; locked && lock.start == r.LockTS && !ts.Expired(lock.start, lock.ttl, r.CurrentTS) {
		return &ports.CheckTxnStatusReply{TTL: lock.ttl, Lock: &ports.Lock{TTL: lock.ttl, StartTS: lock.start}}
	}
	w.finish(k, r.LockTS, 0)
	return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
}

// kill rolls the transaction's primary back as a resolver may once its lock is
// expired.
func (w *toy) kill() {
	primary := string(w.c.terms.primary)
	if l, ok := w.locks[primary]; ok && l.start == w.c.terms.start && ts.Expired(l.start, l.ttl, w.timestamp()) {
		w.finish(primary, l.start, w.decided())
	}
}

// compete lets a later transaction lock a key, or give it up again: then requests arrive that were late.
func (w *toy) compete() {
	k := string(w.c.writes.keys[len(w.c.writes.keys)-1])
	w.lastTS = max(w.lastTS, ms(1002)) // those up to here may belong to others
	switch l, locked := w.locks[k]; {
	case !locked:
		w.locks[k] = toyLock{start: w.timestamp(), ttl: 1000, primary: k}
	case l.start > w.c.terms.start:
		w.finish(k, l.start, 0)
		for i := range w.late {
			w.deliver(&w.late[i])
		}
		w.late = w.late[:0]
	}
}

// lose takes the lock on the last key away if it was taken before the prewrite, since such locks are in the memory of
// their store, and lets a later transaction have it.
func (w *toy) lose() {
	k := string(w.c.writes.keys[len(w.c.writes.keys)-1])
	if l := w.locks[k]; l.before && l.start == w.c.terms.start {
		delete(w.locks, k)
		w.compete()
	}
}

// push raises the least commit timestamp of the primary as a reader may.
func (w *toy) push() {
	primary := string(w.c.terms.primary)
	w.maxTS = w.timestamp()
	if l, ok := w.locks[primary]; ok && l.start == w.c.terms.start && !l.async {
		l.least = max(l.least, w.timestamp()+1)
		w.locks[primary] = l
	}
}

// own returns how many keys the transaction has locked.
func (w *toy) own() int {
	n := 0
	for _, l := range w.locks {
		if l.start == w.c.terms.start {
			n++
		}
	}
	return n
}

// resolve finishes every lock that the transaction left, as clients do that meet it.
func (w *toy) resolve() {
	start := w.c.terms.start
	if w.own() == 0 {
		return
	}
	at := w.decided()
	w.finish(string(w.c.terms.primary), start, at)
	for _, k := range w.c.writes.locked {
		if l, ok := w.locks[string(k)]; ok && l.start == start {
			w.finish(string(k), start, at)
		}
	}
}

// remove takes a pending effect out, in order.
func (w *toy) remove(i int) toyPending {
	p := w.pending[i]
	w.pending = append(w.pending[:i], w.pending[i+1:]...)
	return p
}

// answer performs a pending effect on the simulated cluster.
func (w *toy) answer(i int) {
	p := w.remove(i)
	ev := ports.Event{Tok: p.tok}
	switch p.kind {
	case sm.EffectSend:
		ev.Kind, ev.Reply = ports.EventReply, w.deliver(&p)
		if w.deaf && p.decides() {
			w.inDoubt, ev.Kind, ev.Reply = true, ports.EventLost, nil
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

// decides reports whether a pending request can decide the commit.
func (p *toyPending) decides() bool {
	switch r := p.request.(type) {
	case *ports.CommitRequest:
		return r.IsPrimary
	case *ports.PrewriteRequest:
		return r.TryOnePC || r.UseAsyncCommit
	}
	return false
}

// settle lets everything happen as it should until the machine is done: what is not
// a timer first.
func (w *toy) settle() bool {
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
