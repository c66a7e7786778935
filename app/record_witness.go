package app

import (
	"errors"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// followTxn returns the list in which the client's [record.Witness] keeps a new transaction's reads, or nil.
func (c *Client) followTxn(startTS ports.Timestamp) *record.Reads {
	if c.settings.readWitness == nil {
		return nil
	}
	return c.settings.readWitness.Follow(startTS)
}

// witnessKey records a read of one key. Unless withValue is set, the read has shown only whether the key exists.
func witnessKey(reads *record.Reads, key, value []byte, found, withValue bool) {
	switch {
	case reads == nil:
	case withValue:
		reads.Value(key, value, found)
	default:
		reads.Existence(key, found)
	}
}

// witnessGet records the result of a read of one key's value.
func (s *Snapshot) witnessGet(key, value []byte, err error) {
	if s.witnessed != nil && (err == nil || errors.Is(err, ErrNotFound)) {
		s.witnessed.Value(key, value, err == nil)
	}
}

// witnessPairs records a batch read of keys whose result is pairs. A key that pairs lacks is recorded as absent.
func (s *Snapshot) witnessPairs(keys [][]byte, pairs Pairs, err error) {
	if s.witnessed == nil || err != nil {
		return
	}
	for _, k := range keys {
		value, err := pairs.Get(k)
		s.witnessGet(k, value, err)
	}
}

// witnessVersions is witnessPairs for a read whose result is versions.
func (s *Snapshot) witnessVersions(keys [][]byte, versions []Version, err error) {
	if s.witnessed == nil {
		return
	}
	pairs := make(Pairs, len(versions))
	for i, v := range versions {
		pairs[i] = KV{Key: v.Key, Value: v.Value}
	}
	s.witnessPairs(keys, pairs, err)
}

// witness makes the scan add its results to reads, which may be nil. own holds the transaction's writes.
func (s *scan) witness(reads *record.Reads, own buffer.View) {
	if reads != nil {
		s.witnessed = reads.Scan(s.settings.keyRange, own, s.settings.reverse, s.settings.sampleStep > 1)
	}
}

// witnessCommit ends the recording of reads when a commit begins. It first records what the transaction assumes about
// stored data, as if it had read that: the entries of the write buffer that the commit only checks or omits, and strict
// assertions.
func (t *Txn) witnessCommit() {
	reads := t.witnessed
	if reads == nil {
		return
	}
	writes := t.buffer.View()
	for c := writes.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		switch {
		case c.Deleted() && (c.Inserted() || c.Omitted()):
			reads.Existence(c.Key(), false)
		case c.Omitted():
			reads.Value(c.Key(), c.Value(), true)
		}
	}
	if t.checks != nil && t.assertionLevel() == ports.AssertionsStrict {
		assertions := t.checks.assertions.View()
		for c := assertions.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
			reads.Existence(c.Key(), !c.Deleted())
		}
	}
	reads.Freeze()
}
