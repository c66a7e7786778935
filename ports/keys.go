package ports

import "bytes"

// requestFields points to the fields of a request that hold user keys. The pointers of absent fields are nil.
type requestFields struct {
	// The keys that the request reads or writes. At most one of these four is set.
	key       *[]byte
	keys      *[][]byte
	mutations *[]Mutation
	pairs     *[]KV
	// The ranges that the request reads or writes. At most one of these two is set.
	keyRange *KeyRange
	ranges   *[]KeyRange
	// tasks have the ranges that the request reads in other regions.
	tasks *[]CoprocessorTask
	// Keys that the request only refers to. An empty optionalPrimary means that the request names no primary.
	primary, optionalPrimary *[]byte
	otherKeys                *[][]byte
	// ts is the read timestamp of a snapshot read, or else the start_ts of the transaction that the request acts on.
	ts Timestamp
}

// verbOf returns the verb of a request, or VerbNone if the request is nil or its verb is invalid.
func verbOf(req Request) Verb {
	if req == nil {
		return VerbNone
	}
	if v := req.Verb(); v < verbs {
		return v
	}
	return VerbNone
}

func fieldsOf(req Request) requestFields {
	if v := verbOf(req); v != VerbNone {
		return commands[v].fields(req)
	}
	return requestFields{}
}

// Keys are the keys that a request reads or writes. They share the memory of the request.
type Keys struct {
	one       []byte
	single    bool
	list      [][]byte
	mutations []Mutation
	pairs     []KV
}

// All reports whether a condition holds for every key. It returns true if there are no keys.
func (k *Keys) All(holds func(key []byte) bool) bool {
	if k.single && !holds(k.one) {
		return false
	}
	for _, key := range k.list {
		if !holds(key) {
			return false
		}
	}
	for i := range k.mutations {
		if !holds(k.mutations[i].Key) {
			return false
		}
	}
	for i := range k.pairs {
		if !holds(k.pairs[i].Key) {
			return false
		}
	}
	return true
}

// Repeat reports whether any key occurs twice. It does not allocate if the keys are sorted, as they are in most
// requests.
func (k *Keys) Repeat() bool {
	n := len(k.list) + len(k.mutations) + len(k.pairs)
	ascending := true
	for i := 1; i < n && ascending; i++ {
		ascending = bytes.Compare(k.at(i-1), k.at(i)) < 0
	}
	if ascending {
		return false
	}
	seen := make(map[string]bool, n)
	for i := range n {
		if seen[string(k.at(i))] {
			return true
		}
		seen[string(k.at(i))] = true
	}
	return false
}

// at returns the i-th key of a request with a list of keys. Only one of the three lists is non-empty.
func (k *Keys) at(i int) []byte {
	switch {
	case len(k.list) > 0:
		return k.list[i]
	case len(k.mutations) > 0:
		return k.mutations[i].Key
	}
	return k.pairs[i].Key
}

// KeysOf returns the keys that a request reads or writes. Split keys are not included. A request for ranges, for a
// store or for a whole transaction has no keys.
func KeysOf(req Request) Keys {
	switch f := fieldsOf(req); {
	case f.key != nil:
		return Keys{one: *f.key, single: true}
	case f.keys != nil:
		return Keys{list: *f.keys}
	case f.mutations != nil:
		return Keys{mutations: *f.mutations}
	case f.pairs != nil:
		return Keys{pairs: *f.pairs}
	}
	return Keys{}
}

// Ranges are the key ranges that a request reads or writes. They share the memory of the request.
type Ranges struct {
	one  *KeyRange
	list []KeyRange
}

// All reports whether a condition holds for every range. It returns true if there are no ranges.
func (r Ranges) All(holds func(r KeyRange) bool) bool {
	if r.one != nil {
		return holds(*r.one)
	}
	for _, keyRange := range r.list {
		if !holds(keyRange) {
			return false
		}
	}
	return true
}

// RangesOf returns the ranges of user keys that a request reads or writes. The range of a [StoreSafeTSRequest] is not
// included, because it is in PD's key space.
func RangesOf(req Request) Ranges {
	f := fieldsOf(req)
	if f.ranges != nil {
		return Ranges{list: *f.ranges}
	}
	return Ranges{one: f.keyRange}
}

// ReadTS returns the read timestamp of a snapshot read, and 0 for any other request.
func ReadTS(req Request) Timestamp {
	if v := verbOf(req); commands[v].Snapshot {
		return commands[v].fields(req).ts
	}
	return 0
}

// TxnOf returns the start_ts of the transaction that a request acts on, or the read timestamp of a snapshot read. It
// returns 0 for any other request.
func TxnOf(r Request) Timestamp { return fieldsOf(r).ts }

// MapKeys returns a copy of a request in which mapKey has replaced every user key, and mapRange every range of user
// keys. This includes primaries, secondaries and split keys. An optional primary that is empty stays empty. The
// original is not changed, and shares its values with the copy.
//
// MapKeys returns req itself if the command has no user keys, and nil if req is not a request type of this package.
func MapKeys(req Request, mapKey func(key []byte) []byte, mapRange func(r KeyRange) KeyRange) Request {
	v := verbOf(req)
	if v == VerbNone {
		return nil
	}
	clone := commands[v].clone(req)
	if clone == nil {
		return nil
	}
	f := commands[v].fields(clone)
	if f == (requestFields{ts: f.ts}) {
		return req
	}
	mapField(f.key, mapKey)
	mapList(f.keys, mapKey)
	mapList(f.mutations, func(m Mutation) Mutation {
		m.Key = mapKey(m.Key)
		return m
	})
	mapList(f.pairs, func(p KV) KV {
		p.Key = mapKey(p.Key)
		return p
	})
	mapField(f.keyRange, mapRange)
	mapList(f.ranges, mapRange)
	mapList(f.tasks, func(t CoprocessorTask) CoprocessorTask {
		mapList(&t.Ranges, mapRange)
		return t
	})
	mapField(f.primary, mapKey)
	if f.optionalPrimary != nil && len(*f.optionalPrimary) > 0 {
		mapField(f.optionalPrimary, mapKey)
	}
	mapList(f.otherKeys, mapKey)
	return clone
}

func mapField[T any](field *T, fn func(T) T) {
	if field != nil {
		*field = fn(*field)
	}
}

// mapList replaces a list with a new list, because the original request still refers to the old list.
func mapList[T any](field *[]T, fn func(T) T) {
	if field == nil || len(*field) == 0 {
		return
	}
	list := make([]T, len(*field))
	for i, item := range *field {
		list[i] = fn(item)
	}
	*field = list
}
