//go:build !race

// The race detector makes a sync.Pool drop items at random, which would count as allocations here.

package allocs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// loadedStub is a [stubCluster] whose reads return the pairs of its first transaction. It discards all later writes.
type loadedStub struct {
	*stubCluster
	values map[string][]byte
}

func (w *loadedStub) Submit(to ports.Endpoint, h *ports.Header, req ports.Request, deadline ports.Instant,
	tok ports.Tok, sink ports.Sink) {
	a := w.takeBuffer()
	ev := ports.Event{Kind: ports.EventReply, Tok: tok, Lease: a}
	switch req := req.(type) {
	case *ports.GetRequest:
		a.get.Value = w.values[string(req.Key)]
		ev.Reply = &a.get
	case *ports.BatchGetRequest:
		a.batch.Pairs = w.stored(a.batch.Pairs[:0], req.Keys)
		ev.Reply = &a.batch
	case *ports.ScanRequest:
		a.scan.Pairs = w.stored(a.scan.Pairs[:0], w.page(req.Range.Start, int(req.Limit)))
		ev.Reply = &a.scan
	default:
		a.Release()
		w.load(req)
		w.stubCluster.Submit(to, h, req, deadline, tok, sink)
		return
	}
	sink.Post(ev)
}

// stored appends the pairs of those keys that exist.
func (w *loadedStub) stored(pairs []ports.Pair, keys [][]byte) []ports.Pair {
	for _, key := range keys {
		if value := w.values[string(key)]; value != nil {
			pairs = append(pairs, ports.Pair{Key: key, Value: value})
		}
	}
	return pairs
}

// load stores the mutations of the first prewrite.
func (w *loadedStub) load(req ports.Request) {
	prewrite, isPrewrite := req.(*ports.PrewriteRequest)
	if !isPrewrite || len(w.values) > 0 {
		return
	}
	for _, m := range prewrite.Mutations {
		w.values[string(m.Key)] = bytes.Clone(m.Value)
	}
	for _, key := range slices.Sorted(maps.Keys(w.values)) {
		w.rows = append(w.rows, []byte(key))
	}
}

type person struct {
	ID, Email, Name, City string
	Visits                int
}

const pageSize = 20

// people is a table with two indexes and a page of records, and one of these records.
type people struct {
	*table.Table[person]
	db     *app.Client
	one    person
	key    []byte
	email  []byte
	inCity app.KeyRange
}

func loadPeople(t testing.TB) people {
	w := &loadedStub{stubCluster: &stubCluster{regions: 1, ts: 1 << 40}, values: map[string][]byte{}}
	// The direct host finishes background work at once, so that the size of the pools does not depend on scheduling.
	db, err := app.New(app.Ports{Network: w, Oracle: w, Placement: w, Timers: w},
		app.WithSeed(1), app.WithHost(drive.Host{Direct: true}))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close(t.Context())) })

	var all []person
	for i := range pageSize + 1 {
		id := fmt.Sprintf("p%05d", i)
		all = append(all, person{ID: id, Email: id + "@example.com", Name: id, City: "Oslo"})
	}
	space := tuple.New("people")
	ids, emails := tuple.Of1[string](space.Sub("id")), tuple.Of1[string](space.Sub("email"))
	cities := tuple.Of2[string, string](space.Sub("city"))
	p := people{
		Table: table.Define[person](space,
			table.ID(ids, "ID"), table.UniqueOn(emails, "Email"), table.On(cities, "City", "Name")),
		db: db, one: all[0], key: ids.Key(all[0].ID), email: emails.Key(all[0].Email), inCity: cities.With("Oslo").Range(),
	}
	require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *app.Txn) error {
		return p.Put(ctx, tx, all...)
	}))
	return p
}

func (p people) update(ctx context.Context, tx *app.Txn) error {
	return p.Update(ctx, tx, p.key, func(r *person) error { r.Visits++; return nil })
}

func (p people) updateByHand(ctx context.Context, tx *app.Txn) error {
	r, err := decodePerson(tx.Get(ctx, p.key))
	if err != nil {
		return err
	}
	r.Visits++
	return p.store(tx, r)
}

func (p people) put(ctx context.Context, tx *app.Txn) error { return p.Put(ctx, tx, p.one) }

// putByHand reads the old record, which it would need to find changed entries.
func (p people) putByHand(ctx context.Context, tx *app.Txn) error {
	if _, err := decodePerson(tx.Get(ctx, p.key)); err != nil {
		return err
	}
	return p.store(tx, p.one)
}

func (p people) store(tx *app.Txn, r person) error {
	value, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return tx.Put(p.key, value)
}

func (p people) get(ctx context.Context, s *app.Snapshot) error {
	_, err := p.Get(ctx, s, p.key)
	return err
}

func (p people) getByHand(ctx context.Context, s *app.Snapshot) error {
	_, err := decodePerson(s.Get(ctx, p.key))
	return err
}

func (p people) lookUp(ctx context.Context, s *app.Snapshot) error {
	_, err := p.Get(ctx, s, p.email)
	return err
}

func (p people) lookUpByHand(ctx context.Context, s *app.Snapshot) error {
	key, err := s.Get(ctx, p.email)
	if err == nil {
		_, err = decodePerson(s.Get(ctx, key))
	}
	return err
}

func (p people) page(ctx context.Context, s *app.Snapshot) error {
	records, _, err := p.Page(ctx, s, table.Query{Range: p.inCity, Limit: pageSize})
	if err != nil {
		return err
	}
	return checkPage(records)
}

func (p people) pageByHand(ctx context.Context, s *app.Snapshot) error {
	var keys [][]byte
	for entry, err := range s.Scan(ctx, app.Within(p.inCity), app.Limit(pageSize)) {
		if err != nil {
			return err
		}
		keys = append(keys, entry.Value)
	}
	pairs, err := s.BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	records := make([]person, len(pairs))
	for i, kv := range pairs {
		if err := json.Unmarshal(kv.Value, &records[i]); err != nil {
			return err
		}
	}
	return checkPage(records)
}

func checkPage(records []person) error {
	if len(records) != pageSize {
		return fmt.Errorf("the page has %d records", len(records))
	}
	return nil
}

func decodePerson(value []byte, err error) (r person, _ error) {
	if err == nil {
		err = json.Unmarshal(value, &r)
	}
	return r, err
}

// tableCall is a call of a table, and the same reads and writes without package table.
type tableCall struct {
	name          string
	table, byHand func() error
	// limit is the number of allocations that the table's call may make.
	limit float64
}

func tableCalls(t testing.TB) []tableCall {
	p, ctx := loadPeople(t), t.Context()
	update := func(f func(context.Context, *app.Txn) error) func() error {
		return func() error { return p.db.Update(ctx, f) }
	}
	view := func(f func(context.Context, *app.Snapshot) error) func() error {
		return func() error { return p.db.View(ctx, f) }
	}
	return []tableCall{
		{"Update", update(p.update), update(p.updateByHand), 52},
		{"Put", update(p.put), update(p.putByHand), 52},
		{"Get", view(p.get), view(p.getByHand), 3},
		{"lookup", view(p.lookUp), view(p.lookUpByHand), 13},
		{"Page", view(p.page), view(p.pageByHand), 135},
	}
}

// TestAllocsTable limits the allocations of a table's calls, together with their transaction or snapshot.
func TestAllocsTable(t *testing.T) {
	for _, call := range tableCalls(t) {
		t.Run(call.name, func(t *testing.T) {
			got := measure(func() { require.NoError(t, call.table()) })
			byHand := measure(func() { require.NoError(t, call.byHand()) })
			t.Logf("%v allocations, and %v by hand", got, byHand)
			require.LessOrEqual(t, got, call.limit, "the same keys by hand take %v", byHand)
		})
	}
}

func BenchmarkTable(b *testing.B) {
	run := func(name string, call func() error) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if err := call(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	for _, call := range tableCalls(b) {
		run(call.name, call.table)
		run(call.name+"ByHand", call.byHand)
	}
}
