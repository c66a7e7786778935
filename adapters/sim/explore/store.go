package explore

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/ports"
)

// engine is the stored data. Immutable, and kept once each.
type engine struct {
	id          uint32
	fingerprint uint64
	data        *mvcc.Engine
	versions    []version
	locks       []held
	// wrong describes an inconsistency in the data, if there is one.
	wrong string
	// settled is the data after every lock has been resolved, nil until it is needed.
	settled *engine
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

// held is a lock.
type held struct {
	key, primary string
	start, least ports.Timestamp
	ttl          uint64
	// pessimistic: it was taken before the commit. forced: whatever version its key had.
	pessimistic, forced bool
}

// firstEngine returns the data before the first transaction.
func (x *Explorer) firstEngine() *engine {
	data := &mvcc.Engine{}
	start, commit := ports.ComposeTimestamp(epoch-2, 0), ports.ComposeTimestamp(epoch-1, 0)
	for _, key := range keyBytes(x.config.Stored) {
		data.Prewrite(&ports.PrewriteRequest{
			Mutations: []ports.Mutation{{Key: key, Value: []byte(StoredValue)}}, Primary: key, StartTS: start,
		}, &ports.PrewriteReply{})
		data.Commit(&ports.CommitRequest{Keys: [][]byte{key}, StartTS: start, CommitTS: commit}, &ports.CommitReply{})
	}
	return x.engine(data)
}

// engine returns the one engine with this data.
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
	if e.wrong = e.inspect(); e.wrong == "" && !x.locking {
		e.wrong = e.overlap()
	}
	x.engines[fingerprint] = e
	return e
}

// addLocks adds the lock of a key, if it has one, or all of those that share the key.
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
		e.locks = append(e.locks, held{
			key: key, primary: string(l.Primary), start: l.StartTS, least: l.MinCommitTS, ttl: l.TTL,
			pessimistic: l.Kind == ports.KindPessimisticLock, forced: l.WithConflict,
		})
	}
}

// committed returns the timestamp at which a transaction is committed on a key, 0 when it is not.
func (e *engine) committed(key string, start ports.Timestamp) ports.Timestamp {
	for i := range e.versions {
		if v := &e.versions[i]; v.start == start && v.key == key {
			return v.commit
		}
	}
	return 0
}

// locked reports whether a transaction has a lock that can be committed on a key.
func (e *engine) locked(key string, start ports.Timestamp) bool {
	return slices.ContainsFunc(e.locks, func(l held) bool { return l.start == start && l.key == key && !l.pessimistic })
}

// commitOf returns the timestamp at which a transaction is committed on any key, 0 when it is on none.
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

// mortal reports whether a lock that has not expired at a timestamp expires with the next advance of the oracle.
func (e *engine) mortal(at ports.Timestamp) bool {
	for i := range e.locks {
		l := &e.locks[i]
		end := l.start.Physical() + int64(l.ttl)
		if end >= at.Physical() && end < at.Physical()+leap {
			return true
		}
	}
	return false
}

// executionKey is what the result of a request depends on. maxTS is 0 unless the store chooses a commit timestamp.
type executionKey struct {
	maxTS                   ports.Timestamp
	engine, request, layout uint32
}

// execution is the result of a request at its store.
type execution struct {
	to    *engine
	reply *reply
	// refused: a region error, so that nothing was done.
	refused bool
	// start is the transaction whose outcome the reply contains, said that outcome.
	start ports.Timestamp
	said  said
	wrong string
	// once: a prewrite that can commit has met an error, and is not delivered again, as in the simulated cluster. The
	// client relies on gRPC here, which delivers a request once. Lost attempts that arrive late are [Lose].
	once bool
}

// said is the set of outcomes that stores have reported for a transaction.
type said uint8

const (
	saidCommitted said = 1 << iota
	saidRolledBack
)

// execute returns the execution of a request on a store whose max_ts is maxTS.
func (x *Explorer) execute(e *engine, r *request, l *layout, maxTS ports.Timestamp) *execution {
	if !r.chooses {
		maxTS = 0
	}
	k := executionKey{maxTS, e.id, r.id, l.id}
	if done := x.executions[k]; done != nil && !x.config.forgetful {
		return done
	}
	done := &execution{to: e}
	region, fault := l.admit(r)
	if fault != nil {
		done.refused, done.reply = true, x.reply(commandOf(r.body.Verb()).refuse(fault))
		if fault.Kind == ports.FaultKeyNotInRegion {
			done.wrong = "a request has keys that its region does not hold"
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
			done.wrong = fmt.Sprintf("panic in the store: %v", r)
		}
	}()
	at := place{data: e.data.Clone(), extent: extent, header: &r.header, maxTS: maxTS}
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
	done.start, done.said = verdict(r.body, body)
	if q, ok := r.body.(*ports.PrewriteRequest); ok && (q.TryOnePC || q.UseAsyncCommit) {
		done.once = len(body.(*ports.PrewriteReply).Errors) > 0
	}
	done.wrong = compare(e, done.to)
}

// Execute executes a request that its region admits, on a store without earlier reads. It panics if no program sends
// such requests.
func Execute(e *mvcc.Engine, x mvcc.Extent, hdr *ports.Header, req ports.Request) ports.Reply {
	return commandOf(req.Verb()).execute(place{data: e, extent: x, header: hdr}, req)
}

func snapshot(hdr *ports.Header, ts ports.Timestamp, needCommitTS bool) *mvcc.Snapshot {
	return &mvcc.Snapshot{
		TS: ts, Resolved: hdr.ResolvedLocks, Committed: hdr.CommittedLocks, Isolation: hdr.Isolation, CommitTS: needCommitTS,
	}
}

// admit returns the region of a request, or what its store finds wrong with it.
func (l *layout) admit(r *request) (*ports.Region, *ports.RegionFault) {
	var f ports.RegionFault
	hdr := &r.header
	l.groups.Outside = false
	switch {
	case !l.groups.Admit(l.groups.Stores.Get(hdr.Peer.Store), hdr, r.body, &f):
		return nil, &f
	case l.groups.Outside:
		// A store answers such keys one by one. No client here may send them.
		return nil, &ports.RegionFault{Kind: ports.FaultKeyNotInRegion}
	}
	return &l.regions[l.find(hdr.Region.ID)], nil
}
