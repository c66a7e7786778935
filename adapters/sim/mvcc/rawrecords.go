package mvcc

import (
	"encoding/binary"

	"github.com/tikvx/tikvx/ports"
)

// withTxnRecords returns family plus the transactional records that a raw scan of that column family sees with API v1:
// write records in "write", and long values in "default" if [Engine.LongValuesInRawScans] is set. A record's key is the
// memcomparable user key followed by an inverted timestamp (types.rs: append_ts). Other raw commands of this engine do
// not see the records. For a forward scan, records are added only until the scan's limit is reached.
func (r Raw) withTxnRecords(family *orderedMap[rawValue], req *ports.RawScanRequest, x Extent) *orderedMap[rawValue] {
	keys := &r.engine.keys
	var records func(*columns, func(ports.Timestamp, []byte))
	switch {
	case keys.size == 0:
		return family
	case req.CF == "write":
		records = (*columns).eachWriteRecord
	case family == &r.engine.raw[0] && r.engine.LongValuesInRawScans && !r.versioned:
		records = (*columns).eachLongValue
	default:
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
		if len(req.Range.End) > 0 && compareEncoded(e.key, req.Range.End) >= 0 {
			break
		}
		records(&e.value, func(ts ports.Timestamp, value []byte) {
			key := binary.BigEndian.AppendUint64(AppendEncoded(nil, e.key), ^uint64(ts))
			if req.Range.Contains(key) && all.get(key) == nil {
				all.insert(&entry[rawValue]{key: key, value: rawValue{value: value}})
				added++
			}
		})
	}
	return all
}

// eachWriteRecord calls f with the commit_ts and the encoding of each write record.
func (c *columns) eachWriteRecord(f func(ports.Timestamp, []byte)) {
	for i := range c.writes {
		f(c.writes[i].CommitTS, c.writes[i].encode())
	}
}

// eachLongValue calls f with the start_ts and the bytes of each value in the default column family, committed or not.
func (c *columns) eachLongValue(f func(ports.Timestamp, []byte)) {
	if c.lock != nil && len(c.lock.Value) > shortValueMaxLen {
		f(c.lock.StartTS, c.lock.Value)
	}
	for i := range c.writes {
		if w := &c.writes[i]; len(w.Value) > shortValueMaxLen {
			f(w.StartTS, w.Value)
		}
	}
	if c.orphans != nil {
		for _, v := range *c.orphans {
			f(v.StartTS, v.Value)
		}
	}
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
