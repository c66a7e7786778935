package key

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/tikvx/tikvx/ports/enum"
)

// ErrMalformed reports a key that was not written by [AppendMemcomparable].
var ErrMalformed = errors.New("malformed memcomparable key")

// Mode is the kind of user keys, which determines how they are stored.
type Mode uint8

// The modes. Without keyspaces a cluster can hold both kinds of keys, but a client uses only one.
const (
	// Txn: requests carry plain keys, and region boundaries are memcomparable-encoded.
	Txn Mode = iota
	// Raw: keys and region boundaries are plain. In a [Keyspace], boundaries are encoded as in Txn.
	Raw
)

// String implements [fmt.Stringer].
func (m Mode) String() string { return enum.Name(m, "Mode", []string{Txn: "txn", Raw: "raw"}) }

// Codec translates between user keys and PD's key space, in which region boundaries are expressed. It also adds the
// keyspace prefix to requests and removes it from replies. The zero Codec is for transactional keys.
type Codec struct {
	Mode Mode
	// Longest is the maximum length in bytes of a stored transactional key, including its prefix. 0 means
	// [DefaultLongest].
	Longest int
	// Keyspace is the keyspace of the user keys, or nil for API v1.
	Keyspace *Keyspace
}

// DefaultLongest is the maximum length in bytes of a transactional key under TiKV's default limit
// (storage.max-key-size, 8 KiB), which applies to the encoded form.
const DefaultLongest = 7279

// AboveAll returns a user key that is greater than every stored key. The start of a range can be greater still; see
// [Codec.Bounded].
func (c Codec) AboveAll() []byte {
	return bytes.Repeat([]byte{0xFF}, cmp.Or(c.Longest, DefaultLongest)+1)
}

// RegionKey appends the key in PD's key space.
func (c Codec) RegionKey(dst, user []byte) []byte {
	if c.Keyspace != nil {
		return appendPrefixed(dst, c.prefix(), user)
	}
	switch c.Mode {
	case Txn:
		return AppendMemcomparable(dst, user)
	case Raw:
		return append(dst, user...)
	}
	return dst
}

// RegionBound appends the end of a range in PD's key space. An unbounded end stays empty, or becomes the end of the
// keyspace.
func (c Codec) RegionBound(dst, user []byte) []byte {
	switch {
	case len(user) > 0:
		return c.RegionKey(dst, user)
	case c.Keyspace != nil:
		return AppendMemcomparable(dst, c.keyspaceEnd())
	}
	return dst
}

// UserBound appends the smallest user key that is not below a region boundary. An unbounded (empty) boundary stays
// empty. A boundary can be any byte string (pd-ctl, a restored backup, raw keys next to transactional ones), and such a
// user key always exists. Keys cannot be empty, so a boundary below every key yields the smallest key instead of an
// empty bound. The exception is raw keys in a keyspace, which can be empty. A boundary past the keyspace yields an
// empty bound.
func (c Codec) UserBound(dst, bound []byte) []byte {
	if len(bound) == 0 {
		return dst
	}
	if c.Keyspace != nil {
		start := len(dst)
		return c.toUserKey(appendAtLeast(dst, bound), start)
	}
	switch c.Mode {
	case Txn:
		start := len(dst)
		dst = appendAtLeast(dst, bound)
		if len(dst) == start {
			dst = append(dst, 0)
		}
		return dst
	case Raw:
		return append(dst, bound...)
	}
	return dst
}

// UserEnd appends the end key of a user key range that contains exactly the stored keys below a region boundary. An
// unbounded (empty) boundary stays empty.
//
// TiKV rejects a scan that extends past its region (src/storage/txn/store.rs: verify_range). If the boundary is a
// complete encoded key, the result is that key. Otherwise the result is longer than any stored key and does not exceed
// the boundary in PD's key space. There is one exception: a result that ends in a zero byte exceeds such a boundary.
// The key without that zero is the greatest key below the boundary, and no key lies between the two.
func (c Codec) UserEnd(dst, bound []byte) []byte {
	start := len(dst)
	if c.Keyspace != nil && len(bound) > 0 {
		return c.toUserKey(c.endAtMost(appendAtLeast(dst, bound), bound, start), start)
	}
	dst = c.UserBound(dst, bound)
	if c.Mode != Txn {
		return dst
	}
	return c.endAtMost(dst, bound, start)
}

// endAtMost lowers the end key dst[start:] so that its encoding does not exceed bound, if that is possible.
func (c Codec) endAtMost(dst, bound []byte, start int) []byte {
	end := dst[start:]
	last := len(end) - 1
	if len(end) == 0 || isEncodingOf(bound, end) || end[last] == 0 {
		return dst
	}
	end[last]--
	for longest := cmp.Or(c.Longest, DefaultLongest); len(dst)-start <= longest; {
		dst = append(dst, 0xFF)
	}
	return dst
}
