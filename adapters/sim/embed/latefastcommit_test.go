package embed_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// stallPrewrites simulates a hung connection of the client "writer". Each prewrite fails after a second. The first one
// reaches its store after delay, right after a compaction, and the others never do.
func stallPrewrites(w *sim.World, delay time.Duration) {
	sent := 0
	intercept(w, "writer", ports.VerbPrewrite, func(x *sim.Exchange) {
		if sent++; sent == 1 {
			w.After(w.Now().Add(delay), func() {
				w.Compact()
				x.Release()
			})
		}
		holdFor(w, x, time.Second, func() { x.Fail(ports.CauseHung) })
	})
}

// A commit in one phase is lost, and found to be aborted. Garbage is collected, the record of that among it. Then the
// request arrives: nothing of the transaction may take effect.
func TestLateCommitBehindTheCollector(t *testing.T) {
	for _, c := range []struct {
		name       string
		life, late time.Duration
		patience   time.Duration
		collect    time.Duration
	}{
		{"life of 15 s", 15 * time.Second, 50 * time.Second, 5 * time.Second, 0},
		{"life of 30 s", 30 * time.Second, 65 * time.Second, 10 * time.Second, 0},
		{"life of a minute", time.Minute, 85 * time.Second, 25 * time.Second, 0},
		{"Admin.GC that keeps a second", 0, 115 * time.Second, 59 * time.Second, time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Chooser: sim.Boring{}, GCLife: c.life})
			require.NoError(t, err)
			defer w.Close()
			stallPrewrites(w, c.late)
			writer, _, err := embed.Tasks(w, "writer", 1, app.FastCommits())
			require.NoError(t, err)
			other, _, err := embed.Tasks(w, "other", 1)
			require.NoError(t, err)
			done, aborted := false, false
			w.Go("writer", func(task *sim.Task) {
				task.Sleep(5 * c.life)
				begin := w.Now()
				ctx, cancel := embed.Context(w, c.patience)
				defer cancel()
				tx, err := writer.Begin(ctx)
				require.NoError(t, err)
				require.NoError(t, tx.Put([]byte("k"), []byte("v")))
				id, err := tx.ID()
				require.NoError(t, err)
				if c.collect > 0 {
					w.Go("collector", func(task *sim.Task) {
						task.Sleep(4 * time.Second)
						ctx, cancel := embed.Context(w, time.Hour)
						defer cancel()
						_, err := other.AbortTxn(ctx, id)
						aborted = app.OutcomeOf(err) == app.Aborted
						report, err := other.Admin().GC(ctx, c.collect)
						require.NoError(t, err)
						t.Logf("collected up to %v after %v", report.SafePoint > tx.StartTS(), w.Now().Sub(begin))
						w.Compact()
					})
				}
				_, told := tx.Commit(ctx)
				later, cancel := embed.Context(w, time.Minute)
				defer cancel()
				_, err = other.ResolveOutcome(later, id)
				t.Logf("after %v the commit is %v, and %v when it is asked for",
					w.Now().Sub(begin), app.OutcomeOf(told), app.OutcomeOf(err))
				task.Sleep(5 * time.Minute)
				_, read := other.SnapshotAt(ports.MaxTimestamp).Get(context.Background(), []byte("k"))
				if (aborted || app.OutcomeOf(err) == app.Aborted) && !errors.Is(read, app.ErrNotFound) {
					t.Errorf("the transaction was aborted for ever, and its key is there: %v", read)
				}
				done = true
			})
			require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
		})
	}
}
