package table_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// act is a transaction of the model test. It stores itself in a journal, whose versions give the commit timestamps.
type act struct {
	Verb   string
	Record rec
	Saw    *rec
}

func (a *act) run(ctx context.Context, tx *app.Txn) (err error) {
	key := ids.Key(a.Record.ID)
	switch a.Verb {
	case "put":
		return mortal.Put(ctx, tx, a.Record)
	case "insert":
		return mortal.Insert(ctx, tx, a.Record)
	case "renew":
		return mortal.Update(ctx, tx, key, func(r *rec) error { old := *r; a.Saw, r.N = &old, a.Record.N; return nil })
	}
	r, err := mortal.Get(ctx, wrapped(tx), key)
	if a.Saw = &r; err != nil || a.Verb == "use" {
		return err
	}
	if a.Verb == "lock" {
		return errorOf(tx.Lock(ctx, [][]byte{key}))
	}
	return mortal.Delete(ctx, tx, key)
}

// state is the oracle's table, from which expired records are really deleted.
type state map[string]rec

func (s state) at(ts ports.Timestamp) state {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(_ string, r rec) bool { return r.N != 0 && int64(r.N) <= ts.Physical() })
	return s
}

func (s state) sorted() []rec {
	return slices.SortedFunc(maps.Values(s), func(a, b rec) int { return cmp.Compare(a.ID, b.ID) })
}

func (s state) owner(email string) string {
	for _, r := range s {
		if r.Email == email {
			return r.ID
		}
	}
	return ""
}

// noEntryBehindPosition is the invariant on which Sweep's cost rests.
func noEntryBehindPosition(data map[string][]byte) error {
	var at struct{ Since ports.Timestamp }
	_ = json.Unmarshal(data[string(tuple.Space(ends).Key())], &at)
	for key := range data {
		if at.Since != 0 && ends.Range(tuple.Before(at.Since.Physical())).Contains([]byte(key)) {
			return fmt.Errorf("wrong expiry: %s is behind the position", tuple.Format([]byte(key)))
		}
	}
	return nil
}

// Each committed transaction must be right at its commit timestamp, and each read at its snapshot's, in a table whose
// records are deleted exactly at their expiry.
func TestExpiryModel(t *testing.T) {
	cfg := sim.Config{GCLife: 40 * time.Second, Disturbance: 3 * time.Second, Splits: [][]byte{ends.Key(0), ids.Key("2")}}
	var n expiryCounts
	defer func() {
		t.Logf("%d commits, %d too late, %d refusals, %d reads", n.commits, n.late, n.refusals, n.reads)
	}()
	simtest.Check(t, cfg, inWorld(func(in world) {
		w := &expiryRun{world: in, expiryCounts: &n}
		time.Sleep(80 * time.Second)
		w.Always("exact", exact)
		w.Always("position", noEntryBehindPosition)
		loop := func(name string, n int, f func(context.Context, *app.Client)) {
			w.Process(name, func(ctx context.Context, db *app.Client) error {
				for n > 0 {
					n--
					f(ctx, db)
				}
				return nil
			})
		}
		sweep := func(ctx context.Context, db *app.Client) {
			w.pause(0, 3000, 15000)
			if err := mortal.Sweep(ctx, db); errors.Is(err, table.ErrCorrupt) || errors.Is(err, app.ErrMisuse) {
				w.Errorf("wrong expiry: %v", err)
			}
		}
		for i := range 3 {
			loop(fmt.Sprint("writer-", i), 35, w.write)
		}
		loop("reader", 70, w.read)
		loop("sweeper-0", 20, sweep)
		loop("sweeper-1", 20, sweep)
		loop("operator", 4, func(ctx context.Context, db *app.Client) {
			w.pause(10000, 40000)
			w.stepClock([]time.Duration{0, -5, 5, 50}[w.Choose(4)] * time.Second)
			_ = mortal.Build(ctx, db, table.BuildOptions{Repair: w.Choose(2) == 1})
		})
		w.WaitFor(140*time.Second, 20*time.Minute)

		w.explainSights(w.replayJournal())
		w.stepClock(time.Minute)
		w.NoErr(errors.Join(w.build(mortal), mortal.Sweep(w.ctx, w.db), w.check(mortal)))
		stored, _, err := full.Page(w.ctx, w.snapshot(), table.Query{Range: ids.Range(), Limit: 9})
		require.Empty(w, stored, "wrong expiry: left behind (%v)", err)
	}))
}

// expiryCounts shows what all runs have exercised.
type expiryCounts struct{ commits, late, refusals, reads int }

// expiryRun is one run of TestExpiryModel.
type expiryRun struct {
	world
	*expiryCounts
	sights []sight
}

// sight is a result that must hold in some state between two timestamps.
type sight struct {
	from, to ports.Timestamp
	what     string
	holds    func(state) bool
}

// event is a committed transaction, with the state that follows it.
type event struct {
	ts ports.Timestamp
	act
	after state
}

func (w *expiryRun) pause(ms ...int) {
	time.Sleep(time.Duration(ms[w.Choose(len(ms))]) * time.Millisecond)
}

// write makes one random transaction.
func (w *expiryRun) write(ctx context.Context, db *app.Client) {
	w.pause(0, 300, 1000, 4000)
	a := act{Verb: []string{"put", "insert", "insert", "renew", "renew", "redeem", "use", "lock"}[w.Choose(8)]}
	a.Record = rec{ID: fmt.Sprint(w.Choose(4)), Email: fmt.Sprint(w.Choose(4)), City: "c"}
	opts := []app.TxnOption{[]app.TxnOption{nil, nil, app.Pessimistic(), app.Serializable()}[w.Choose(4)]}
	if a.Verb == "use" {
		opts = append(opts, app.Serializable())
	}
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return
	}
	defer tx.Rollback(ctx)
	start := tx.StartTS()
	a.Record.N = int(start.Physical()) + []int{3000, 1, 700, 4000, 6000, 9000, 12000, 20000, -90000}[w.Choose(9)]
	if err = a.run(ctx, tx); err == nil {
		w.pause(0, 0, 0, 500, 500, 2000, 2000, 15000)
		value, _ := json.Marshal(a)
		err = cmp.Or(tx.Put(journal.Key(int64(start)), value), errorOf(tx.Commit(ctx)))
	}
	if errors.Is(err, app.ErrTxnTooOld) {
		w.late++
	}
	if errors.Is(err, table.ErrCorrupt) || errors.Is(err, app.ErrMisuse) {
		w.Errorf("wrong expiry: %v", err)
	}
	absent := errors.Is(err, app.ErrNotFound)
	if end, tsErr := db.Timestamp(ctx); tsErr == nil && (absent || errors.Is(err, app.ErrKeyExists)) {
		w.refusals++
		w.sights = append(w.sights, sight{start, end, fmt.Sprint(a, err), func(s state) bool {
			_, exists := s[a.Record.ID]
			if table.Taken(err, tuple.Space(emails)) {
				return s.owner(a.Record.Email) != ""
			}
			return exists != absent
		}})
	}
}

// read reads all pages and one unique key from a snapshot.
func (w *expiryRun) read(ctx context.Context, db *app.Client) {
	w.pause(100, 1000, 4000)
	s, err := db.Snapshot(ctx)
	if err != nil {
		return
	}
	r := []app.Reader{s, ownReader{s}}[w.Choose(2)]
	q := table.Query{Range: []app.KeyRange{ids.Range(), cities.Range()}[w.Choose(2)], Limit: 1 + w.Choose(2)}
	var all []rec
	for more := true; more; more = q.Cursor != "" {
		page, next, err := mortal.Page(ctx, r, q)
		if err != nil {
			return
		}
		if next != "" && len(page) < q.Limit || q.Cursor != "" && len(page) == 0 {
			w.Errorf("wrong expiry: a short page")
		}
		all, q.Cursor = append(all, page...), next
	}
	email := fmt.Sprint(w.Choose(4))
	got, err := mortal.Get(ctx, r, emails.Key(email))
	if except(err, app.ErrNotFound) == nil {
		w.reads++
		w.sights = append(w.sights, sight{s.TS(), s.TS(), fmt.Sprint(all, email, got), func(s state) bool {
			return slices.Equal(all, s.sorted()) && got == s[s.owner(email)]
		}})
	}
}

// replayJournal checks each committed transaction at its commit timestamp, and returns them in that order.
func (w *expiryRun) replayJournal() []event {
	history, now := []event{{after: state{}}}, w.snapshot()
	for kv, err := range now.Scan(w.ctx, app.Within(journal.Range())) {
		w.NoErr(err)
		v, err := now.GetVersion(w.ctx, kv.Key)
		e := event{ts: v.TS}
		w.NoErr(errors.Join(err, json.Unmarshal(kv.Value, &e.act)))
		history = append(history, e)
	}
	slices.SortStableFunc(history, func(a, b event) int { return cmp.Compare(a.ts, b.ts) })
	for i := 1; i < len(history); i++ {
		e := &history[i]
		s, r := history[i-1].after.at(e.ts), e.Record
		old, exists := s[r.ID]
		if e.Saw != nil && *e.Saw != old || e.Verb == "insert" && exists {
			w.Errorf("wrong expiry: %+v committed at %d on %v", e.act, e.ts.Physical(), s)
		}
		switch e.Verb {
		case "renew":
			old.N = r.N
			s[r.ID] = old
		case "redeem":
			delete(s, r.ID)
		case "put", "insert":
			if delete(s, r.ID); int64(r.N) > e.ts.Physical() && s.owner(r.Email) != "" {
				w.Errorf("wrong expiry: %+v made a duplicate", e.act)
			}
			s[r.ID] = r
		}
		e.after = s
		w.commits++
	}
	return history
}

// explainSights looks for a state that explains each sight.
func (w *expiryRun) explainSights(history []event) {
	for _, seen := range w.sights {
		ok := false
		for i, e := range history {
			if e.ts <= seen.to && (i+1 == len(history) || history[i+1].ts > seen.from) {
				last := seen.to
				if i+1 < len(history) {
					last = min(last, history[i+1].ts)
				}
				ok = ok || seen.holds(e.after.at(max(e.ts, seen.from))) || seen.holds(e.after.at(last))
			}
		}
		if !ok {
			w.Errorf("wrong expiry: nothing explains %s at %d", seen.what, seen.from.Physical())
		}
	}
}
