package simtest

import (
	"bytes"
	"fmt"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app/record"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/ports"
)

// readWitness is the hook through which a client reports the reads of its transactions.
type readWitness struct {
	w      *World
	client *client
	// mu guards txns, because client calls can run concurrently once the scheduler is closing.
	mu   sync.Mutex
	txns []serializedTxn
}

var _ record.Witness = (*readWitness)(nil)

// serializedTxn is a serializable transaction that has called Commit. at is the timestamp at which it is serialized, or
// 0 for its commit_ts.
type serializedTxn struct {
	start, at ports.Timestamp
	reads     *serial.ReadSet
}

// Serialized implements [record.Witness].
func (r *readWitness) Serialized(start, at ports.Timestamp, reads *serial.ReadSet) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.txns = append(r.txns, serializedTxn{start, at, reads})
}

// checkSerializable fails the run if a serializable transaction has committed although the stores' data at its
// timestamp contradicts one of its reads. Call it when the clients are closed.
func (w *World) checkSerializable() {
	var stored *storedData
	for _, c := range w.clients {
		c.witness.mu.Lock()
		txns := c.witness.txns
		c.witness.mu.Unlock()
		for _, t := range txns {
			if stored == nil {
				stored = indexData(w.sim.Engine())
			}
			if wrong := stored.check(t, c.codec()); wrong != "" {
				w.failAt("", "violation", "%s: %s", c.name, wrong)
				return
			}
		}
	}
}

// storedData holds the transactional keys of a cluster in order, and maps each transaction's start_ts to its commit_ts.
type storedData struct {
	engine  *mvcc.Engine
	keys    [][]byte
	commits map[ports.Timestamp]ports.Timestamp
}

func indexData(e *mvcc.Engine) *storedData {
	d := &storedData{engine: e, commits: map[ports.Timestamp]ports.Timestamp{}}
	e.Walk(func(key []byte, _ *mvcc.Lock, writes []mvcc.Write) bool {
		d.keys = append(d.keys, bytes.Clone(key))
		for i := range writes {
			if w := &writes[i]; w.Kind != ports.KindRollback {
				d.commits[w.StartTS] = w.CommitTS
			}
		}
		return true
	})
	return d
}

// check returns the violation of a transaction, if any. It skips the transaction if GC or a deletion has removed the
// data at its timestamp, or if its reads depend on an async commit that is still undecided.
func (d *storedData) check(t serializedTxn, codec key.Codec) string {
	if t.at == 0 {
		t.at = d.commits[t.start]
	}
	if t.at == 0 || t.at < d.engine.IntactFrom() {
		return ""
	}
	decided := true
	change, same := t.reads.Verify(func(r ports.KeyRange) (pairs []ports.KV) {
		r = codec.Stored(r)
		first, _ := slices.BinarySearchFunc(d.keys, r.Start, bytes.Compare)
		for i := first; i < len(d.keys) && r.Contains(d.keys[i]); i++ {
			value, found, known := d.visible(d.keys[i], t)
			if decided = decided && known; found {
				pairs = append(pairs, ports.KV{Key: d.keys[i][len(codec.Prefix()):], Value: value})
			}
		}
		return pairs
	})
	if same || !decided {
		return ""
	}
	what := fmt.Sprintf("%q", change.Key)
	if change.Key == nil {
		what = fmt.Sprintf("[%q, %q)", change.Range.Start, change.Range.End)
	}
	return fmt.Sprintf("the serializable transaction %d has run at %d, where its read of %s is not true", t.start, t.at,
		what)
}

// visible returns a key's version at the timestamp of t, ignoring t's own write. The lock of a committed transaction
// counts as a version. known is false if an undecided async commit has locked the key.
func (d *storedData) visible(key []byte, t serializedTxn) (value []byte, found, known bool) {
	changes := func(kind ports.LockKind) bool { return kind == ports.KindPut || kind == ports.KindDelete }
	if l := d.engine.Lock(key); l != nil && l.StartTS != t.start && changes(l.Kind) {
		switch commit := d.commits[l.StartTS]; {
		case commit != 0 && commit <= t.at:
			return l.Value, l.Kind == ports.KindPut, true
		case commit == 0 && l.AsyncCommit && l.MinCommitTS <= t.at:
			return nil, false, false
		}
	}
	writes := d.engine.Writes(key)
	for i := len(writes) - 1; i >= 0; i-- {
		if w := &writes[i]; w.CommitTS <= t.at && w.StartTS != t.start && changes(w.Kind) {
			return w.Value, w.Kind == ports.KindPut, true
		}
	}
	return nil, false, true
}
