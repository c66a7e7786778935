package scenarios_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The range gets its old values back and is writable afterwards. Keys outside the range keep their values.
func TestFlashbackRestoresOnlyItsRange(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("c", "g")}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		for _, k := range []string{"a", "b", "d", "h"} {
			require.NoError(t, put(ctx, db, k, "old"))
		}
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		for _, k := range []string{"a", "b", "e", "h", "i"} {
			require.NoError(t, put(ctx, db, k, "new"))
		}
		var phases []app.FlashbackPhase
		save := func(j app.FlashbackJob) error {
			phases = append(phases, j.Phase)
			return nil
		}
		admin := db.Admin()
		report, err := admin.Flashback(ctx, keyRange("b", "i"), to, save)
		require.NoError(t, err)
		require.Equal(t, app.RangeReport{Regions: 3}, report)
		require.Equal(t, app.FlashbackBegun, phases[0])
		require.Equal(t, app.FlashbackFinishing, phases[len(phases)-1])
		now, err := db.Snapshot(ctx)
		require.NoError(t, err)
		text, err := contents(ctx, now)
		require.NoError(t, err)
		require.Equal(t, "a=new b=old d=old h=old i=new ", text)
		require.NoError(t, put(ctx, db, "b", "newer"))
		state, err := admin.GCState(ctx)
		require.NoError(t, err)
		require.Empty(t, state.Barriers)

		for _, ts := range []ports.Timestamp{0, ports.MaxTimestamp, ports.TimestampAt(time.Now().AddDate(9, 0, 0))} {
			_, err = admin.Flashback(ctx, app.KeyRange{}, ts, save)
			require.ErrorIs(t, err, app.ErrMisuse)
		}
		_, err = admin.Flashback(ctx, app.KeyRange{}, to, nil)
		require.ErrorIs(t, err, app.ErrMisuse)
		_, err = admin.ResumeFlashback(ctx, app.FlashbackJob{})
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}

// A snapshot from before a flashback sees all writes of a committed transaction, even if a secondary was still locked.
func TestFlashbackKeepsEarlierCommitsAtomic(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Splits: keyList("c")}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, w.Script("busy verb=Commit nth=2 times=1000000")) // every Commit request except the primary's
		require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			require.NoError(t, tx.Put([]byte("a"), []byte("new")))
			return tx.Put([]byte("h"), []byte("new"))
		}))
		require.Len(t, w.Locks(), 1)
		between, err := db.Snapshot(ctx)
		require.NoError(t, err)
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
		require.NoError(t, err)
		text, err := contents(ctx, between)
		require.NoError(t, err)
		require.Equal(t, "a=new h=new ", text)
		now, err := db.Snapshot(ctx)
		require.NoError(t, err)
		text, err = contents(ctx, now)
		require.NoError(t, err)
		require.Empty(t, text)
		w.Heal()
	})
}

func TestFlashbackBelowTheSafePointChangesNothing(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		require.NoError(t, put(ctx, db, "a", "old"))
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "a", "new"))
		task.Sleep(time.Hour)
		_, err = db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
		require.ErrorIs(t, err, app.ErrTooOld)
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		require.Equal(t, "new", valueText(ctx, s, "a"))
	})
}

// writeCounter runs 25 transactions. Each writes its number to three keys in the flashback's range and one outside.
func writeCounter(ctx context.Context, db *app.Client) error {
	for i := range 25 {
		err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			for _, k := range []string{"k010", "k030", "k049", "z"} {
				if err := tx.Put([]byte(k), fmt.Append(nil, i)); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil && !errors.Is(err, app.ErrUnavailable) && !errors.Is(err, app.ErrRejected) {
			return err
		}
	}
	return nil
}

// A range is flashed back while another client writes inside and outside it, and regions split, merge and move. The
// process that runs the flashback dies at random, and a new process resumes the job. The range must get its old
// contents back, and the old snapshot must not change.
func TestFlashbackRestoresItsRangeUnderFaults(t *testing.T) {
	t.Parallel()
	// A duplicate prepare request that a store executes after the flashback would block its region again, so requests are
	// not duplicated.
	faults := sim.AllFaults &^ (1<<sim.FaultDuplicate | 1<<sim.FaultLateDuplicate)
	stop := errors.New("the process dies")
	// Clients use two-phase commit: an async or one-phase commit after the flashback can get a lower commit_ts than the
	// flashback.
	simtest.Run(t, sim.Config{Splits: keyList("k020", "k035", "m"), Faults: faults},
		func(w *simtest.World, _ *app.Client) {
			db := w.Client("admin", app.WithDefaultTimeout(10*time.Minute))
			w.NoErr(db.Update(w.Context(), putOldKeys(50)))
			var before string
			var to, end ports.Timestamp
			writer := w.Client("writer", app.WithDefaultTimeout(10*time.Minute))
			w.Go("writer", func(ctx context.Context) error { return writeCounter(ctx, writer) })
			w.Go("admin", func(ctx context.Context) error {
				snap, err := db.Snapshot(ctx)
				if err != nil {
					return err
				}
				to = snap.TS()
				if before, err = contents(ctx, snap); err != nil {
					return err
				}
				var stored []byte
				save := func(j app.FlashbackJob) (err error) {
					end = j.CommitTS
					if stored, err = json.Marshal(j); err == nil && w.Choose(4) == 0 {
						err = stop
					}
					return err
				}
				_, err = db.Admin().Flashback(ctx, app.PrefixRange([]byte("k")), to, save, app.Parallel(1+w.Choose(3)))
				for err != nil {
					if !errors.Is(err, stop) && !errors.Is(err, app.ErrUnavailable) {
						return err
					}
					var job app.FlashbackJob
					if err := json.Unmarshal(stored, &job); err != nil {
						return err
					}
					_, err = w.Client("successor", app.WithDefaultTimeout(10*time.Minute)).Admin().ResumeFlashback(
						ctx, job, app.SaveFlashback(save))
				}
				return nil
			})
			w.WaitFor(20*time.Second, 30*time.Minute)
			after, err := contents(w.Context(), db.SnapshotAt(end))
			w.NoErr(err)
			inside := func(text string) string { // z is outside
				text, _, _ = strings.Cut(text, "z=")
				return text
			}
			if inside(after) != inside(before) {
				w.Errorf("after the flashback there is %s, before there was %s", after, before)
			}
			again, err := contents(w.Context(), db.SnapshotAt(to))
			w.NoErr(err)
			if again != before {
				w.Errorf("the old snapshot has changed: %s", again)
			}
		})
}

// A client commits a transaction, and dies before it commits the secondary in another region. The range is then flashed
// back to a timestamp after the commit. Both writes must remain, also in a keyspace.
func TestFlashbackKeepsCommittedTransactions(t *testing.T) {
	t.Parallel()
	for _, api := range []sim.API{sim.APIAny, sim.APIV2} {
		for _, keyspace := range []string{"", "app"} {
			if keyspace == "" && api == sim.APIV2 {
				continue
			}
			t.Run(fmt.Sprintf("api %d, keyspace %q", api, keyspace), func(t *testing.T) {
				var opts []app.ClientOption
				prefix := ""
				if keyspace != "" {
					opts, prefix = append(opts, app.WithKeyspace(keyspace)), "x\x00\x00\x07"
				}
				w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces(), API: api})
				require.NoError(t, err)
				defer w.Close()
				require.True(t, w.Split([]byte(prefix+"k2")))
				writer, process, err := embed.Tasks(w, "writer", 1, opts...)
				require.NoError(t, err)
				db, _, err := embed.Tasks(w, "admin", 1, opts...)
				require.NoError(t, err)
				done := false
				w.Go("writer", func(*sim.Task) {
					ctx, cancel := embed.Context(w, time.Minute)
					defer cancel()
					require.NoError(t, w.Script("lose-request client=writer verb=Commit nth=2 times=9999"))
					require.NoError(t, writer.Update(ctx, func(_ context.Context, tx *app.Txn) error {
						return cmp.Or(tx.Put([]byte("k1"), []byte("v")), tx.Put([]byte("k2"), []byte("v")))
					}))
					process.Crash()
				})
				w.Go("admin", func(task *sim.Task) {
					ctx, cancel := embed.Context(w, time.Hour)
					defer cancel()
					task.Sleep(time.Minute)
					require.Len(t, w.Locks(), 1, "k2 is locked")
					to, err := db.Timestamp(ctx)
					require.NoError(t, err)
					require.NoError(t, put(ctx, db, "k3", "by mistake"))
					_, err = db.Admin().Flashback(ctx, keyRange("k", "l"), to, func(app.FlashbackJob) error { return nil })
					require.NoError(t, err)
					s, err := db.Snapshot(ctx)
					require.NoError(t, err)
					text, err := contents(ctx, s)
					require.NoError(t, err)
					if text != "k1=v k2=v " {
						t.Errorf("of a committed transaction there is %q", text)
					}
					done = true
				})
				w.Run(w.Now().Add(2*time.Hour), func() bool { return done })
				require.True(t, done)
			})
		}
	}
}

// A flashback in one keyspace must not roll back transactions in another keyspace.
func TestFlashbackStaysInItsKeyspace(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces(), API: sim.APIV2})
	require.NoError(t, err)
	defer w.Close()
	neighbour, _, err := embed.Tasks(w, "neighbour", 1, app.WithKeyspace("other"))
	require.NoError(t, err)
	db, _, err := embed.Tasks(w, "admin", 1, app.WithKeyspace("app"))
	require.NoError(t, err)
	done := false
	w.Go("neighbour", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		tx, err := neighbour.Begin(ctx, app.Pessimistic())
		require.NoError(t, err)
		_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		task.Sleep(10 * time.Second) // meanwhile the other keyspace is flashed back
		_, err = tx.Commit(ctx)
		if err != nil {
			t.Errorf("a transaction of another keyspace: %v", err)
		}
		done = true
	})
	w.Go("admin", func(task *sim.Task) {
		ctx, cancel := embed.Context(w, time.Hour)
		defer cancel()
		task.Sleep(time.Second)
		to, err := db.Timestamp(ctx)
		require.NoError(t, err)
		require.NoError(t, put(ctx, db, "k", "by mistake"))
		_, err = db.Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
		require.NoError(t, err)
		thief, _, err := embed.Tasks(w, "thief", 1, app.WithKeyspace("other"))
		require.NoError(t, err)
		if err := thief.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.Lock(ctx, [][]byte{[]byte("k")}, app.NoWait()); err != nil {
				return err
			}
			return tx.Put([]byte("k"), []byte("stolen"))
		}, app.Pessimistic()); err == nil {
			t.Error("a key that a transaction of another keyspace has locked was changed by a third one")
		}
	})
	w.Run(w.Now().Add(2*time.Hour), func() bool { return done })
	require.True(t, done)
}

// If regions are not split at keyspace boundaries, a flashback of a whole keyspace splits the regions first. Otherwise
// the flashback would also restore old values of the neighbouring keyspaces.
func TestFlashbackSplitsRegionsAtKeyspaceBounds(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"app", "other"} {
		t.Run(name, func(t *testing.T) {
			cfg := sim.Config{Chooser: sim.Boring{}, Keyspaces: testKeyspaces(), API: sim.APIV2}
			runTask(t, cfg, func(ctx context.Context, _ *app.Client, task *sim.Task, w *sim.World) {
				for len(w.Regions()) > 1 {
					list := w.Regions()
					w.Merge(list[0].ID, list[1].ID)
					task.Sleep(time.Second)
				}
				clients := map[string]*app.Client{}
				for _, space := range []string{"app", "other"} {
					db, _, err := embed.Tasks(w, space, 1, app.WithKeyspace(space))
					require.NoError(t, err)
					clients[space] = db
				}
				to, err := clients[name].Timestamp(ctx)
				require.NoError(t, err)
				for _, db := range clients {
					require.NoError(t, put(ctx, db, "k", "new"))
				}
				_, err = clients[name].Admin().Flashback(ctx, app.KeyRange{}, to, func(app.FlashbackJob) error { return nil })
				require.NoError(t, err)
				for space, db := range clients {
					s, err := db.Snapshot(ctx)
					require.NoError(t, err)
					text, err := contents(ctx, s)
					require.NoError(t, err)
					require.Equal(t, space == name, text == "", "%s has %q", space, text)
				}
			})
		})
	}
}
