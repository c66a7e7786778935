package scenarios_test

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

// commitAndReadBack writes a value, checks that the next snapshot sees it, and returns the commit mode.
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
	t.Parallel()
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
	t.Parallel()
	db, wall, err := embed.Open(withTimestampService())
	require.NoError(t, err)
	defer db.Close(t.Context())
	wall.Do(func(c *sim.World) { c.SetKeyspaceGroup(shopKeyspace, 1) })
	_, err = embed.Client(wall, "shop", tikvx.WithKeyspace("shop"))
	require.ErrorIs(t, err, tikvx.ErrRejected)
	require.ErrorContains(t, err, "keyspace group 1")
}

// The transaction meets a lock after the keyspace has moved. It must not resolve the lock with a timestamp from the new
// keyspace group.
func TestTimestampsOfAnotherGroupAreNeverUsed(t *testing.T) {
	t.Parallel()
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

func TestTiDBOriginIsRejectedWithATimestampService(t *testing.T) {
	t.Parallel()
	_, _, err := embed.Open(withTimestampService(), tikvx.WithTiDBOrigin())
	require.ErrorIs(t, err, tikvx.ErrMisuse)
	require.ErrorContains(t, err, "timestamp service")
}

// originMonitor counts the CheckTxnStatus requests that stores execute, by whether they name TiDB as their origin.
type originMonitor struct{ fromTiDB map[bool]int }

func (*originMonitor) Submitted(*sim.Attempt) {}

func (*originMonitor) Answered(*sim.Attempt, ports.Reply) {}

func (*originMonitor) Unanswered(*sim.Attempt, ports.CauseKind) {}

func (*originMonitor) Asked(*sim.Client, *ports.Query) {}

func (*originMonitor) Probing(*sim.Client, ports.Endpoint) {}

func (*originMonitor) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

func (m *originMonitor) Executed(h *ports.Header, req ports.Request, _ ports.Reply) {
	if req.Verb() == ports.VerbCheckTxnStatus {
		m.fromTiDB[h.FromTiDB]++
	}
}

func TestOnlyTheOptionNamesTiDBAsOrigin(t *testing.T) {
	t.Parallel()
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

// The external timestamp cannot decrease, and setting it is idempotent.
func TestExternalTimestampOnlyIncreases(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		admin := db.Admin()
		ts, err := admin.ExternalTimestamp(ctx)
		require.NoError(t, err)
		require.Zero(t, ts)
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		for range 2 {
			require.NoError(t, admin.SetExternalTimestamp(ctx, now))
			ts, err = admin.ExternalTimestamp(ctx)
			require.NoError(t, err)
			require.Equal(t, now, ts)
		}
		err = admin.SetExternalTimestamp(ctx, now-1)
		require.ErrorIs(t, err, app.ErrRejected)
		require.ErrorContains(t, err, "the external timestamp is already greater")
		err = admin.SetExternalTimestamp(ctx, ports.ComposeTimestamp(now.Physical()+3_600_000, 0))
		require.ErrorIs(t, err, app.ErrMisuse)
		require.ErrorContains(t, err, "PD has not reached the timestamp yet")
		for _, ts := range []ports.Timestamp{0, ports.MaxTimestamp} {
			require.ErrorIs(t, admin.SetExternalTimestamp(ctx, ts), app.ErrMisuse)
		}
	})
}

// A read at a timestamp that PD cannot have allocated fails immediately, because a retry cannot succeed.
func TestReadsAtFutureTimestampsFailImmediately(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "reader", 1)
	require.NoError(t, err)
	far := w.Reserve(1) + ports.ComposeTimestamp(time.Hour.Milliseconds(), 0)
	var took time.Duration
	w.Go("reader", func(*sim.Task) {
		ctx, cancel := embed.Context(w, 10*time.Second)
		defer cancel()
		began := w.Now()
		_, err = db.SnapshotAt(far).Get(ctx, []byte("k"))
		took = w.Now().Sub(began)
		require.NoError(t, db.Close(ctx))
	})
	w.Run(w.Now().Add(time.Minute), nil)
	require.ErrorIs(t, err, app.ErrMisuse)
	require.Less(t, took, 100*time.Millisecond)
}

// A Unix time that is mistaken for a timestamp lies in 1970, before any data was written.
func TestUnixTimeAsTimestampIsMisuse(t *testing.T) {
	t.Parallel()
	simulated := sim.Config{Epoch: simtest.Epoch}
	runTask(t, simulated, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		require.NoError(t, put(ctx, db, "a", "1"))
		now, err := db.Timestamp(ctx)
		require.NoError(t, err)
		at := now.Time()
		for _, n := range []int64{at.Unix(), at.UnixMilli(), at.UnixMicro()} {
			ts := ports.Timestamp(n)
			_, err := db.Admin().Flashback(ctx, app.KeyRange{}, ts, func(app.FlashbackJob) error { return nil })
			require.ErrorIs(t, err, app.ErrMisuse)
			require.ErrorIs(t, db.Admin().DestroyRange(ctx, app.AllKeys(), app.UnusedSince(ts)), app.ErrMisuse)
		}
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.Equal(t, "1", valueText(ctx, s, "a"))
	})
	old := sim.Config{Epoch: time.Hour.Milliseconds()} // a cluster whose clock shows 1970
	runTask(t, old, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "a", "1"))
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
		require.NoError(t, err)
	})
}
