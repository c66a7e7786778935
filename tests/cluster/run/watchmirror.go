package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// mirror is a copy of the watched bank. Only position and measures may be used while follow runs.
type mirror struct {
	client *tikvx.Client
	// resumes makes the mirror end its watch after each batch with changes, and start a new one from its position.
	resumes bool
	start   tikvx.Timestamp
	through atomic.Uint64
	pairs   map[string]string
	// copies maps each Through to the pairs at that timestamp. They are compared with scans only at the end, because a
	// scan would resolve the locks that the watch must resolve.
	copies map[tikvx.Timestamp]map[string]string
	// received counts how often the watch has delivered each version.
	received map[keyVersion]int
	wrong    []string
	// While measures is set, delays collects the time between each change's commit and its arrival.
	measures atomic.Bool
	delays   []time.Duration
	// afterTxn, if not nil, checks the pairs after each transaction.
	afterTxn func(at tikvx.Timestamp)
}

type keyVersion struct {
	key      string
	commitTS tikvx.Timestamp
}

// emptyMirror returns a mirror that needs a snapshot.
func emptyMirror(client *tikvx.Client) *mirror {
	return &mirror{client: client, copies: map[tikvx.Timestamp]map[string]string{}, received: map[keyVersion]int{}}
}

// newMirror returns a mirror of the current pairs.
func newMirror(ctx context.Context, client *tikvx.Client, resumes bool) (m *mirror, err error) {
	m = emptyMirror(client)
	m.resumes = resumes
	m.start, err = client.Timestamp(ctx)
	if err != nil {
		return nil, err
	}
	m.through.Store(uint64(m.start))
	m.pairs, err = m.scan(ctx, m.start)
	return m, err
}

func (m *mirror) String() string {
	if m.resumes {
		return "the resuming mirror"
	}
	return "the steady mirror"
}

func (m *mirror) position() tikvx.Timestamp { return tikvx.Timestamp(m.through.Load()) }

// failf records the first few violations.
func (m *mirror) failf(format string, args ...any) {
	if len(m.wrong) < 10 {
		m.wrong = append(m.wrong, m.String()+": "+fmt.Sprintf(format, args...))
	}
}

func (m *mirror) scan(ctx context.Context, at tikvx.Timestamp) (map[string]string, error) {
	pairs := map[string]string{}
	for kv, err := range m.client.SnapshotAt(at).Scan(ctx, tikvx.Range(watchedRange.Start, watchedRange.End)) {
		if err != nil {
			return nil, err
		}
		pairs[string(kv.Key)] = string(kv.Value)
	}
	return pairs, nil
}

// follow applies the changes until ctx ends or the watch fails.
func (m *mirror) follow(ctx context.Context) error {
	for ctx.Err() == nil {
		for batch, err := range m.client.Watch(ctx, watchedRange, m.position()) {
			if err != nil {
				return fmt.Errorf("%v: %w", m, err)
			}
			m.apply(batch)
			if m.resumes && len(batch.Changes) > 0 {
				break
			}
		}
	}
	return nil
}

// apply applies a batch. It checks the order and the previous values, and the bank's sum after each transaction.
func (m *mirror) apply(batch tikvx.WatchBatch) {
	if batch.Through < m.position() {
		m.failf("Through goes back from %d to %d", m.position(), batch.Through)
	}
	for i, c := range batch.Changes {
		key := string(c.Key)
		m.received[keyVersion{key, c.CommitTS}]++
		if m.measures.Load() {
			m.delays = append(m.delays, time.Since(c.CommitTS.Time()))
		}
		if c.CommitTS <= m.position() || c.CommitTS > batch.Through {
			m.failf("%s at %d is in the batch from %d to %d", key, c.CommitTS, m.position(), batch.Through)
		}
		if string(c.Previous) != m.pairs[key] {
			m.failf("%s at %d has the previous value %q, not %q", key, c.CommitTS, c.Previous, m.pairs[key])
		}
		m.pairs[key] = string(c.Value)
		if c.Deleted {
			delete(m.pairs, key)
		}
		if i+1 < len(batch.Changes) {
			next := batch.Changes[i+1]
			byTxn := cmp.Or(cmp.Compare(c.CommitTS, next.CommitTS), cmp.Compare(c.StartTS, next.StartTS))
			if cmp.Or(byTxn, bytes.Compare(c.Key, next.Key)) >= 0 {
				m.failf("%s at %d comes before %s at %d", key, c.CommitTS, next.Key, next.CommitTS)
			}
			if byTxn == 0 {
				continue
			}
		}
		m.checkTxn(c.CommitTS)
	}
	m.copies[batch.Through] = maps.Clone(m.pairs)
	m.through.Store(uint64(batch.Through))
}

// applySnapshot applies a batch of a snapshot from Follow.
func (m *mirror) applySnapshot(batch tikvx.WatchBatch) {
	if batch.Reset {
		m.pairs = map[string]string{}
	}
	for _, c := range batch.Changes {
		m.pairs[string(c.Key)] = string(c.Value)
	}
	if batch.Through == 0 {
		return
	}
	if batch.Through < m.position() {
		m.failf("a snapshot goes back from %d to %d", m.position(), batch.Through)
	}
	m.checkTxn(batch.Through)
	m.through.Store(uint64(batch.Through))
}

// forget drops the violations, and the copies and counts that only audit needs, so that the mirror's memory does not
// grow.
func (m *mirror) forget() {
	clear(m.copies)
	clear(m.received)
	m.wrong = nil
}

// checkTxn checks the pairs at the end of a transaction.
func (m *mirror) checkTxn(at tikvx.Timestamp) {
	if m.afterTxn != nil {
		m.afterTxn(at)
	}
	sum := 0
	for _, value := range m.pairs {
		sum += balanceOf(value)
	}
	if sum != watchedAccounts*watchedBalance {
		m.failf("the sum at %d is %d", at, sum)
	}
}

// audit compares each copy with a scan, and the received changes with the versions that the stores have.
func (m *mirror) audit(ctx context.Context) (counts watchCounts, _ error) {
	for at, pairs := range m.copies {
		want, err := m.scan(ctx, at)
		if err != nil {
			return counts, err
		}
		if !maps.Equal(pairs, want) {
			m.failf("the pairs at %d differ from a scan", at)
		}
	}
	for i := range watchedAccounts {
		versions, err := m.client.Admin().Versions(ctx, accountKey(i))
		if err != nil {
			return counts, err
		}
		for _, v := range versions {
			if v.TS <= m.start || v.TS > m.position() {
				continue
			}
			version := keyVersion{string(accountKey(i)), v.TS}
			n := m.received[version]
			delete(m.received, version)
			counts.add(watchCounts{changes: n, lost: max(1-n, 0), repeated: max(n-1, 0)})
			if n != 1 {
				m.failf("%s at %d has come %d times", version.key, version.commitTS, n)
			}
		}
	}
	for version := range m.received {
		m.failf("the stores have no version of %s at %d", version.key, version.commitTS)
	}
	if counts.changes == 0 {
		m.failf("no change has come")
	}
	return counts, nil
}
