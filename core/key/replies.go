package key

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Reply removes the keyspace prefix from the keys of a reply, in place. Slices inside locks and errors are copied
// first, because they may be shared. It reports whether all keys that the client will use are in the keyspace. Regions
// are in PD's key space and are not changed.
func (c Codec) Reply(reply ports.Reply) bool {
	if c.Keyspace == nil {
		return true
	}
	switch r := reply.(type) {
	case *ports.GetReply:
		return c.decodeError(r.Err)
	case *ports.BatchGetReply:
		return c.decodePairs(r.Pairs) && c.decodeError(r.Err)
	case *ports.ScanReply:
		return c.decodePairs(r.Pairs) && c.decodeError(r.Err)
	case *ports.PrewriteReply:
		return c.decodeErrors(r.Errors)
	case *ports.CommitReply:
		return c.decodeError(r.Err)
	case *ports.BatchRollbackReply:
		return c.decodeError(r.Err)
	case *ports.CheckTxnStatusReply:
		return c.decodeError(r.Err) && c.decodeLockCopy(&r.Lock)
	case *ports.ResolveLockReply:
		return c.decodeError(r.Err)
	case *ports.TxnHeartBeatReply:
		return c.decodeError(r.Err)
	case *ports.PessimisticRollbackReply:
		return c.decodeErrors(r.Errors)
	case *ports.PessimisticLockReply:
		return c.decodeErrors(r.Errors)
	case *ports.CheckSecondaryLocksReply:
		return c.decodeError(r.Err) && c.decodeLocks(r.Locks)
	case *ports.ScanLockReply:
		return c.decodeError(r.Err) && c.decodeLocks(r.Locks)
	case *ports.FlushReply:
		return c.decodeErrors(r.Errors)
	case *ports.BufferBatchGetReply:
		return c.decodePairs(r.Pairs) && c.decodeError(r.Err)
	case *ports.CoprocessorReply:
		return c.decodePlanReply(r)
	case *ports.RawBatchGetReply:
		return c.decodePairs(r.Pairs)
	case *ports.RawScanReply:
		return c.decodePairs(r.Pairs)
	case *ports.RawBatchScanReply:
		return c.decodePairs(r.Pairs)
	case *ports.RawChecksumReply:
		prefixes := PrefixLen * r.Pairs
		if r.Bytes < prefixes {
			return false
		}
		r.Bytes -= prefixes
	}
	return c.decodeInspection(reply)
}

// decodeInspection decodes the replies of the commands that inspect a store's state.
func (c Codec) decodeInspection(reply ports.Reply) bool {
	switch r := reply.(type) {
	case *ports.MvccGetByKeyReply:
		return c.decodeMvccInfo(&r.Info)
	case *ports.MvccGetByStartTSReply:
		if len(r.Key) > 0 && !c.strip(&r.Key) {
			r.Key, r.Info = nil, ports.MvccInfo{} // the transaction belongs to another keyspace
			return true
		}
		return c.decodeMvccInfo(&r.Info)
	case *ports.LockWaitInfoReply:
		// A store reports the waits of all keyspaces.
		r.Waits = c.decodeWaits(r.Waits)
	}
	return true
}

// decodePlanReply decodes the locks and the scanned range of a coprocessor reply. Keys in the results keep their
// prefix.
func (c Codec) decodePlanReply(r *ports.CoprocessorReply) bool {
	r.Tasks = slices.Clone(r.Tasks)
	for i := range r.Tasks {
		if !c.decodeLockCopy(&r.Tasks[i].Lock) {
			return false
		}
	}
	if r.Scanned != nil {
		scanned := *r.Scanned
		r.Scanned = &scanned
		if !c.stripOptional(&scanned.Start) || !c.stripOptional(&scanned.End) {
			return false
		}
	}
	return c.decodeLockCopy(&r.Lock)
}

// stripOptional is like strip, but accepts an empty key.
func (c Codec) stripOptional(key *[]byte) bool { return len(*key) == 0 || c.strip(key) }

// stripOrDrop removes the prefix from a key that is used only in error messages. It drops a key outside the keyspace.
func (c Codec) stripOrDrop(key *[]byte) {
	if !c.strip(key) {
		*key = nil
	}
}

func (c Codec) decodePairs(list []ports.Pair) bool {
	for i := range list {
		if p := &list[i]; !c.stripOptional(&p.Key) || !c.decodeError(p.Err) {
			return false
		}
	}
	return true
}

func (c Codec) decodeErrors(list []ports.KeyError) bool {
	for i := range list {
		if !c.decodeError(&list[i]) {
			return false
		}
	}
	return true
}

func (c Codec) decodeError(e *ports.KeyError) bool {
	if e == nil {
		return true
	}
	if !c.stripVersionKey(e) {
		c.stripOrDrop(&e.Key)
	}
	c.stripOrDrop(&e.Primary)
	e.WaitChain = c.decodeWaits(e.WaitChain)
	return c.decodeLock(&e.Lock)
}

// timestampSize is the length of the timestamp at the end of a version's key.
const timestampSize = 8

// OfVersion returns the plain key of a write conflict that an RCCheckTS read has got for a newer version, and false for
// any other error. TiKV names such a version by its encoded key and its timestamp, while all other errors have plain
// keys (tikv: src/storage/mvcc/reader/point_getter.rs: load_data; scanner/forward.rs and backward.rs).
func OfVersion(e *ports.KeyError) ([]byte, bool) {
	if e.Reason != ports.ConflictRCCheckTS || e.ConflictCommitTS == 0 || len(e.Key) <= timestampSize {
		return nil, false
	}
	plain, err := AppendDecoded(nil, e.Key[:len(e.Key)-timestampSize])
	return plain, err == nil
}

// stripVersionKey removes the keyspace prefix from an error's key if that key names a version; see [OfVersion]. The key
// stays encoded and keeps its timestamp. stripVersionKey reports whether the error has such a key.
func (c Codec) stripVersionKey(e *ports.KeyError) bool {
	plain, isVersion := OfVersion(e)
	switch {
	case !isVersion:
		return false
	case c.strip(&plain):
		e.Key = append(AppendMemcomparable(nil, plain), e.Key[len(e.Key)-timestampSize:]...)
	default:
		e.Key = nil
	}
	return true
}

// decodeWaits returns the waits for keys in the keyspace, without their prefix.
func (c Codec) decodeWaits(list []ports.WaitFor) []ports.WaitFor {
	var own []ports.WaitFor
	for _, w := range list {
		if c.strip(&w.Key) {
			own = append(own, w)
		}
	}
	return own
}

func (c Codec) decodeLock(l *ports.Lock) bool {
	if !c.stripOptional(&l.Key) || !c.stripOptional(&l.Primary) {
		return false
	}
	l.Secondaries, l.Shared = slices.Clone(l.Secondaries), slices.Clone(l.Shared)
	for i := range l.Secondaries {
		if !c.stripOptional(&l.Secondaries[i]) {
			return false
		}
	}
	return c.decodeLocks(l.Shared)
}

func (c Codec) decodeLocks(list []ports.Lock) bool {
	for i := range list {
		if !c.decodeLock(&list[i]) {
			return false
		}
	}
	return true
}

// decodeLockCopy replaces *at with a decoded copy.
func (c Codec) decodeLockCopy(at **ports.Lock) bool {
	if *at == nil {
		return true
	}
	l := **at
	*at = &l
	return c.decodeLock(&l)
}

func (c Codec) decodeMvccInfo(i *ports.MvccInfo) bool {
	if i.Lock == nil {
		return true
	}
	l := *i.Lock
	i.Lock, l.Secondaries = &l, slices.Clone(l.Secondaries)
	for j := range l.Secondaries {
		if !c.stripOptional(&l.Secondaries[j]) {
			return false
		}
	}
	return c.stripOptional(&l.Primary)
}
