package app

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// store is a fake TiKV store for transactional and raw keys. It implements only as much of Percolator as this package's
// tests need.
type store struct {
	versions map[string][]version
	locks    map[string]keyLock
	raw      map[string]rawValue
}

type version struct {
	start, commit ports.Timestamp
	value         []byte // nil when deleted
}

type keyLock struct {
	start   ports.Timestamp
	primary []byte
	kind    ports.LockKind
	value   []byte
}

type rawValue struct {
	value []byte
	ttl   uint64
}

func newStore() store {
	return store{versions: map[string][]version{}, locks: map[string]keyLock{}, raw: map[string]rawValue{}}
}

// serve executes a request and returns its response.
func (s *store) serve(req ports.Request) ports.Reply {
	switch r := req.(type) {
	case *ports.GetRequest:
		value, err := s.read(r.Key, r.TS)
		return &ports.GetReply{Value: value, NotFound: value == nil && err == nil, Err: err}
	case *ports.BatchGetRequest:
		reply := &ports.BatchGetReply{}
		for _, k := range r.Keys {
			reply.Pairs = s.appendPair(reply.Pairs, k, r.TS)
		}
		return reply
	case *ports.ScanRequest:
		return &ports.ScanReply{Pairs: s.scan(r)}
	case *ports.PrewriteRequest:
		reply := &ports.PrewriteReply{}
		for _, m := range r.Mutations {
			if err := s.prewriteError(r, m); err != nil {
				reply.Errors = append(reply.Errors, *err)
			}
		}
		// If any key fails, the prewrite locks none.
		for i := 0; i < len(r.Mutations) && len(reply.Errors) == 0; i++ {
			s.prewrite(r, r.Mutations[i])
		}
		return reply
	case *ports.CommitRequest:
		for _, k := range r.Keys {
			if !s.commit(k, r.StartTS, r.CommitTS) {
				return &ports.CommitReply{Err: &ports.KeyError{
					Kind: ports.KeyTxnLockNotFound, Key: bytes.Clone(k), StartTS: r.StartTS,
				}}
			}
		}
		return &ports.CommitReply{CommitTS: r.CommitTS}
	case *ports.BatchRollbackRequest:
		s.resolve(r.Keys, r.StartTS, 0)
		return &ports.BatchRollbackReply{}
	case *ports.ResolveLockRequest:
		keys := r.Keys
		if len(keys) == 0 {
			for k := range s.locks {
				keys = append(keys, []byte(k))
			}
		}
		s.resolve(keys, r.StartTS, r.CommitTS)
		return &ports.ResolveLockReply{}
	case *ports.PessimisticLockRequest:
		return s.lock(r)
	case *ports.PessimisticRollbackRequest:
		s.resolve(r.Keys, r.StartTS, 0)
		return &ports.PessimisticRollbackReply{}
	case *ports.TxnHeartBeatRequest:
		return &ports.TxnHeartBeatReply{TTL: r.AdviseLockTTL}
	case *ports.CheckTxnStatusRequest:
		return s.checkTxnStatus(r)
	}
	return s.serveRaw(req)
}

func (s *store) read(key []byte, ts ports.Timestamp) ([]byte, *ports.KeyError) {
	if l, ok := s.locks[string(key)]; ok && l.start <= ts && l.kind != ports.KindPessimisticLock {
		return nil, keyIsLocked(key, l)
	}
	for _, v := range slices.Backward(s.versions[string(key)]) {
		if v.commit <= ts {
			return bytes.Clone(v.value), nil
		}
	}
	return nil, nil
}

func keyIsLocked(key []byte, l keyLock) *ports.KeyError {
	return &ports.KeyError{Kind: ports.KeyLocked, Lock: ports.Lock{
		Key: bytes.Clone(key), Primary: l.primary, StartTS: l.start, TTL: 3000, Kind: l.kind, TxnSize: 1,
	}}
}

func (s *store) appendPair(pairs []ports.Pair, key []byte, ts ports.Timestamp) []ports.Pair {
	value, err := s.read(key, ts)
	if value == nil && err == nil {
		return pairs
	}
	return append(pairs, ports.Pair{Key: bytes.Clone(key), Value: value, Err: err})
}

func (s *store) scan(r *ports.ScanRequest) []ports.Pair {
	var pairs []ports.Pair
	for _, k := range inRange(maps.Keys(s.versions), r.Range, r.Reverse) {
		if len(pairs) < int(r.Limit) {
			pairs = s.appendPair(pairs, []byte(k), r.TS)
		}
	}
	for i := range pairs {
		if r.KeyOnly {
			pairs[i].Value = nil
		}
	}
	return pairs
}

// prewriteError returns the key error for prewriting a mutation, or nil.
func (s *store) prewriteError(r *ports.PrewriteRequest, m ports.Mutation) *ports.KeyError {
	if l, ok := s.locks[string(m.Key)]; ok {
		if l.start != r.StartTS {
			return keyIsLocked(m.Key, l)
		}
		return nil
	}
	if vs := s.versions[string(m.Key)]; len(vs) > 0 {
		last := vs[len(vs)-1]
		if last.commit > r.StartTS {
			return &ports.KeyError{
				Kind: ports.KeyWriteConflict, Key: bytes.Clone(m.Key), Primary: bytes.Clone(r.Primary), StartTS: r.StartTS,
				ConflictTS: last.start, ConflictCommitTS: last.commit, Reason: ports.ConflictOptimistic,
			}
		}
		if last.value != nil && (m.Kind == ports.KindInsert || m.Kind == ports.KindCheckNotExists) {
			return &ports.KeyError{Kind: ports.KeyAlreadyExists, Key: bytes.Clone(m.Key)}
		}
	}
	return nil
}

// lock executes a pessimistic lock request. It returns a key error instead of waiting for a lock.
func (s *store) lock(r *ports.PessimisticLockRequest) ports.Reply {
	reply := &ports.PessimisticLockReply{}
	for _, m := range r.Mutations {
		vs := s.versions[string(m.Key)]
		if l, ok := s.locks[string(m.Key)]; ok && l.start != r.StartTS {
			reply.Errors = append(reply.Errors, *keyIsLocked(m.Key, l))
		} else if len(vs) > 0 && vs[len(vs)-1].commit > r.ForUpdateTS {
			reply.Errors = append(reply.Errors, ports.KeyError{
				Kind: ports.KeyWriteConflict, Key: bytes.Clone(m.Key), Primary: bytes.Clone(r.Primary), StartTS: r.StartTS,
				ConflictCommitTS: vs[len(vs)-1].commit, Reason: ports.ConflictPessimisticRetry,
			})
		}
	}
	for i := 0; i < len(r.Mutations) && len(reply.Errors) == 0; i++ {
		s.locks[string(r.Mutations[i].Key)] = keyLock{r.StartTS, bytes.Clone(r.Primary), ports.KindPessimisticLock, nil}
	}
	return reply
}

func (s *store) prewrite(r *ports.PrewriteRequest, m ports.Mutation) {
	if m.Kind != ports.KindCheckNotExists {
		s.locks[string(m.Key)] = keyLock{r.StartTS, bytes.Clone(r.Primary), m.Kind, bytes.Clone(m.Value)}
	}
}

func (s *store) commit(key []byte, start, commit ports.Timestamp) bool {
	l, ok := s.locks[string(key)]
	if !ok || l.start != start {
		return slices.ContainsFunc(s.versions[string(key)], func(v version) bool { return v.start == start })
	}
	delete(s.locks, string(key))
	s.versions[string(key)] = append(s.versions[string(key)], version{start, commit, l.value})
	return true
}

// resolve commits a transaction's locks on keys, or rolls them back if commit is 0.
func (s *store) resolve(keys [][]byte, start, commit ports.Timestamp) {
	for _, k := range keys {
		switch l, ok := s.locks[string(k)]; {
		case !ok || l.start != start:
		case commit == 0:
			delete(s.locks, string(k))
		default:
			s.commit(k, start, commit)
		}
	}
}

func (s *store) checkTxnStatus(r *ports.CheckTxnStatusRequest) ports.Reply {
	if l, ok := s.locks[string(r.Primary)]; ok && l.start == r.LockTS {
		if r.CurrentTS.Physical() > l.start.Physical()+3000 {
			delete(s.locks, string(r.Primary))
			return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
		}
		return &ports.CheckTxnStatusReply{TTL: 3000, Lock: &keyIsLocked(r.Primary, l).Lock}
	}
	for _, v := range s.versions[string(r.Primary)] {
		if v.start == r.LockTS {
			return &ports.CheckTxnStatusReply{CommitTS: v.commit}
		}
	}
	return &ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistRollback}
}

func (s *store) serveRaw(req ports.Request) ports.Reply {
	switch r := req.(type) {
	case *ports.RawGetRequest:
		v, ok := s.raw[r.CF+"/"+string(r.Key)]
		return &ports.RawGetReply{Value: v.value, NotFound: !ok}
	case *ports.RawGetKeyTTLRequest:
		v, ok := s.raw[r.CF+"/"+string(r.Key)]
		return &ports.RawGetKeyTTLReply{TTL: v.ttl, NotFound: !ok}
	case *ports.RawPutRequest:
		s.rawPut(r.CF, r.Key, r.Value, r.TTL)
	case *ports.RawBatchPutRequest:
		for _, p := range r.Pairs {
			s.rawPut(r.CF, p.Key, p.Value, p.TTL)
		}
	case *ports.RawDeleteRequest:
		delete(s.raw, r.CF+"/"+string(r.Key))
	case *ports.RawBatchDeleteRequest:
		for _, k := range r.Keys {
			delete(s.raw, r.CF+"/"+string(k))
		}
	case *ports.RawDeleteRangeRequest:
		for _, k := range s.rawKeys(r.CF, r.Range, false) {
			delete(s.raw, r.CF+"/"+k)
		}
	case *ports.RawBatchGetRequest:
		reply := &ports.RawBatchGetReply{}
		for _, k := range r.Keys {
			if v, ok := s.raw[r.CF+"/"+string(k)]; ok {
				reply.Pairs = append(reply.Pairs, ports.Pair{Key: bytes.Clone(k), Value: v.value})
			}
		}
		return reply
	case *ports.RawScanRequest:
		return s.rawScan(r)
	case *ports.RawCompareAndSwapRequest:
		return s.rawSwap(r)
	default:
		panic("unknown request")
	}
	return &ports.RawWriteReply{Of: req.Verb()}
}

func (s *store) rawPut(cf string, key, value []byte, ttl uint64) {
	s.raw[cf+"/"+string(key)] = rawValue{append([]byte{}, value...), ttl}
}

func (s *store) rawKeys(cf string, rng ports.KeyRange, reverse bool) []string {
	bare := func(yield func(string) bool) {
		for k := range s.raw {
			if k, ok := bytes.CutPrefix([]byte(k), []byte(cf+"/")); ok && !yield(string(k)) {
				return
			}
		}
	}
	return inRange(bare, rng, reverse)
}

func (s *store) rawScan(r *ports.RawScanRequest) ports.Reply {
	reply := &ports.RawScanReply{}
	for _, k := range s.rawKeys(r.CF, r.Range, r.Reverse) {
		if len(reply.Pairs) == int(r.Limit) {
			break
		}
		p := ports.Pair{Key: []byte(k), Value: s.raw[r.CF+"/"+k].value}
		if r.KeyOnly {
			p.Value = nil
		}
		reply.Pairs = append(reply.Pairs, p)
	}
	return reply
}

func (s *store) rawSwap(r *ports.RawCompareAndSwapRequest) ports.Reply {
	v, ok := s.raw[r.CF+"/"+string(r.Key)]
	reply := &ports.RawCompareAndSwapReply{Previous: v.value, PreviousAbsent: !ok}
	reply.Succeeded = ok != r.PreviousAbsent && (!ok || bytes.Equal(v.value, r.Previous))
	switch {
	case reply.Succeeded && r.Delete:
		delete(s.raw, r.CF+"/"+string(r.Key))
	case reply.Succeeded:
		s.rawPut(r.CF, r.Key, r.Value, r.TTL)
	}
	return reply
}

// inRange returns the keys that lie in rng, in scan order.
func inRange(keys func(func(string) bool), rng ports.KeyRange, reverse bool) []string {
	all := slices.DeleteFunc(slices.Sorted(keys), func(k string) bool { return !rng.Contains([]byte(k)) })
	if reverse {
		slices.Reverse(all)
	}
	return all
}
