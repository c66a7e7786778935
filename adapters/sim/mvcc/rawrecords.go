package mvcc

import (
	"encoding/binary"

	"github.com/tikvx/tikvx/ports"
)

// withWriteRecords returns family plus the transactional write records that a raw scan of the "write" column family
// sees with API v1. A record's key is the memcomparable user key followed by the inverted commit_ts (types.rs:
// append_ts). Other raw commands of this engine do not see the records. For a forward scan, records are added only
// until the scan's limit is reached.
func (r Raw) withWriteRecords(family *orderedMap[rawValue], req *ports.RawScanRequest, x Extent) *orderedMap[rawValue] {
	keys := &r.engine.keys
	if req.CF != "write" || keys.size == 0 {
		return family
	}
	all := new(orderedMap[rawValue])
	for at := (position{}); family.at(at) != nil; at = family.next(at) {
		e := *family.at(at)
		all.insert(&e)
	}
	from := keys.seekFunc(func(key []byte) bool { return compareEncoded(key, x.Start) >= 0 })
	if first, found := keys.previous(keys.seekFunc(func(key []byte) bool {
		return compareEncoded(key, req.Range.Start) >= 0
	})); found && (first.chunk > from.chunk || first.chunk == from.chunk && first.index > from.index) {
		from = first // the range may begin between two versions of a key
	}
	added := uint32(0)
	for at := from; keys.at(at) != nil && (req.Reverse || added < req.Limit); at = keys.next(at) {
		e := keys.at(at)
		for i := range e.value.writes {
			w := &e.value.writes[i]
			key := binary.BigEndian.AppendUint64(AppendEncoded(nil, e.key), ^uint64(w.CommitTS))
			if req.Range.Contains(key) {
				all.insert(&entry[rawValue]{key: key, value: rawValue{value: w.encode()}})
				added++
			}
		}
	}
	return all
}

// encode returns the write record in TiKV's storage format (components/txn_types/src/write.rs: to_bytes), without the
// fields for overlapped rollbacks.
func (w *Write) encode() []byte {
	kinds := map[ports.LockKind]byte{
		ports.KindPut: 'P', ports.KindDelete: 'D', ports.KindLock: 'L', ports.KindRollback: 'R',
	}
	b := binary.AppendUvarint([]byte{kinds[w.Kind]}, uint64(w.StartTS))
	value := w.Value
	if w.Kind == ports.KindRollback && w.Protected {
		value = []byte("p")
	}
	if (len(value) > 0 || w.Kind == ports.KindPut) && len(value) <= shortValueMaxLen {
		b = append(append(b, 'v', byte(len(value))), value...)
	}
	return b
}
