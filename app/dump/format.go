package dump

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"math"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/internal/jsonbytes"
	"github.com/tikvx/tikvx/ports"
)

// Version is the version of the format that [Write] writes, and the newest that [Load] reads.
const Version = 1

// The largest key, and the largest key with its value, that a dump can hold. A transaction writes no longer key, and a
// line stays shorter than 2 GiB.
const (
	maxKeySize  = buffer.MaxKeySize
	maxPairSize = math.MaxInt32 / 8
)

// Header is the first line of a dump.
type Header struct {
	// Version is the version of the format.
	Version int
	// Raw is set for raw keys. A dump of raw keys is not a snapshot.
	Raw bool
	// TTLs is set if raw pairs were dumped with their times of expiry.
	TTLs bool
	// Range is the key range that was dumped.
	Range app.KeyRange
	// Timestamp is the read timestamp. For raw keys it is the time at which the dump began.
	Timestamp ports.Timestamp
}

// The members that mark the first and the last line.
const (
	headerMember  = "tikvx_dump"
	trailerMember = "tikvx_dump_end"
)

// kindName returns the value of the member "keys".
func kindName(raw bool) string {
	if raw {
		return "raw"
	}
	return "transactional"
}

func appendHeader(dst []byte, h *Header) []byte {
	dst = fmt.Appendf(dst, `{"%s":%d,"keys":"%s",`, headerMember, h.Version, kindName(h.Raw))
	dst = append(jsonbytes.AppendMember(dst, "from", h.Range.Start), ',')
	dst = jsonbytes.AppendMember(dst, "to", h.Range.End)
	dst = fmt.Appendf(dst, `,"timestamp":"%d","time":"%s","snapshot":%t`,
		uint64(h.Timestamp), h.Timestamp.Time().UTC().Format(time.RFC3339), !h.Raw)
	if h.Raw {
		dst = fmt.Appendf(dst, `,"ttls":%t`, h.TTLs)
	}
	return append(dst, "}\n"...)
}

// parseHeader reads a first line. It ignores unknown members, which later releases may add.
func parseHeader(o object) (*Header, error) {
	var h Header
	if json.Unmarshal(o[headerMember], &h.Version) != nil || h.Version < 1 {
		return nil, errors.New("the version of the dump is not a positive number")
	}
	if h.Version > Version {
		return nil, fmt.Errorf("the dump has version %d, and this release reads up to version %d", h.Version, Version)
	}
	var kind, timestamp string
	if json.Unmarshal(o["keys"], &kind) != nil || kind != kindName(true) && kind != kindName(false) {
		return nil, errors.New(`"keys" is neither "transactional" nor "raw"`)
	}
	h.Raw, h.TTLs = kind == kindName(true), string(o["ttls"]) == "true"
	_ = json.Unmarshal(o["timestamp"], &timestamp) // an empty string is rejected below
	ts, err := strconv.ParseUint(timestamp, 10, 64)
	if err != nil {
		return nil, errors.New(`"timestamp" is not a string of digits`)
	}
	h.Timestamp = ports.Timestamp(ts)
	if h.Range.Start, err = o.bytes("from"); err != nil {
		return nil, err
	}
	if h.Range.End, err = o.bytes("to"); err != nil {
		return nil, err
	}
	if isReversed(h.Range) {
		return nil, errors.New("the range of the dump ends before its start")
	}
	return &h, nil
}

func isReversed(r app.KeyRange) bool { return len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0 }

// checksum counts and hashes a sequence of pairs. It covers the bytes of keys and values and the times of expiry, so it
// does not depend on escapes, text encoding, line endings or compression.
type checksum struct {
	count int64
	hash  hash.Hash
	// pending holds bytes that are not hashed yet. Hashing is faster in large pieces.
	pending []byte
}

// hashPiece is the size from which bytes are hashed.
const hashPiece = 8 << 10

func newChecksum() *checksum { return &checksum{hash: sha256.New()} }

func (c *checksum) add(p *pair) {
	c.count++
	c.pending = append(binary.BigEndian.AppendUint32(c.pending, uint32(len(p.key))), p.key...)
	c.pending = binary.BigEndian.AppendUint32(c.pending, uint32(len(p.value)))
	if len(p.value) < hashPiece {
		c.pending = append(c.pending, p.value...)
	} else {
		c.flush()
		c.hash.Write(p.value)
	}
	c.pending = binary.BigEndian.AppendUint64(c.pending, uint64(p.expires))
	if len(c.pending) >= hashPiece {
		c.flush()
	}
}

func (c *checksum) flush() {
	c.hash.Write(c.pending)
	c.pending = c.pending[:0]
}

// text returns the checksum as the last line has it.
func (c *checksum) text() string {
	c.flush()
	return "sha256:" + hex.EncodeToString(c.hash.Sum(nil))
}

func appendTrailer(dst []byte, c *checksum) []byte {
	return fmt.Appendf(dst, `{"%s":true,"count":%d,"checksum":"%s"}`+"\n", trailerMember, c.count, c.text())
}

// checkTrailer compares a last line with the pairs that preceded it.
func checkTrailer(o object, c *checksum) error {
	var count int64
	var sum string
	switch {
	case json.Unmarshal(o["count"], &count) != nil || json.Unmarshal(o["checksum"], &sum) != nil:
		return fmt.Errorf("%w: its last line has no count or no checksum", ErrChecksum)
	case count != c.count:
		return fmt.Errorf("%w: it has %d keys, and its last line has the count %d", ErrChecksum, c.count, count)
	case sum != c.text():
		return fmt.Errorf("%w: the checksum does not match", ErrChecksum)
	}
	return nil
}
