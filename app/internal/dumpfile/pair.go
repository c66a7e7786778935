package dumpfile

import "bytes"

// Pair is a key with its value.
type Pair struct {
	Key, Value []byte
	// Expires is the time at which a raw pair expires, in seconds since 1970, or 0 if it never does. It is [Gone] for a
	// key that does not exist, or that is to be deleted.
	Expires int64
	// Line is the line of the input on which the pair begins.
	Line int
}

// Gone is the time of expiry that marks a key without a value.
const Gone = -1

func (p *Pair) Size() int { return len(p.Key) + len(p.Value) }

// FitsDump reports whether the format of a dump can hold the pair.
func (p *Pair) FitsDump() bool { return len(p.Key) <= MaxKeySize && p.Size() <= MaxPairSize }

// HasExpired reports whether the pair has expired at now, in seconds since 1970.
func (p *Pair) HasExpired(now int64) bool { return p.Expires != 0 && p.Expires <= now }

// Set makes p a copy of q, and reuses p's memory.
func (p *Pair) Set(q Pair) {
	q.Key, q.Value = append(p.Key[:0], q.Key...), append(p.Value[:0], q.Value...)
	*p = q
}

func KeysOf(pairs []Pair) [][]byte {
	keys := make([][]byte, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].Key
	}
	return keys
}

// Buffer holds copies of pairs.
type Buffer struct {
	Pairs []Pair
	// block is the memory into which the next pair is copied.
	block []byte
	// Size is the memory that the pairs occupy, in bytes.
	Size int
}

const (
	// PairOverhead is the size of a pair struct.
	PairOverhead = 64
	// BlockSize is the unit in which a Buffer allocates memory.
	BlockSize = 64 << 10
)

func (b *Buffer) Add(p Pair) {
	b.Size += p.Size() + PairOverhead
	if p.Size() > BlockSize/8 {
		p.Key, p.Value = bytes.Clone(p.Key), bytes.Clone(p.Value)
	} else {
		if p.Size() > cap(b.block)-len(b.block) {
			b.block = make([]byte, 0, BlockSize)
		}
		start, middle := len(b.block), len(b.block)+len(p.Key)
		b.block = append(append(b.block, p.Key...), p.Value...)
		p.Key, p.Value = b.block[start:middle], b.block[middle:]
	}
	b.Pairs = append(b.Pairs, p)
}
