package check

import "bytes"

// memory is where what is kept until the end of a run lies, many things in one piece, since a run keeps a lot. The
// pieces have no pointers, so that the garbage collector does not read them.
type memory struct {
	// keys are the pieces with the bytes of keys; only the last has room.
	keys [][]byte
	txns []watched
	// lists have the keys of the transactions that have more than a few.
	lists [][]watchedKey
	// places are the indexes of the keys behind searchedKeys in their lists.
	places map[listedKey]int
}

// listedKey is a key in one of the lists.
type listedKey struct {
	list uint32
	key  string
}

const (
	// searchedKeys is how many keys of a transaction are found by comparing each.
	searchedKeys = 32

	keyPiece = 1 << 14
	txnPiece = 64
)

// keptKey is the place of a key in a memory. The zero value is the empty key.
type keptKey struct{ piece, start, end uint32 }

func (k keptKey) empty() bool { return k.start == k.end }

// keep keeps a copy of a key.
func (m *memory) keep(key []byte) keptKey {
	last := len(m.keys) - 1
	if last < 0 || len(m.keys[last])+len(key) > cap(m.keys[last]) {
		m.keys, last = append(m.keys, make([]byte, 0, max(len(key), keyPiece))), last+1
	}
	start := len(m.keys[last])
	m.keys[last] = append(m.keys[last], key...)
	return keptKey{uint32(last), uint32(start), uint32(start + len(key))}
}

// bytes returns a key that was kept. It must not be changed.
func (m *memory) bytes(k keptKey) []byte {
	if k.empty() {
		return nil
	}
	return m.keys[k.piece][k.start:k.end]
}

func (m *memory) watched() *watched {
	if len(m.txns) == 0 {
		m.txns = make([]watched, txnPiece)
	}
	t := &m.txns[0]
	m.txns = m.txns[1:]
	return t
}

// keysOf returns the keys of a transaction. They are good until it gets another one.
func (m *memory) keysOf(t *watched) []watchedKey {
	if t.keys > len(t.few) {
		return m.lists[t.list]
	}
	return t.few[:t.keys]
}

// listed returns a key of a transaction that has a list. The transaction gets the key if it is new.
func (m *memory) listed(t *watched, key []byte) *watchedKey {
	keys := m.lists[t.list]
	for i := range keys[:min(len(keys), searchedKeys)] {
		if k := &keys[i]; bytes.Equal(m.bytes(k.kept), key) {
			return k
		}
	}
	if len(keys) < searchedKeys {
		return m.addKey(t, key)
	}
	if i, ok := m.places[listedKey{t.list, string(key)}]; ok {
		return &keys[i]
	}
	if m.places == nil {
		m.places = map[listedKey]int{}
	}
	m.places[listedKey{t.list, string(key)}] = t.keys
	return m.addKey(t, key)
}

// addKey gives a transaction another key.
func (m *memory) addKey(t *watched, key []byte) *watchedKey {
	k := watchedKey{kept: m.keep(key)}
	switch {
	case t.keys < len(t.few):
		t.few[t.keys] = k
	case t.keys == len(t.few):
		t.list, m.lists = uint32(len(m.lists)), append(m.lists, append(t.few[:], k))
	default:
		m.lists[t.list] = append(m.lists[t.list], k)
	}
	t.keys++
	return &m.keysOf(t)[t.keys-1]
}
