package mvcc

import "github.com/tikvx/tikvx/ports"

// Confine makes the keys outside x unreadable, until it is called with nil. TiKV checks each key of a request when it
// reads the key. A request therefore fails at its first key outside the region, unless an earlier key has already
// decided the response (components/raftstore/src/store/region_snapshot.rs: get_value_cf_opt).
func (e *Engine) Confine(x *Extent) { e.readableExtent = x }

// checkInRegion returns an error if key is outside the extent set by [Engine.Confine].
func (e *Engine) checkInRegion(key []byte) *ports.KeyError {
	if e.readableExtent == nil || e.readableExtent.Contains(key) {
		return nil
	}
	return abort(`Error(Txn(Error(Mvcc(Error(Kv(Error(Other("Key %X is out of [%X, %X)"))))))))`,
		AppendEncoded(nil, key), e.readableExtent.Start, e.readableExtent.End)
}

// checkInRegion is [Engine.checkInRegion] for raw keys.
func (r Raw) checkInRegion(key []byte) *ports.KeyError {
	if x := r.engine.readableExtent; x != nil && !x.ContainsRaw(key) {
		return abort(`Error(Kv(Error(Other("Key %X is out of [%X, %X)"))))`, key, x.Start, x.End)
	}
	return nil
}
