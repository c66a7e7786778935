package app

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"

	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// WithRecord lets the client record what transactions read and write, and what became of them, for the command "tikvx
// audit": it reads the records of all clients of a cluster and reports whether isolation held. Keys and values are
// stored as hashes, so that one who can guess a value can check the guess.
//
// A record has the given share of all keys, from 0 to 1. The clients select the same keys; give all the same share. 0
// records nothing. The default is no record.
//
// Write is called with whole lines, by one goroutine at a time, and no call waits for it. If it fails, or falls behind
// by 16 MiB, the record ends there and the client's log has a warning. Each client needs a writer of its own. It may
// continue the file of a process that has ended. [Client.Close] writes the end of the record; close the file after it.
func WithRecord(w io.Writer, share float64) ClientOption { return recordOption{w, share} }

type recordOption struct {
	to    io.Writer
	share float64
}

func (o recordOption) applyClient(s *clientSettings) { s.record = o }

// wrong says what is wrong with the option, "" if nothing is.
func (o recordOption) wrong() string {
	if _, ok := record.ShareOf(o.share); !ok {
		return "the share is not between 0 and 1"
	}
	if o.to == nil && o.share > 0 {
		return "nil"
	}
	return ""
}

// openRecord returns the record of a client, nil if it has none.
func (c *Client) openRecord(o recordOption) *record.Log {
	share, _ := record.ShareOf(o.share)
	if share == 0 {
		return nil
	}
	return record.NewLog(record.Config{
		To: o.to, Share: share, Prefix: c.codec(key.Txn).Prefix(), Newest: c.driver.Reached,
		Direct: c.settings.host.Direct,
		Cluster: func() uint64 {
			if c.cluster == nil {
				return 0
			}
			return c.cluster.ClusterID()
		},
		Failed: func(err error) {
			if c.settings.logger != nil {
				c.settings.logger.LogAttrs(context.Background(), slog.LevelWarn, "the record for audits is incomplete",
					slog.String("reason", err.Error()))
			}
		},
	})
}

// records reports whether reads of the snapshot are recorded: those that return the newest version at their timestamp.
func (s *Snapshot) records() bool {
	l := s.client.record
	if l == nil {
		return false
	}
	if s.options.isolation != ports.IsolationSI || s.ts == ports.MaxTimestamp {
		l.Skip()
		return false
	}
	return true
}

// recordGet records what a read of one key has returned.
func (s *Snapshot) recordGet(key, value []byte, err error) {
	if err != nil && !errors.Is(err, ErrNotFound) || !s.records() {
		return
	}
	if h, ok := s.client.record.Selects(key); ok {
		found := record.Absent
		if err == nil {
			found = record.ValueOf(value)
		}
		s.client.record.Add(record.Read, []record.Pair{{Key: h, Value: found}}, s.ts)
	}
}

// recordBatch records what a read of sorted keys has found, also in key order.
func (s *Snapshot) recordBatch(keys [][]byte, found []ports.KV) {
	if !s.records() {
		return
	}
	var pairs []record.Pair
	for _, k := range keys {
		var kv *ports.KV
		if len(found) > 0 && bytes.Equal(found[0].Key, k) {
			kv, found = &found[0], found[1:]
		}
		h, ok := s.client.record.Selects(k)
		switch {
		case !ok:
		case kv == nil:
			pairs = append(pairs, record.Pair{Key: h, Value: record.Absent})
		default:
			pairs = append(pairs, record.Pair{Key: h, Value: record.ValueOf(kv.Value)})
		}
	}
	s.recordRead(pairs)
}

// recordPage records the pairs of a page, and the known keys that it lacks. The page has read run.rest up to left.
// An empty page that is not the last is recorded with the next one, whose check of the safe point holds for both.
func (s *Snapshot) recordPage(found []ports.KV, run *scan, left ports.KeyRange, more bool) {
	if !s.records() {
		return
	}
	before := run.rest
	if run.unrecorded != nil {
		before, run.unrecorded = *run.unrecorded, nil
	}
	if len(found) == 0 && more {
		kept := cloneRange(before)
		run.unrecorded = &kept
		return
	}
	var pairs []record.Pair
	for i := range found {
		h, ok := s.client.record.Selects(found[i].Key)
		switch {
		case !ok:
		case run.settings.keysOnly:
			pairs = append(pairs, record.Pair{Key: h, Value: record.Present})
		default:
			pairs = append(pairs, record.Pair{Key: h, Value: record.ValueOf(found[i].Value)})
		}
	}
	if run.settings.step <= 1 { // a sample leaves keys out
		pairs = s.client.record.Missing(pairs, covered(before, left, more, run.settings.reverse), s.ts)
	}
	s.recordRead(pairs)
}

func (s *Snapshot) recordRead(pairs []record.Pair) {
	if pairs != nil {
		s.client.record.Add(record.Read, pairs, s.ts)
	}
}

// recordLocks records keys that were locked at a timestamp, and what was found there.
func (t *Txn) recordLocks(p *txn.AcquireParams, found []txn.Held, at ports.Timestamp) {
	l := t.snapshot.client.record
	if l == nil {
		return
	}
	var pairs []record.Pair
	for i, k := range p.Keys {
		h, ok := l.Selects(k)
		switch {
		case !ok, p.OnlyIfExists && !found[i].Exists:
		case !p.Values:
			pairs = append(pairs, record.Pair{Key: h, Value: record.Unseen})
		case found[i].Exists:
			pairs = append(pairs, record.Pair{Key: h, Value: record.ValueOf(found[i].Value)})
		default:
			pairs = append(pairs, record.Pair{Key: h, Value: record.Absent})
		}
	}
	if pairs != nil {
		t.recorded.Store(true)
		l.Add(record.Locked, pairs, t.start, at)
	}
}

// recordWrites records what a transaction is about to commit, and the keys that it has locked.
func (t *Txn) recordWrites(b *buffer.Buffer, locked [][]byte) {
	l := t.snapshot.client.record
	if l == nil {
		return
	}
	var pairs []record.Pair
	v := b.View()
	for c := v.Ascend(ports.KeyRange{}); c.Valid(); c.Next() {
		h, ok := l.Selects(c.Key())
		switch {
		case !ok, c.Deleted() && c.Inserted(): // the key is only checked
		case c.Deleted():
			pairs = append(pairs, record.Pair{Key: h, Value: record.Absent})
		default:
			pairs = append(pairs, record.Pair{Key: h, Value: record.ValueOf(c.Value())})
		}
	}
	for _, k := range locked {
		_, written := b.Get(k)
		if h, ok := l.Selects(k); ok && written == buffer.Absent {
			pairs = append(pairs, record.Pair{Key: h, Value: record.Unseen})
		}
	}
	if pairs != nil {
		t.recorded.Store(true)
		l.Add(record.Written, pairs, t.start)
	}
}

// recordChange records that data changes without a transaction. It returns a function to call at the end.
func (c *Client) recordChange() func() {
	if c.record == nil {
		return func() {}
	}
	note := func() { c.record.Add(record.Changed, nil, c.driver.Reached()) }
	note()
	return note
}

// recordOutcome records what became of the transaction, if the record has anything of it.
func (t *Txn) recordOutcome(outcome Outcome, commit ports.Timestamp) {
	if t.recorded.Load() {
		t.snapshot.client.recordOutcome(t.start, outcome, commit)
	}
}

func (c *Client) recordOutcome(start ports.Timestamp, outcome Outcome, commit ports.Timestamp) {
	switch {
	case c.record == nil:
	case outcome == Committed:
		c.record.Add(record.Committed, nil, start, commit)
	case outcome == Aborted:
		c.record.Add(record.Aborted, nil, start)
	default:
		c.record.Add(record.Unknown, nil, start, c.driver.Reached())
	}
}
