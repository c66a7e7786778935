// Package commits commits in every way, loads more than it keeps in memory, and asks what became of commits whose
// answer was lost. Written against 16f36704.
package commits

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

var twoRegions = sim.Config{Splits: [][]byte{[]byte("m")}}

// once runs a test on a cluster without faults, in virtual time.
func once(t *testing.T, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, twoRegions, 1, test).Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

func is(w *simtest.World, err, want error) {
	if !errors.Is(err, want) {
		w.Errorf("%v, want %v", err, want)
	}
}

// write puts n keys behind each prefix.
func write(n int, prefixes ...string) func(context.Context, *tikvx.Txn) error {
	return func(_ context.Context, tx *tikvx.Txn) error {
		for _, prefix := range prefixes {
			for i := range n {
				if err := tx.Put(fmt.Appendf(nil, "%s%04d", prefix, i), make([]byte, 100)); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func count(w *simtest.World, snap *tikvx.Snapshot, prefix string) (n int) {
	it := snap.Iterator(w.Context(), tikvx.Prefix([]byte(prefix)), tikvx.KeysOnly())
	for it.Next() {
		n++
	}
	w.NoErr(it.Close())
	return n
}

func present(w *simtest.World, db *tikvx.Client) *tikvx.Snapshot {
	snap, err := db.Snapshot(w.Context())
	w.NoErr(err)
	return snap
}

func TestModes(t *testing.T) {
	once(t, func(w *simtest.World, plain *tikvx.Client) {
		fast := w.Client("fast", app.FastCommits())
		careful := w.Client("careful", app.FastCommits(), tikvx.WithTxnDefaults(tikvx.TwoPhaseOnly()))
		for i, c := range []struct {
			db       *tikvx.Client
			n        int
			prefixes []string
			opts     []tikvx.TxnOption
			want     tikvx.CommitMode
		}{
			{fast, 3, []string{"a"}, nil, tikvx.OnePhase},
			{fast, 3, []string{"b"}, []tikvx.TxnOption{tikvx.CausalConsistency()}, tikvx.OnePhase},
			{fast, 3, []string{"c", "x"}, nil, tikvx.AsyncCommit},
			{fast, 300, []string{"d", "y"}, nil, tikvx.TwoPhase},
			{fast, 1, []string{"e"}, []tikvx.TxnOption{tikvx.TwoPhaseOnly()}, tikvx.TwoPhase},
			{careful, 1, []string{"f"}, nil, tikvx.TwoPhase},
			{plain, 1, []string{"g"}, nil, tikvx.TwoPhase},
			{fast, 0, nil, nil, tikvx.NothingToCommit},
		} {
			var commit tikvx.Commit
			w.NoErr(c.db.Update(w.Context(), write(c.n, c.prefixes...), append(c.opts, tikvx.ReportCommit(&commit))...))
			if commit.Mode != c.want || (commit.TS == 0) != (c.n == 0) {
				w.Errorf("case %d: %+v, want %v", i, commit, c.want)
			}
			for _, prefix := range c.prefixes { // a commit is seen from its own timestamp on
				now := count(w, present(w, plain), prefix)
				before, at := count(w, plain.SnapshotAt(commit.TS-1), prefix), count(w, plain.SnapshotAt(commit.TS), prefix)
				if before != 0 || at != c.n || now != c.n {
					w.Errorf("case %d: %d keys before the commit, %d at it, %d now", i, before, at, now)
				}
			}
		}
	})
}

func TestPipelined(t *testing.T) {
	once(t, func(w *simtest.World, _ *tikvx.Client) {
		ctx, reader := w.Context(), w.Client("reader")
		db := w.Client("loader", tikvx.WithLimits(tikvx.Limits{Txn: 50_000}))
		is(w, db.Update(ctx, write(500, "a", "z")), tikvx.ErrTooLarge)
		load := []tikvx.TxnOption{tikvx.Pipelined(), tikvx.BufferSize(8 << 10), tikvx.MaxFlushes(4), tikvx.LowPriority()}

		givenUp := errors.New("given up")
		is(w, db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(write(500, "b", "y")(ctx, tx))
			return givenUp
		}, load...), givenUp)

		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(write(500, "a", "z")(ctx, tx))
			w.NoErr(tx.Flush(ctx))
			if v, err := tx.Get(ctx, []byte("a0000")); err != nil || len(v) != 100 {
				w.Errorf("its own write: %d bytes, %v", len(v), err)
			}
			if n := count(w, present(w, reader), "a"); n != 0 {
				w.Errorf("another client sees %d keys before the commit", n)
			}
			return nil
		}, load...))
		if n := count(w, present(w, reader), ""); n != 1000 {
			w.Errorf("%d keys", n)
		}
	})
}

func TestOutcomeIsResolved(t *testing.T) {
	for script, want := range map[string]tikvx.Outcome{
		"lose-reply verb=Commit primary times=1000":   tikvx.Committed,
		"lose-request verb=Commit primary times=1000": tikvx.Aborted,
	} {
		once(t, func(w *simtest.World, db *tikvx.Client) {
			w.Script(script)
			ctx, cancel := context.WithTimeout(w.Context(), time.Second)
			defer cancel()
			err := db.Update(ctx, write(1, "a", "z"))
			id, unknown := tikvx.TxnIDOf(err)
			if !unknown || tikvx.OutcomeOf(err) != tikvx.Unknown || tikvx.Retryable(err) {
				w.Errorf("%s: %v", script, err)
			}
			// Another process asks, with the text.
			id, err = tikvx.ParseTxnID(id.String())
			w.NoErr(err)
			other := w.Client("other")
			commit, err := other.ResolveOutcome(w.Context(), id)
			if tikvx.OutcomeOf(err) != want || (commit.TS > id.StartTS) != (want == tikvx.Committed) {
				w.Errorf("%s: %+v, %v", script, commit, err)
			}
			w.Do(func(world *sim.World) { world.Heal() })
			if n := count(w, present(w, other), ""); n != map[tikvx.Outcome]int{tikvx.Committed: 2}[want] {
				w.Errorf("%s: %d keys", script, n)
			}
		})
	}
}

// Whatever is lost, the outcome that is found out in the end is the true one.
func TestOutcomesAreTrue(t *testing.T) {
	cfg := twoRegions
	cfg.Faults = sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost, sim.FaultCrash)
	simtest.RunBoth(t, cfg, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-reply verb=Prewrite nth=2")
		results := make([]error, 4)
		w.Go("writer", func(ctx context.Context) error {
			for i := range results {
				call, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
				results[i] = db.Update(call, write(1, fmt.Sprint("a", i), fmt.Sprint("z", i)))
				cancel()
			}
			return nil
		})
		w.Wait()
		for i, err := range results {
			if id, unknown := tikvx.TxnIDOf(err); unknown {
				_, err = db.ResolveOutcome(w.Context(), id)
			}
			snap := present(w, db)
			n := count(w, snap, fmt.Sprint("a", i)) + count(w, snap, fmt.Sprint("z", i))
			outcome := tikvx.OutcomeOf(err)
			if !(outcome == tikvx.Committed && n == 2 || outcome == tikvx.Aborted && n == 0) {
				w.Errorf("transaction %d has written %d keys: %v", i, n, err)
			}
		}
	})
}

func TestConditions(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		w.NoErr(db.Update(ctx, write(1, "row")))
		index := func(row string) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return errors.Join(tx.AssertExists([]byte(row)), tx.Put([]byte("index/"+row), []byte("1")))
			})
		}
		w.NoErr(index("row0000"))
		err, e := index("row0001"), new(tikvx.Error)
		if !errors.As(err, &e) || e.Code != tikvx.ErrAssertion || string(e.Key) != "row0001" {
			w.Errorf("%v", err)
		}
		err = db.Update(ctx, write(1, "index/late"), tikvx.CheckCommitTS(func(tikvx.Timestamp) bool { return false }))
		is(w, err, tikvx.ErrAssertion)
		if n := count(w, present(w, db), "index/"); n != 1 || tikvx.OutcomeOf(err) != tikvx.Aborted {
			w.Errorf("%d entries, %v", n, err)
		}
	})
}
