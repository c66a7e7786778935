package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// A pipelined transaction commits all of its many keys while regions split, leaders move and stores are busy.
func TestLargePipelinedTransactionCommitsUnderFaults(t *testing.T) {
	t.Parallel()
	n := sized(100_000, 30_000)
	faults := sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer, sim.FaultBusy)
	w, err := sim.New(sim.Config{
		Chooser: sim.NewSeeded(1, faults), Faults: faults, Disturbance: 20 * time.Millisecond,
	})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	ended, found := false, 0
	var loaded, read error
	w.Go("load", func(*sim.Task) {
		defer func() { ended = true }()
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		loaded = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			for i := range n {
				if err := tx.Put(fmt.Appendf(nil, "k%07d", i), fmt.Append(nil, i)); err != nil {
					return err
				}
			}
			return nil
		}, app.Pipelined(), app.BufferSize(256<<10))
		read = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
			found = 0
			for kv, err := range s.Scan(ctx) {
				if want := fmt.Sprintf("k%07d=%d", found, found); err != nil || string(kv.Key)+"="+string(kv.Value) != want {
					return errors.Join(err, fmt.Errorf("%s=%s, not %s", kv.Key, kv.Value, want))
				}
				found++
			}
			return nil
		})
	})
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return ended }))
	require.NoError(t, loaded)
	require.NoError(t, read)
	require.Equal(t, n, found)
	for _, f := range []sim.Fault{sim.FaultSplit, sim.FaultTransfer, sim.FaultBusy} {
		require.Positive(t, w.Counts()[f], "%v", f)
	}
}

// Under injected faults, a pipelined transaction is atomic and its reported outcome is correct. It leaves no locks if
// the stores are reachable.
func TestPipelinedOutcomesAreCorrectUnderFaults(t *testing.T) {
	t.Parallel()
	counts := map[app.Outcome]int{}
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		timeout := time.Duration(rapid.IntRange(1, 200).Draw(t, "ms")) * time.Millisecond
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer w.Close()
		faults := injectWriteFaults(w, "writer", seed)
		faults.rate = rapid.SampledFrom([]float64{0, 0.05, 0.2}).Draw(t, "share of faulty writes")
		faults.detourRate = rapid.SampledFrom([]float64{0, 0.1, 0.5}).Draw(t, "share of late requests")
		writer, _, err := embed.Tasks(w, "writer", seed)
		require.NoError(t, err)
		other, _, err := embed.Tasks(w, "other", seed)
		require.NoError(t, err)
		done := false
		w.Go("writer", func(task *sim.Task) {
			defer func() { done = true }()
			for round := range 3 {
				n := rapid.IntRange(1, 20).Draw(t, "keys")
				rollBack := rapid.IntRange(0, 3).Draw(t, "leaves") == 0
				outcome := runPipelinedRound(task, w, writer, round, n, timeout, rollBack)
				counts[outcome]++
				task.Sleep(2 * time.Minute) // wait until all delayed requests have arrived
				if faults.rate == 0 {
					require.Empty(t, w.Locks(), "the transaction ended after %v", timeout)
				}
				found := countKeys(t, w, other, round)
				require.Contains(t, []int{0, n}, found)
				if outcome != app.Unknown {
					require.Equal(t, outcome == app.Committed, found == n, "it is %v", outcome)
				}
			}
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	if !testing.Short() { // a short run has too few cases
		for _, outcome := range []app.Outcome{app.Committed, app.Aborted, app.Unknown} {
			require.Positive(t, counts[outcome], "%v: %v", outcome, counts)
		}
	}
}

// The property above rarely draws a commit that is applied while no reply arrives.
func TestPipelinedCommitWithoutAReplyIsUnknown(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{Seed: 1})
	require.NoError(t, err)
	defer w.Close()
	intercept(w, "writer", ports.VerbCommit, func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) })
	writer, _, err := embed.Tasks(w, "writer", 1)
	require.NoError(t, err)
	other, _, err := embed.Tasks(w, "other", 1)
	require.NoError(t, err)
	done := false
	w.Go("writer", func(task *sim.Task) {
		defer func() { done = true }()
		ctx := context.Background() // at a context's deadline the caller would report Unknown without the commit
		tx, err := writer.Begin(ctx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("a0/0"), []byte("v")))
		require.NoError(t, tx.Flush(ctx))
		_, err = tx.Commit(ctx)
		require.Equal(t, app.Unknown, app.OutcomeOf(err), "%v", err)
		task.Sleep(2 * time.Minute)
		require.Equal(t, 1, countKeys(t, w, other, 0))
	})
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
}

// runPipelinedRound writes n keys in a pipelined transaction with the given timeout, and returns the outcome. If
// rollBack is set, it does not commit: it waits for the timeout and rolls back, even while flushes are in flight.
func runPipelinedRound(
	task *sim.Task, w *sim.World, db *app.Client, round, n int, timeout time.Duration, rollBack bool,
) app.Outcome {
	limit := timeout
	if rollBack {
		limit = time.Minute
	}
	ctx, cancel := embed.Context(w, limit)
	defer cancel()
	tx, err := db.Begin(ctx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
	if err != nil {
		return app.Aborted
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	for i := range n {
		if err := tx.Put(fmt.Appendf(nil, "%c%d/%d", 'a'+i%26, round, i), make([]byte, 30)); err != nil {
			return app.Aborted
		}
	}
	if rollBack {
		task.Sleep(timeout)
		return app.Aborted
	}
	_, err = tx.Commit(ctx)
	return app.OutcomeOf(err)
}

// countKeys returns the number of committed keys from one round.
func countKeys(t require.TestingT, w *sim.World, db *app.Client, round int) (n int) {
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	s, err := db.Snapshot(ctx)
	require.NoError(t, err)
	for kv, err := range s.Scan(ctx) {
		require.NoError(t, err)
		if kv.Key[1] == byte('0'+round) {
			n++
		}
	}
	return n
}

// pipelinedModel compares a pipelined transaction with a map. The transaction's buffer holds only a few keys, so it
// writes the same keys in several generations.
type pipelinedModel struct {
	t    *rapid.T
	db   *app.Client
	task *sim.Task
	w    *sim.World
	tx   *app.Txn
	// base is the committed data, and own is the data that the transaction sees.
	base, own map[string]string
	// exists is true once the transaction has inserted a key that already exists, so its commit must fail.
	exists bool
}

func (m *pipelinedModel) letter() string {
	return string(rune('a' + rapid.IntRange(0, 7).Draw(m.t, "key")))
}

// splitSoon schedules region splits for when the next requests are in flight.
func (m *pipelinedModel) splitSoon() {
	for range rapid.IntRange(0, 3).Draw(m.t, "splits") {
		at := key.Codec{}.RegionKey(nil, []byte(m.letter()))
		delay := time.Duration(rapid.IntRange(0, 4000).Draw(m.t, "µs")) * time.Microsecond
		m.w.After(m.w.Now().Add(delay), func() { m.w.Split(at) })
	}
}

func (m *pipelinedModel) step(ctx context.Context) {
	k, value := m.letter(), rapid.StringN(1, 9, -1).Draw(m.t, "value")
	switch rapid.IntRange(0, 9).Draw(m.t, "step") {
	case 0, 1, 2:
		require.NoError(m.t, m.tx.Put([]byte(k), []byte(value)))
		m.own[k] = value
	case 3:
		require.NoError(m.t, m.tx.Delete([]byte(k)))
		delete(m.own, k)
	case 4:
		_, exists := m.own[k]
		if err := m.tx.Insert([]byte(k), []byte(value)); exists && errors.Is(err, app.ErrKeyExists) {
			return // rejected before any request was sent
		} else {
			require.NoError(m.t, err)
		}
		m.own[k], m.exists = value, exists
	case 5:
		found, err := m.tx.Get(ctx, []byte(k))
		m.checkRead(m.own, k, found, err)
	case 6: // another reader meets the locks
		s, err := m.db.Snapshot(ctx)
		require.NoError(m.t, err)
		found, err := s.Get(ctx, []byte(k))
		m.checkRead(m.base, k, found, err)
	case 7:
		m.splitSoon()
	default:
		left := time.Duration(rapid.IntRange(0, 20_000).Draw(m.t, "ms")) * time.Millisecond
		for ; left > 0; left -= time.Second / 2 {
			m.task.Sleep(min(left, time.Second/2))
			m.checkPrimaryAlive(ctx)
		}
	}
}

// checkPrimaryAlive checks that the primary lock has not expired. Otherwise another client could roll the transaction
// back.
func (m *pipelinedModel) checkPrimaryAlive(ctx context.Context) {
	now, err := m.db.Timestamp(ctx)
	require.NoError(m.t, err)
	for _, l := range m.w.Locks() {
		if l.StartTS == m.tx.StartTS() && bytes.Equal(l.Key, l.Primary) {
			require.LessOrEqual(m.t, now.Physical(), l.StartTS.Physical()+int64(l.TTL), "the lock of the primary has expired")
		}
	}
}

func (m *pipelinedModel) checkRead(data map[string]string, k string, found []byte, err error) {
	if want, exists := data[k]; exists {
		require.NoError(m.t, err)
		require.Equal(m.t, want, string(found))
	} else {
		require.ErrorIs(m.t, err, app.ErrNotFound)
	}
}

// A pipelined transaction reads its own writes, keeps its primary lock alive, and is atomic while regions split. It
// leaves no locks.
func TestPipelinedTransactionsMatchAMapModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		chooser := sim.NewSeeded(rapid.Uint64().Draw(t, "seed"), 0) // requests overtake each other
		cfg := sim.Config{Chooser: chooser, Splits: keyList("d")}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			m := &pipelinedModel{t: t, db: db, task: task, w: w, base: map[string]string{}}
			for range rapid.IntRange(0, 4).Draw(t, "old") {
				k := m.letter()
				m.base[k] = "old"
				require.NoError(t, put(ctx, db, k, "old"))
			}
			m.own = maps.Clone(m.base)
			var err error
			size, flushes := rapid.IntRange(1, 60).Draw(t, "buffer"), rapid.IntRange(1, 4).Draw(t, "flushes")
			m.tx, err = db.Begin(ctx, app.Pipelined(), app.BufferSize(size), app.MaxFlushes(flushes))
			require.NoError(t, err)
			for range rapid.IntRange(0, 25).Draw(t, "steps") {
				if !m.exists {
					m.step(ctx)
				}
			}
			m.splitSoon()
			if rapid.IntRange(0, 2).Draw(t, "end") == 0 {
				require.NoError(t, m.tx.Rollback(ctx))
			} else if _, err = m.tx.Commit(ctx); m.exists {
				require.ErrorIs(t, err, app.ErrKeyExists)
			} else {
				require.NoError(t, err)
				m.base = m.own
			}
			task.Sleep(time.Minute)
			require.Empty(t, w.Locks())
			now, err := db.Snapshot(ctx)
			require.NoError(t, err)
			text, err := contents(ctx, now)
			require.NoError(t, err)
			want := ""
			for _, k := range slices.Sorted(maps.Keys(m.base)) {
				want += k + "=" + m.base[k] + " "
			}
			require.Equal(t, want, text)
		})
	})
}
