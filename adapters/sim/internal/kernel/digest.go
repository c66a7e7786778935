package kernel

import "encoding/binary"

// Digest is a running hash of a simulation's events. It is cheap and platform-independent, but not cryptographic.
type Digest uint64

// Start is the initial value of a digest.
const Start Digest = 0xcbf29ce484222325

const prime = 0x9e3779b97f4a7c15

// Add adds a number.
func (d *Digest) Add(v uint64) { *d = d.mix(v) }

func (d Digest) mix(v uint64) Digest {
	x := (uint64(d) ^ v) * prime
	return Digest(x ^ x>>29)
}

// Bytes adds a byte string, and its length.
func (d *Digest) Bytes(b []byte) {
	d.Add(uint64(len(b)))
	for len(b) >= 8 {
		d.Add(binary.LittleEndian.Uint64(b))
		b = b[8:]
	}
	var rest [8]byte
	copy(rest[:], b)
	d.Add(binary.LittleEndian.Uint64(rest[:]))
}
