package dump

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// pair is a key with its value.
type pair struct {
	key, value []byte
	// expires is the time at which a raw pair expires, in seconds since 1970, or 0 if it never does.
	expires int64
	// line is the line of the input on which the pair begins.
	line int
}

func (p *pair) size() int { return len(p.key) + len(p.value) }

// source is a sequence of pairs.
type source interface {
	// next returns the next pair, or io.EOF after the last one. The pair's slices are valid until the next call. A
	// defect of the input is a [*FormatError].
	next() (pair, error)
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

// clusterClock is PD's clock. It converts between TTLs and times of expiry, so that the local clock may be wrong.
type clusterClock struct{ cluster, local time.Time }

// newClock returns the clock on which the current time is that of now.
func newClock(now ports.Timestamp) clusterClock {
	return clusterClock{cluster: now.Time(), local: time.Now()}
}

// now returns the current time in seconds since 1970.
func (c *clusterClock) now() int64 { return c.cluster.Add(time.Since(c.local)).Unix() }
