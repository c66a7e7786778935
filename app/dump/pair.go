package dump

import "bytes"

// pair is a key with its value.
type pair struct {
	key, value []byte
	// expires is the time at which a raw pair expires, in seconds since 1970, or 0 if it never does. It is gone for a key
	// that does not exist, or that is to be deleted.
	expires int64
	// line is the line of the input on which the pair begins.
	line int
}

// gone is the time of expiry that marks a key without a value.
const gone = -1

func (p *pair) size() int { return len(p.key) + len(p.value) }

// fitsDump reports whether the format of a dump can hold the pair.
func (p *pair) fitsDump() bool { return len(p.key) <= maxKeySize && p.size() <= maxPairSize }

// hasExpired reports whether the pair has expired at now, in seconds since 1970.
func (p *pair) hasExpired(now int64) bool { return p.expires != 0 && p.expires <= now }

// set makes p a copy of q, and reuses p's memory.
func (p *pair) set(q pair) {
	q.key, q.value = append(p.key[:0], q.key...), append(p.value[:0], q.value...)
	*p = q
}

func keysOf(pairs []pair) [][]byte {
	keys := make([][]byte, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].key
	}
	return keys
}

// pairBuffer holds copies of pairs.
type pairBuffer struct {
	pairs []pair
	// block is the memory into which the next pair is copied.
	block []byte
	// size is the memory that the pairs occupy, in bytes.
	size int
}

const (
	// pairOverhead is the size of a pair struct.
	pairOverhead = 64
	// blockSize is the unit in which a pairBuffer allocates memory.
	blockSize = 64 << 10
)

func (b *pairBuffer) add(p pair) {
	b.size += p.size() + pairOverhead
	if p.size() > blockSize/8 {
		p.key, p.value = bytes.Clone(p.key), bytes.Clone(p.value)
	} else {
		if p.size() > cap(b.block)-len(b.block) {
			b.block = make([]byte, 0, blockSize)
		}
		start, middle := len(b.block), len(b.block)+len(p.key)
		b.block = append(append(b.block, p.key...), p.value...)
		p.key, p.value = b.block[start:middle], b.block[middle:]
	}
	b.pairs = append(b.pairs, p)
}
