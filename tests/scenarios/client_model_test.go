package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Transactions with savepoints, and old snapshots, are compared with a Go map while regions split at arbitrary bytes,
// merge and move.
func TestTransactionsMatchAMapModel(t *testing.T) {
	t.Parallel()
	simtest.RunBoth(t, sim.Config{Faults: sim.AllFaults}, func(w *simtest.World, _ *app.Client) {
		// The long timeout lets a read that has already met many faults still wait out a lost request.
		db := w.Client("patient", app.WithDefaultTimeout(2*time.Minute))
		m := &mapModel{w: w, db: db, rand: rand.New(rand.NewPCG(w.Seed(), 1)), current: map[string]string{}}
		w.Go("user", func(ctx context.Context) error {
			for range sized(40, 10) {
				m.changeRegion()
				if err := errors.Join(m.transact(ctx), m.checkOldSnapshot(ctx)); err != nil {
					return err
				}
			}
			return nil
		})
		w.WaitFor(20*time.Second, 3*time.Minute)
	})
}

// mapModel holds a cluster and the map that the cluster must match.
type mapModel struct {
	w       *simtest.World
	db      *app.Client
	rand    *rand.Rand
	current map[string]string
	// history holds the map's contents at earlier timestamps.
	history []modelVersion
}

type modelVersion struct {
	ts    ports.Timestamp
	state map[string]string
}

// kvReader is the read interface that a transaction and a snapshot share.
type kvReader interface {
	Get(ctx context.Context, key []byte) ([]byte, error)
	BatchGet(ctx context.Context, keys [][]byte) (app.Pairs, error)
	Scan(ctx context.Context, opts ...app.ScanOption) iter.Seq2[app.KV, error]
	Iterator(ctx context.Context, opts ...app.ScanOption) *app.Iterator
}

// key returns a random key. Many keys share a prefix, or end at a boundary of the 8-byte groups of TiKV's encoding.
func (m *mapModel) key() string {
	parts := []string{
		"\x00", "\xff", "a", "m", "\x00\x00\x00\x00\x00\x00\x00", "\xff\xff\xff\xff\xff\xff\xff\xff", "abcdefgh",
	}
	key := ""
	for range 1 + m.rand.IntN(3) {
		key += parts[m.rand.IntN(len(parts))]
	}
	return key
}

// changeRegion may split or merge a random region, or transfer its leader.
func (m *mapModel) changeRegion() {
	m.w.Do(func(s *sim.World) {
		regions := s.Regions()
		i := m.rand.IntN(len(regions))
		switch m.rand.IntN(6) {
		case 0, 1:
			s.Split([]byte(m.key()))
		case 2:
			s.Merge(regions[i].ID, regions[min(i+1, len(regions)-1)].ID)
		case 3:
			s.Transfer(regions[i].ID, ports.StoreID(1+m.rand.IntN(3)))
		}
	})
}

// transact runs a transaction, sometimes with a very short deadline, and updates the model with its outcome.
func (m *mapModel) transact(ctx context.Context) error {
	short := ctx
	if m.rand.IntN(4) == 0 {
		limited, cancel := context.WithTimeout(ctx, time.Duration(1+m.rand.IntN(60))*time.Millisecond)
		defer cancel()
		short = limited
	}
	tx, err := m.db.Begin(short)
	if err != nil {
		return ignoreIfDone(short, err)
	}
	next, err := m.write(short, tx)
	if err != nil {
		return errors.Join(ignoreIfDone(short, err), tx.Rollback(ctx))
	}
	_, err = tx.Commit(short)
	if id, unknown := app.TxnIDOf(err); unknown { // a read cannot decide this: the commit may be applied after it
		_, err = m.db.ResolveOutcome(ctx, id)
	}
	switch {
	case app.OutcomeOf(err) == app.Aborted:
		return nil
	case err != nil:
		return err
	}
	s, failed := m.db.Snapshot(ctx)
	if failed != nil {
		return failed
	}
	m.current = next
	m.history = append(m.history, modelVersion{s.TS(), m.current})
	return m.compare(ctx, s, m.current)
}

// ignoreIfDone returns nil if ctx is done, and err otherwise.
func ignoreIfDone(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// write runs random writes and reads in a transaction, and returns the expected map after them.
func (m *mapModel) write(ctx context.Context, tx *app.Txn) (map[string]string, error) {
	type mark struct {
		app.Savepoint
		state map[string]string
	}
	state := maps.Clone(m.current)
	marks := []mark{{tx.Savepoint(), maps.Clone(state)}}
	for i := range 1 + m.rand.IntN(12) {
		key, value, err := m.key(), fmt.Sprint(i), error(nil)
		switch m.rand.IntN(7) {
		case 0, 1:
			state[key], err = value, tx.Put([]byte(key), []byte(value))
		case 2:
			delete(state, key)
			err = tx.Delete([]byte(key))
		case 3:
			marks = append(marks, mark{tx.Savepoint(), maps.Clone(state)})
		case 4:
			marks = marks[:1+m.rand.IntN(len(marks))]
			last := marks[len(marks)-1]
			state, err = maps.Clone(last.state), last.Rollback()
		case 5:
			err = m.compare(ctx, tx, state)
		case 6:
			end := key + m.key()
			maps.DeleteFunc(state, func(k, _ string) bool { return k >= key && k < end })
			err = tx.DeleteRange(ctx, app.KeyRange{Start: []byte(key), End: []byte(end)})
		}
		if err != nil {
			return nil, err
		}
	}
	return state, nil
}

// checkOldSnapshot compares a random earlier snapshot with the model.
func (m *mapModel) checkOldSnapshot(ctx context.Context) error {
	if len(m.history) == 0 {
		return nil
	}
	then := m.history[m.rand.IntN(len(m.history))]
	return m.compare(ctx, m.db.SnapshotAt(then.ts), then.state)
}

// compare checks a full scan against state, and then a random range with each kind of read.
func (m *mapModel) compare(ctx context.Context, r kvReader, state map[string]string) error {
	start, end := m.key(), m.key()
	start, end = min(start, end), max(start, end)
	limit := 1 + m.rand.IntN(4)
	part := app.Range([]byte(start), []byte(end))
	return errors.Join(
		checkScan(r.Scan(ctx), state, "", "", len(state), false),
		checkScan(r.Scan(ctx, part, app.Limit(limit)), state, start, end, limit, false),
		checkScan(r.Scan(ctx, part, app.Limit(limit), app.Reverse()), state, start, end, limit, true),
		checkScan(iteratorPairs(r.Iterator(ctx, part, app.Limit(limit))), state, start, end, limit, false),
		checkGets(ctx, r, state, start, end),
	)
}

// iteratorPairs returns an iterator's pairs as a sequence.
func iteratorPairs(it *app.Iterator) iter.Seq2[app.KV, error] {
	return func(yield func(app.KV, error) bool) {
		for it.Next() && yield(app.KV{Key: it.Key(), Value: it.Value()}, nil) {
		}
		if err := it.Close(); err != nil {
			yield(app.KV{}, err)
		}
	}
}

// checkScan compares the result of a scan with a map.
func checkScan(
	pairs iter.Seq2[app.KV, error], state map[string]string, start, end string, limit int, reverse bool,
) error {
	var want, got []string
	for _, key := range slices.Sorted(maps.Keys(state)) {
		if key >= start && (key < end || end == "") {
			want = append(want, key+"="+state[key])
		}
	}
	if reverse {
		slices.Reverse(want)
	}
	for kv, err := range pairs {
		if err != nil {
			return err
		}
		got = append(got, string(kv.Key)+"="+string(kv.Value))
	}
	if want = want[:min(limit, len(want))]; !slices.Equal(want, got) {
		return fmt.Errorf("scan of %q to %q, reverse %v: %q, not %q", start, end, reverse, got, want)
	}
	return nil
}

// checkGets compares the results of Get and BatchGet with a map.
func checkGets(ctx context.Context, r kvReader, state map[string]string, keys ...string) error {
	var asked [][]byte
	for _, key := range keys {
		asked = append(asked, []byte(key))
	}
	pairs, err := r.BatchGet(ctx, asked)
	if err != nil {
		return err
	}
	for _, key := range asked {
		value, err := r.Get(ctx, key)
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
		want, found := state[string(key)]
		batched, missing := pairs.Get(key)
		if found != (err == nil) || found != (missing == nil) || string(value) != want || string(batched) != want {
			return fmt.Errorf("%q: get %q, batch get %q, not %q", key, value, batched, want)
		}
	}
	return nil
}
