package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

const shopKeyspace ports.KeyspaceID = 7

func withTimestampService() sim.Config {
	return sim.Config{TimestampService: true, Keyspaces: []ports.Keyspace{{ID: shopKeyspace, Name: "shop"}}}
}

// commitAndReadBack writes a value, requires that the next snapshot has it, and returns how it was committed.
func commitAndReadBack(w *simtest.World, db *tikvx.Client, value string) tikvx.CommitMode {
	var c tikvx.Commit
	require.NoError(w, db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put(b("k"), b(value))
	}, tikvx.ReportCommit(&c)))
	s, err := db.Snapshot(w.Context())
	require.NoError(w, err)
	got, err := s.Get(w.Context(), b("k"))
	require.NoError(w, err)
	require.Equal(w, value, string(got))
	return c.Mode
}

func TestCommitsHaveTwoPhasesWhileThereIsATimestampService(t *testing.T) {
	run(t, withTimestampService(), func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("shop", app.FastCommits(), tikvx.WithKeyspace("shop"))
		require.Equal(w, tikvx.TwoPhase, commitAndReadBack(w, db, "1"))
		w.Do(func(c *sim.World) { c.SetTimestampService(false) })
		time.Sleep(time.Second)
		require.Equal(w, tikvx.OnePhase, commitAndReadBack(w, db, "2"))
		w.Do(func(c *sim.World) { c.SetTimestampService(true) })
		require.Equal(w, tikvx.TwoPhase, commitAndReadBack(w, db, "3"))
	})
}

func TestKeyspaceOfAnotherGroupCannotBeOpened(t *testing.T) {
	db, wall, err := embed.Open(withTimestampService())
	require.NoError(t, err)
	defer db.Close(t.Context())
	wall.Do(func(c *sim.World) { c.SetKeyspaceGroup(shopKeyspace, 1) })
	_, err = embed.Client(wall, "shop", tikvx.WithKeyspace("shop"))
	require.ErrorIs(t, err, tikvx.ErrRejected)
	require.ErrorContains(t, err, "keyspace group 1")
}

// The transaction meets a lock after the move. To resolve it with a timestamp of the new group would be a violation.
func TestKeyspaceThatMovesToAnotherGroupEndsNoStore(t *testing.T) {
	run(t, withTimestampService(), func(w *simtest.World, _ *tikvx.Client) {
		ctx, db := w.Context(), w.Client("shop", tikvx.WithKeyspace("shop"))
		holder, err := db.Begin(ctx, tikvx.Pessimistic())
		require.NoError(w, err)
		_, err = holder.Lock(ctx, [][]byte{b("k")})
		require.NoError(w, err)
		writer, err := db.Begin(ctx)
		require.NoError(w, err)
		require.NoError(w, writer.Put(b("k"), b("lost")))

		w.Do(func(c *sim.World) { c.SetKeyspaceGroup(shopKeyspace, 1) })
		_, err = writer.Commit(ctx)
		require.ErrorIs(w, err, tikvx.ErrRejected)
		require.ErrorContains(w, err, "keyspace group 1")
		require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
		require.NoError(w, holder.Rollback(ctx))
		require.NoError(w, db.Raw().Put(ctx, b("k"), b("v")), "raw keys need no timestamps")

		w.Do(func(c *sim.World) { c.SetKeyspaceGroup(shopKeyspace, 0) })
		commitAndReadBack(w, db, "merged")
	})
}

func TestTiDBOriginIsRefusedWithATimestampService(t *testing.T) {
	_, _, err := embed.Open(withTimestampService(), tikvx.WithTiDBOrigin())
	require.ErrorIs(t, err, tikvx.ErrMisuse)
	require.ErrorContains(t, err, "timestamp service")
}

// originMonitor records which origins the requests name that stores execute.
type originMonitor struct{ fromTiDB map[bool]int }

func (*originMonitor) Submitted(*sim.Attempt)                              {}
func (*originMonitor) Answered(*sim.Attempt, ports.Reply)                  {}
func (*originMonitor) Unanswered(*sim.Attempt, ports.CauseKind)            {}
func (*originMonitor) Asked(*sim.Client, *ports.Query)                     {}
func (*originMonitor) Probing(*sim.Client, ports.Endpoint)                 {}
func (*originMonitor) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

func (m *originMonitor) Executed(h *ports.Header, req ports.Request, _ ports.Reply) {
	if req.Verb() == ports.VerbCheckTxnStatus {
		m.fromTiDB[h.FromTiDB]++
	}
}

func TestOnlyTheOptionNamesTiDBAsOrigin(t *testing.T) {
	for named, opts := range map[bool][]tikvx.ClientOption{false: nil, true: {tikvx.WithTiDBOrigin()}} {
		run(t, sim.Config{}, func(w *simtest.World, other *tikvx.Client) {
			ctx, seen := w.Context(), &originMonitor{fromTiDB: map[bool]int{}}
			w.Do(func(c *sim.World) { c.Watch(seen) })
			holder, err := other.Begin(ctx, tikvx.Pessimistic())
			require.NoError(w, err)
			_, err = holder.Lock(ctx, [][]byte{b("k")})
			require.NoError(w, err)
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			require.Error(w, w.Client("writer", opts...).Update(short, func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put(b("k"), b("v"))
			}))
			require.NoError(w, holder.Rollback(ctx))
			require.Positive(w, seen.fromTiDB[named])
			require.Zero(w, seen.fromTiDB[!named])
		})
	}
}
