// Package feedrecord declares what a feed stores: its record, and the list of its effects. Package app/feed writes both
// and specifies their format. Dumps, loads, backups and administration read them.
package feedrecord

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"

	"github.com/tikvx/tikvx/ports"
)

// Version is the version of both formats.
const Version = 1

// Restoring stands in for a record while a load restores the feed. No release runs a feed with this value.
const Restoring = `{"tikvx_feed_restoring":1}`

// Record is the value of a feed's key. It cannot get further members, because earlier releases would reject it.
type Record struct {
	Version int `json:"tikvx_feed"`
	Source
	Created ports.Timestamp `json:"created,string"`
	Position
}

// Source is where a feed's changes come from.
type Source struct {
	Home
	Start Key `json:"start_hex"`
	End   Key `json:"end_hex"`
}

// Home is the cluster and the keyspace in which a feed was created. It cannot run anywhere else.
type Home struct {
	Cluster  uint64           `json:"cluster,string"`
	Keyspace ports.KeyspaceID `json:"keyspace"`
}

// Range returns the range that the feed follows.
func (s Source) Range() ports.KeyRange {
	return ports.KeyRange{Start: []byte(s.Start), End: []byte(s.End)}
}

// Position is a place between two changes. Transactions can share a commit timestamp, so it has a start timestamp too.
type Position struct {
	Through  ports.Timestamp `json:"through,string"`
	Existing bool            `json:"existing"`
	StartTS  ports.Timestamp `json:"next_start_ts,string"`
	Key      Key             `json:"next_key_hex"`
}

// IsBefore reports whether a feed reaches p before q.
func (p Position) IsBefore(q Position) bool {
	if p.Through == q.Through && p.Existing != q.Existing {
		return p.Existing
	}
	return cmp.Or(cmp.Compare(p.Through, q.Through), cmp.Compare(p.StartTS, q.StartTS), cmp.Compare(p.Key, q.Key)) < 0
}

// Key is a key that JSON shows in hexadecimal.
type Key string

// MarshalText implements [encoding.TextMarshaler].
func (k Key) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, []byte(k)), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (k *Key) UnmarshalText(text []byte) error {
	decoded, err := hex.AppendDecode(nil, text)
	*k = Key(decoded)
	return err
}

// Encode returns the stored form of a record.
func (r *Record) Encode() []byte {
	value, _ := json.Marshal(r) // no field can fail
	return value
}

// Decode accepts only what [Record.Encode] writes, so that no other data passes for a record.
func Decode(value []byte) (r Record, ok bool) {
	if json.Unmarshal(value, &r) != nil || r.Version != Version || !bytes.Equal(r.Encode(), value) {
		return Record{}, false
	}
	return r, true
}
