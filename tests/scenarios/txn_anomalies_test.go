package scenarios_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// anomalies has a history for each phenomenon of Adya's thesis ("Weak Consistency", MIT, 1999), and for two of their
// special cases. The data is a=0 and x=0, in two regions. A step is a transaction's number and a call; see playHistory.
// The results are those of the reads and commits, and then the data. serializable is "" if it equals snapshot.
var anomalies = []struct{ name, history, snapshot, serializable string }{
	{
		name:     "G0, write cycle",
		history:  "1 put a 1; 2 put a 2; 2 put x 2; 1 put x 1; 1 commit; 2 commit",
		snapshot: "ok, conflict, a=1 x=1",
	},
	{
		name:     "G1a, aborted read",
		history:  "1 put a 1; 2 get a; 1 rollback; 2 get a; 2 commit",
		snapshot: "0, 0, ok, a=0 x=0",
	},
	{
		name:     "G1b, intermediate read",
		history:  "1 put a 1; 2 get a; 1 put a 2; 1 commit; 2 get a; 2 commit",
		snapshot: "0, ok, 0, ok, a=2 x=0",
	},
	{
		name:     "G1c, circular information flow",
		history:  "1 put a 1; 2 put x 2; 1 get x; 2 get a; 1 commit; 2 commit",
		snapshot: "0, 0, ok, ok, a=1 x=2", serializable: "0, 0, ok, conflict, a=1 x=0",
	},
	{
		name:     "G-single, lost update",
		history:  "1 get a; 2 get a; 1 put a 1; 2 put a 2; 1 commit; 2 commit",
		snapshot: "0, 0, ok, conflict, a=1 x=0",
	},
	{
		name:     "G-single, read skew",
		history:  "1 get a; 2 put a 2; 2 put x 2; 2 commit; 1 get x; 1 commit",
		snapshot: "0, ok, 0, ok, a=2 x=2",
	},
	{
		name:     "G-single, predicate with many preceders",
		history:  "1 scan; 2 put n 2; 2 commit; 1 scan; 1 commit",
		snapshot: "a=0 x=0, ok, a=0 x=0, ok, a=0 n=2 x=0",
	},
	{
		name:     "G2-item, write skew",
		history:  "1 get a; 1 get x; 2 get a; 2 get x; 1 put a 1; 2 put x 2; 1 commit; 2 commit",
		snapshot: "0, 0, 0, 0, ok, ok, a=1 x=2", serializable: "0, 0, 0, 0, ok, conflict, a=1 x=0",
	},
	{
		name:     "G2-item, absent keys",
		history:  "1 get b; 2 get y; 1 put y 1; 2 put b 2; 1 commit; 2 commit",
		snapshot: "-, -, ok, ok, a=0 b=2 x=0 y=1", serializable: "-, -, ok, conflict, a=0 x=0 y=1",
	},
	{
		name:     "G2-item, with a read-only transaction",
		history:  "1 get a; 1 get x; 2 put x 2; 2 commit; 3 get a; 3 get x; 3 commit; 1 put a 1; 1 commit",
		snapshot: "0, 0, ok, 0, 2, ok, ok, a=1 x=2", serializable: "0, 0, ok, 0, 2, ok, conflict, a=0 x=2",
	},
	{
		name:         "G2, phantom",
		history:      "1 scan; 2 scan; 1 put b 1; 2 put y 2; 1 commit; 2 commit",
		snapshot:     "a=0 x=0, a=0 x=0, ok, ok, a=0 b=1 x=0 y=2",
		serializable: "a=0 x=0, a=0 x=0, ok, conflict, a=0 b=1 x=0",
	},
}

func TestAnomaliesOfEachIsolationLevel(t *testing.T) {
	t.Parallel()
	for _, a := range anomalies {
		for level, option := range map[string]tikvx.TxnOption{"snapshot": nil, "serializable": tikvx.Serializable()} {
			want := a.snapshot
			if option != nil && a.serializable != "" {
				want = a.serializable
			}
			t.Run(a.name+"/"+level, func(t *testing.T) {
				for _, modes := range []tikvx.ClientOption{app.FastCommits(), tikvx.WithTxnDefaults(tikvx.TwoPhaseOnly())} {
					run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, _ *tikvx.Client) {
						db := w.Client("player", modes, tikvx.WithTxnDefaults(option))
						commitPairs(w, db, "a", "0", "x", "0")
						require.Equal(w, want, playHistory(w, db, a.history))
					})
				}
			})
		}
	}
}

// playHistory runs the steps one after the other. A transaction begins with its first step.
func playHistory(w *simtest.World, db *tikvx.Client, history string) string {
	ctx, txns := w.Context(), map[string]*tikvx.Txn{}
	var results []string
	for step := range strings.SplitSeq(history, "; ") {
		f := strings.Fields(step)
		if txns[f[0]] == nil {
			txns[f[0]] = beginWith(w, db)
		}
		switch tx := txns[f[0]]; f[1] {
		case "put":
			w.NoErr(tx.Put(b(f[2]), b(f[3])))
		case "get":
			value, err := tx.Get(ctx, b(f[2]))
			if errors.Is(err, tikvx.ErrNotFound) {
				value, err = b("-"), nil
			}
			w.NoErr(err)
			results = append(results, string(value))
		case "scan":
			results = append(results, scanText(w, tx.Scan(ctx)))
		case "rollback":
			w.NoErr(tx.Rollback(ctx))
		default:
			results = append(results, commitVerdict(w, tx))
		}
	}
	return strings.Join(append(results, committedText(w, db)), ", ")
}

func beginWith(w *simtest.World, db *tikvx.Client, opts ...tikvx.TxnOption) *tikvx.Txn {
	tx, err := db.Begin(w.Context(), opts...)
	w.NoErr(err)
	return tx
}

// commitVerdict commits a transaction, and returns "ok" or "conflict". Any other result fails the test.
func commitVerdict(w *simtest.World, tx *tikvx.Txn) string {
	_, err := tx.Commit(w.Context())
	if errors.Is(err, tikvx.ErrConflict) && tikvx.OutcomeOf(err) == tikvx.Aborted {
		return "conflict"
	}
	w.NoErr(err)
	return "ok"
}
