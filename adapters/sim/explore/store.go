package explore

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// engine is an immutable, interned snapshot of the stored data.
type engine struct {
	id          uint32
	fingerprint uint64
	data        *mvcc.Engine
	versions    []version
	locks       []lockInfo
	// violation describes an inconsistency in the data, if there is one.
	violation string
	// resolved is the data with all locks resolved. It is computed on first use.
	resolved *engine
}

// version is a committed record.
type version struct {
	key           string
	start, commit ports.Timestamp
	value         string
	kind          ports.LockKind
}

// exists reports whether the key has a value in this version. The zero value stands for no version.
func (v version) exists() bool { return v.commit != 0 && v.kind == ports.KindPut }

// lockInfo summarizes a lock.
type lockInfo struct {
	key, primary       string
	start, minCommitTS ports.Timestamp
	ttl                uint64
	// pessimistic is set for a pessimistic lock, and forced is set if the key was locked with conflict.
	pessimistic, forced bool
}

// firstEngine returns the data before the first transaction.
func (x *Explorer) firstEngine() *engine {
	data := &mvcc.Engine{TiKV85: x.config.TiKV85}
	start, commit := ports.ComposeTimestamp(epoch-2, 0), ports.ComposeTimestamp(epoch-1, 0)
	for _, key := range keyBytes(x.config.Stored) {
		data.Prewrite(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: key, Value: []byte(StoredValue)}}, Primary: key, StartTS: start,
		}, &ports.PrewriteReply{})
		data.Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: start, CommitTS: commit}, &ports.CommitReply{})
	}
	return x.engine(data)
}

// engine returns the interned engine with this data.
func (x *Explorer) engine(data *mvcc.Engine) *engine {
	x.scratch = data.AppendState(x.scratch[:0])
	fingerprint := digestText(x.scratch)
	if e := x.engines[fingerprint]; e != nil {
		return e
	}
	e := &engine{id: uint32(len(x.engines)), fingerprint: fingerprint, data: data}
	data.Walk(func(key []byte, lock *mvcc.Lock, writes []mvcc.Write) bool {
		e.addLocks(string(key), lock)
		for i := range writes {
			if w := &writes[i]; w.Kind != ports.KindRollback {
				e.versions = append(e.versions, version{string(key), w.StartTS, w.CommitTS, string(w.Value), w.Kind})
			}
		}
		return true
	})
	if e.violation = e.checkInvariants(); e.violation == "" && !x.locking {
		e.violation = e.checkOverlap()
	}
	x.engines[fingerprint] = e
	return e
}

// addLocks adds the lock of a key, if there is one. For a shared lock it adds one entry per holder.
func (e *engine) addLocks(key string, lock *mvcc.Lock) {
	if lock == nil {
		return
	}
	list := lock.Shared()
	if list == nil {
		list = []mvcc.Lock{*lock}
	}
	for i := range list {
		l := &list[i]
		e.locks = append(e.locks, lockInfo{
			key: key, primary: string(l.Primary), start: l.StartTS, minCommitTS: l.MinCommitTS, ttl: l.TTL,
			pessimistic: l.Kind == ports.KindPessimisticLock, forced: l.WithConflict,
		})
	}
}

// committed returns a transaction's commit_ts on a key, or 0 if it is not committed there.
func (e *engine) committed(key string, start ports.Timestamp) ports.Timestamp {
	for i := range e.versions {
		if v := &e.versions[i]; v.start == start && v.key == key {
			return v.commit
		}
	}
	return 0
}

// locked reports whether a transaction has a prewrite lock on a key.
func (e *engine) locked(key string, start ports.Timestamp) bool {
	return slices.ContainsFunc(e.locks, func(l lockInfo) bool {
		return l.start == start && l.key == key && !l.pessimistic
	})
}

// commitOf returns a transaction's commit_ts on any key, or 0 if it is committed on none.
func (e *engine) commitOf(start ports.Timestamp) ports.Timestamp {
	if i := slices.IndexFunc(e.versions, func(v version) bool { return v.start == start }); i >= 0 {
		return e.versions[i].commit
	}
	return 0
}

// visible returns the newest put or deletion of a key at a timestamp.
func (e *engine) visible(key string, at ports.Timestamp) version {
	var newest version
	for i := range e.versions { // versions of a key ascend
		if v := &e.versions[i]; v.key == key && v.commit <= at && v.kind != ports.KindLock {
			newest = *v
		}
	}
	return newest
}

// canExpire reports whether a lock that is live at the given timestamp expires with the oracle's next advance.
func (e *engine) canExpire(at ports.Timestamp) bool {
	for i := range e.locks {
		l := &e.locks[i]
		end := l.start.Physical() + int64(l.ttl)
		if end >= at.Physical() && end < at.Physical()+leap {
			return true
		}
	}
	return false
}

// executionKey holds the inputs that determine a request's result. maxTS is 0 unless the store chooses the commit_ts.
type executionKey struct {
	maxTS                   ports.Timestamp
	engine, request, layout uint32
}

// execution is the result of a request at its store.
type execution struct {
	to    *engine
	reply *reply
	// rejected is set after a region error, which leaves the data unchanged.
	rejected bool
	// reported is the outcome in the reply, if any, and start is the start_ts of its transaction.
	start     ports.Timestamp
	reported  outcomeSet
	violation string
	// noDuplicate is set if a prewrite that can commit has failed. Such a request is not duplicated, as in the simulated
	// cluster: the client relies on gRPC to deliver a request at most once. [Lose] covers lost attempts that arrive late.
	noDuplicate bool
}

// outcomeSet is the set of outcomes that stores have reported for a transaction.
type outcomeSet uint8

const (
	reportedCommit outcomeSet = 1 << iota
	reportedRollback
)

// execute returns the execution of a request on a store whose max_ts is maxTS.
func (x *Explorer) execute(e *engine, r *request, l *layout, maxTS ports.Timestamp) *execution {
	if !r.fastCommit {
		maxTS = 0
	}
	k := executionKey{maxTS, e.id, r.id, l.id}
	if done := x.executions[k]; done != nil && !x.config.noMemo {
		return done
	}
	done := &execution{to: e}
	region, fault := l.admit(r)
	if fault != nil {
		done.rejected, done.reply = true, x.reply(commandOf(r.body.Verb()).reject(fault))
		if fault.Kind == ports.FaultKeyNotInRegion {
			done.violation = "a request has keys that its region does not hold"
		}
	} else {
		x.perform(done, e, r, mvcc.Extent{Start: region.Range.Start, End: region.Range.End}, maxTS)
	}
	x.executions[k] = done
	return done
}

func (x *Explorer) perform(done *execution, e *engine, r *request, extent mvcc.Extent, maxTS ports.Timestamp) {
	defer func() {
		if r := recover(); r != nil {
			done.violation = fmt.Sprintf("panic in the store: %v", r)
		}
	}()
	at := execEnv{data: e.data.Clone(), extent: extent, header: &r.header, maxTS: maxTS}
	at.data.OnCrash(func(reason string) { panic(reason) })
	if x.config.Budget[Forget] > 0 {
		at.keep = mvcc.KeepInMemory
	}
	var body ports.Reply
	if x.config.store != nil {
		body = x.config.store(at.data, at.extent, at.header, r.body)
	} else {
		body = commandOf(r.body.Verb()).execute(at, r.body)
	}
	done.reply, done.to = x.reply(body), x.engine(at.data)
	done.start, done.reported = outcomeInReply(r.body, body)
	if q, ok := r.body.(*ports.PrewriteRequest); ok && (q.TryOnePC || q.UseAsyncCommit) {
		done.noDuplicate = len(body.(*ports.PrewriteReply).Errors) > 0
	}
	done.violation = checkTransition(e, done.to)
}

// Execute executes a request that has passed the region checks, on a store without earlier reads. It panics if no
// program sends this type of request.
func Execute(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	return commandOf(req.Verb()).execute(execEnv{data: e, extent: x, header: hdr}, req)
}

func snapshot(hdr *ports.Header, ts ports.Timestamp, needCommitTS bool) *mvcc.Snapshot {
	return &mvcc.Snapshot{
		TS: ts, Resolved: hdr.ResolvedLocks, Committed: hdr.CommittedLocks, Isolation: hdr.Isolation, CommitTS: needCommitTS,
	}
}

// admit returns the region of a request, or the region error with which its store rejects it.
func (l *layout) admit(r *request) (*ports.Region, *ports.RegionFault) {
	var f ports.RegionFault
	hdr := &r.header
	l.groups.Outside = false
	switch {
	case !l.groups.Admit(l.groups.Stores.Get(hdr.Peer.Store), hdr, r.body, &f):
		return nil, &f
	case l.groups.Outside:
		// A real store reports such keys individually. No client here may send them.
		return nil, &ports.RegionFault{Kind: ports.FaultKeyNotInRegion}
	}
	return &l.regions[l.find(hdr.Region.ID)], nil
}
