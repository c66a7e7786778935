// Package indexed keeps its accounts in a table, adds an index and rolls it back, and limits the age of its commits.
// Written against 7721a650.
package indexed

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

type account struct {
	ID          int
	Login, Plan string
}

var (
	space  = tuple.New("accounts")
	ids    = tuple.Of1[int](space.Sub("id"))
	logins = tuple.Of1[string](space.Sub("login"))
	plans  = tuple.Of1[string](space.Sub("plan"))

	byLogin = table.Unique(tuple.Space(logins), func(a account) []byte { return logins.Key(a.Login) })
	byPlan  = table.Sorted(tuple.Space(plans), func(a account) []byte { return plans.Key(a.Plan) }).Later()

	// Two releases of the program.
	before = table.New(tuple.Space(ids), idOf, byLogin)
	after  = table.New(tuple.Space(ids), idOf, byLogin, byPlan)
)

func idOf(a account) []byte { return ids.Key(a.ID) }

type world struct {
	*simtest.World
	db *tikvx.Client
}

func try(t *testing.T, test func(world)) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *tikvx.Client) { test(world{w, db}) })
	for _, f := range result.Failures {
		t.Error(f)
	}
}

func (w world) is(what string, err, want error) {
	if !errors.Is(err, want) {
		w.Errorf("%s: %v, want %v", what, err, want)
	}
}

func (w world) now() *tikvx.Snapshot {
	s, err := w.db.Snapshot(w.Context())
	w.NoErr(err)
	return s
}

func (w world) insert(into *table.Table[account], all ...account) error {
	return w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return into.Insert(ctx, tx, all...) })
}

// onPlan lists the logins of a plan, two at a time.
func (w world) onPlan(plan string) (list []string, _ error) {
	for q, s := (table.Query{Range: plans.With(plan).Range(), Limit: 2}), w.now(); ; {
		page, next, err := after.Page(w.Context(), s, q)
		for _, a := range page {
			list = append(list, a.Login)
		}
		if q.Cursor = next; next == "" || err != nil {
			return list, err
		}
	}
}

func TestDeployment(t *testing.T) {
	try(t, func(w world) {
		ctx := w.Context()
		w.NoErr(w.insert(before, account{1, "ann", "free"}, account{2, "bo", "paid"}, account{3, "cy", "free"}))
		err := w.insert(before, account{4, "ann", "paid"})
		if !table.Taken(err, tuple.Space(logins)) || table.Taken(err, tuple.Space(ids)) {
			w.Errorf("a login that is taken: %v", err)
		}
		w.is("an ID that is taken", w.insert(before, account{1, "di", "paid"}), tikvx.ErrKeyExists)

		w.NoErr(errors.Join(w.insert(after, account{4, "di", "free"}), w.insert(before, account{5, "ed", "free"})))
		_, err = w.onPlan("free")
		w.is("before the build", err, table.ErrNotReady)
		var last table.Progress
		w.NoErr(after.Build(ctx, w.db, table.BuildOptions{OnProgress: func(p table.Progress) { last = p }}))
		if last.Index != tuple.Space(plans) || last.Wait != 0 || last.Examined < 5 {
			w.Errorf("the last progress is %+v", last)
		}
		w.is("the old release", w.insert(before, account{6, "flo", "free"}), table.ErrOutdated)

		w.NoErr(w.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			return errors.Join(after.Delete(ctx, tx, ids.Key(3)),
				after.Update(ctx, tx, ids.Key(2), func(a *account) error { a.Login, a.Plan = "cy", "free"; return nil }))
		}))
		if list, err := w.onPlan("free"); fmt.Sprint(list, err) != "[ann cy di ed] <nil>" {
			w.Errorf("the free plan has %v, %v", list, err)
		}
		_, err = after.Get(ctx, w.now(), logins.Key("bo"))
		w.is("a former login", err, tikvx.ErrNotFound)
		_, _, err = after.Page(ctx, w.now(), table.Query{Range: ids.Range(), Limit: 1, Cursor: "?"})
		w.is("a malformed cursor", err, table.ErrCursor)

		w.NoErr(before.DropUndeclared(ctx, w.db))
		w.NoErr(w.insert(before, account{6, "flo", "free"}))
		w.NoErr(after.Build(ctx, w.db, table.BuildOptions{}))
		w.NoErr(after.Check(ctx, w.now()))
	})
}

func TestRepair(t *testing.T) {
	try(t, func(w world) {
		w.NoErr(w.insert(after, account{1, "ann", "free"}))
		w.NoErr(w.db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Delete(logins.Key("ann"))
		}))
		w.is("a missing entry", after.Check(w.Context(), w.now()), table.ErrCorrupt)
		w.NoErr(after.Build(w.Context(), w.db, table.BuildOptions{Repair: true}))
		w.NoErr(after.Check(w.Context(), w.now()))
	})
}

func TestCommitWithin(t *testing.T) {
	try(t, func(w world) {
		ctx, key, runs := w.Context(), []byte("k"), 0
		w.NoErr(w.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			if runs++; runs == 1 {
				time.Sleep(2 * time.Second)
			}
			return tx.Put(key, fmt.Append(nil, runs))
		}, tikvx.CommitWithin(time.Hour), tikvx.CommitWithin(time.Second)))
		if v, err := w.db.Get(ctx, key); string(v) != "2" {
			w.Errorf("after %d runs the value is %q, %v", runs, v, err)
		}
		_, err := w.db.Begin(ctx, tikvx.CommitWithin(0))
		w.is("no time", err, tikvx.ErrMisuse)

		tx, err := w.db.Begin(ctx)
		w.NoErr(err)
		was := tx.IsPessimistic()
		w.NoErr(tx.Configure(tikvx.Pessimistic(), tikvx.CommitWithin(time.Second)))
		if was || !tx.IsPessimistic() {
			w.Errorf("pessimistic: first %v, then %v", was, tx.IsPessimistic())
		}
		w.NoErr(tx.Delete(key))
		time.Sleep(2 * time.Second)
		_, err = tx.Commit(ctx)
		if !errors.Is(err, tikvx.ErrTxnTooOld) || tikvx.OutcomeOf(err) != tikvx.Aborted {
			w.Errorf("a late commit: %v", err)
		}
	})
}

func TestScansStepOverDeletedKeys(t *testing.T) {
	try(t, func(w world) {
		w.NoErr(w.insert(before, account{1, "ann", "free"}, account{2, "bo", "free"}))
		w.NoErr(w.db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			return before.Delete(ctx, tx, ids.Key(1))
		}))
		time.Sleep(time.Second)
		_, _, err := before.Page(w.Context(), w.now(), table.Query{Range: ids.Range(), Limit: 5})
		w.NoErr(err)
		skipped := 0
		w.Do(func(cluster *sim.World) { skipped = cluster.SkippedKeys() })
		if skipped == 0 {
			w.Errorf("no deleted key is counted")
		}
	})
}
