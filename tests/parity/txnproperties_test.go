package parity

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var someKeys = rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "y", "z"}), 1, 3)

// With any options, a commit timestamp is above the start, above what was demanded, and below later snapshots.
func TestCommitTimestampsOfAnyOptions(t *testing.T) {
	options := rapid.SampledFrom([]app.TxnOption{app.CausalConsistency(), app.Pessimistic(), app.TwoPhaseOnly()})
	rapid.Check(t, func(r *rapid.T) {
		c := open(t, "m")
		db, _ := c.client("fast", app.FastCommits())
		start, keys := c.now(), someKeys.Draw(r, "keys")
		after := ports.ComposeTimestamp(start.Physical()+rapid.Int64Range(-10, 500).Draw(r, "after"), 0)
		var commit app.Commit
		opts := append(rapid.SliceOfN(options, 0, 2).Draw(r, "options"), app.CommitAfter(after), app.ReportCommit(&commit))
		for i := range keys {
			keys[i] += "=v"
		}
		c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return write(tx, keys...) }, opts...)
		})
		require.Greater(r, commit.TS, max(start, after))
		require.LessOrEqual(r, commit.TS, c.now())
	})
}

// Whichever calls of several transactions fail, each lock names a primary that its transaction holds.
func TestPrimariesAreHeld(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		c := open(t, "m")
		db, _ := c.client("locker", app.WithTxnDefaults(app.Pessimistic()))
		txns := []*app.Txn{c.begin(db), c.begin(db), c.begin(db)}
		for range 6 {
			tx, keys := txns[rapid.IntRange(0, 2).Draw(r, "transaction")], byteKeys(someKeys.Draw(r, "keys")...)
			c.do(func(ctx context.Context) { _, _ = tx.Lock(ctx, keys, app.NoWait()) })
			c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
			locks := c.w.Locks()
			for _, l := range locks {
				require.True(r, slices.ContainsFunc(locks, func(p ports.Lock) bool {
					return p.StartTS == l.StartTS && bytes.Equal(p.Key, l.Primary)
				}), "%+v", l)
			}
		}
	})
}
