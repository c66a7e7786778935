package measure

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
)

// Keys is the number of keys that are loaded and read. ValueSize is the size of every value in bytes. BatchSize is the
// number of keys in a batch get.
const (
	Keys      = 10_000
	ValueSize = 100
	BatchSize = 100
)

// Key returns the i-th loaded key.
func Key(i int) []byte { return fmt.Appendf(nil, "bench/%08d", i) }

// SpreadRegions is the number of regions that the keys of [SpreadKeys] are divided among.
const SpreadRegions = 16

// SpreadSuffix ends the name of an operation that uses [SpreadKeys].
const SpreadSuffix = "-16"

// SpreadKeys returns a second set of [Keys] keys, in order.
func SpreadKeys() Loaded {
	keys := make(Loaded, Keys)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "spread/%08d", i)
	}
	return keys
}

// Loaded holds the loaded keys. They are built in advance, so that building them is not measured.
type Loaded [][]byte

// LoadedKeys returns the loaded keys in order.
func LoadedKeys() Loaded {
	keys := make(Loaded, Keys)
	for i := range keys {
		keys[i] = Key(i)
	}
	return keys
}

// One returns a random key.
func (l Loaded) One(random *rand.Rand) []byte { return l[random.IntN(len(l))] }

// Batch returns the random keys of one batch get.
func (l Loaded) Batch(random *rand.Rand) [][]byte {
	batch := make([][]byte, BatchSize)
	for i := range batch {
		batch[i] = l.One(random)
	}
	return batch
}

// PairSource returns the two keys of a worker's next update.
type PairSource func(random *rand.Rand, worker int) [2][]byte

// Pairs returns a source of adjacent loaded keys. It takes them in turn, so that concurrent updates do not conflict.
func (l Loaded) Pairs() PairSource {
	var turn atomic.Int64
	return func(*rand.Rand, int) [2][]byte { return [2][]byte(l[2*(turn.Add(1)%int64(len(l)/2)):]) }
}

// ZipfPairs returns a source of two different keys among the first 1,000, which it draws by Zipf's law with the
// exponent 1.1.
func (l Loaded) ZipfPairs() PairSource {
	return func(random *rand.Rand, _ int) [2][]byte {
		zipf := rand.NewZipf(random, 1.1, 1, 999)
		from, to := zipf.Uint64(), zipf.Uint64()
		for from == to {
			to = zipf.Uint64()
		}
		return [2][]byte{l[from], l[to]}
	}
}

// Bounds returns the first key of each of [SpreadRegions] equal parts.
func (l Loaded) Bounds() (bounds [][]byte) {
	for i := range SpreadRegions {
		bounds = append(bounds, l[i*len(l)/SpreadRegions])
	}
	return bounds
}

// HotKey returns the key that all workers write.
func HotKey() []byte { return []byte("put/hot") }

// Incremented returns the next value of a counter, which may be empty.
func Incremented(value []byte) []byte {
	n, _ := strconv.Atoi(string(value))
	return strconv.AppendInt(nil, int64(n)+1, 10)
}

// OwnKey returns a random key that only this worker writes, so that the benchmark has no write conflicts.
func OwnKey(random *rand.Rand, worker int) []byte {
	return fmt.Appendf(nil, "put/%04d/%06d", worker, random.IntN(1000))
}

// OwnPair returns two adjacent keys that only this worker writes.
func OwnPair(random *rand.Rand, worker int) [2][]byte {
	second := append(OwnKey(random, worker), '+')
	return [2][]byte{slices.Clip(second[:len(second)-1]), second}
}

// Value returns a new value.
func Value() []byte { return bytes.Repeat([]byte{'v'}, ValueSize) }
