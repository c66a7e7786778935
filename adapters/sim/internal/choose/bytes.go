package choose

// Bytes is a chooser that reads its decisions from a fuzzer's input. After the last byte every choice is 0, so shorter
// inputs inject fewer faults. A fault site reads one byte to decide whether to inject a fault and, if it does, another
// to select the fault. Other sites read one byte, or two if there are more than 256 alternatives.
type Bytes struct {
	rest []byte
}

// NewBytes returns a chooser that reads the bytes.
func NewBytes(bytes []byte) *Bytes { return &Bytes{rest: bytes} }

// Choose implements [Chooser].
func (b *Bytes) Choose(site Site, n int) int {
	x := b.next()
	if siteFaults[site] != 0 {
		if x < 0xf0 {
			return 0
		}
		return 1 + b.next()%(n-1)
	}
	if n > 1<<8 {
		x = x<<8 | b.next()
	}
	return x % n
}

// next returns the next byte, or 0 after the end of the input.
func (b *Bytes) next() int {
	if len(b.rest) == 0 {
		return 0
	}
	x := b.rest[0]
	b.rest = b.rest[1:]
	return int(x)
}
