package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var logKeys = app.PrefixRange([]byte("log/"))

func (w *world) removeVersions(r app.KeyRange) error {
	_, err := w.db.Admin().DeleteRange(w.Context(), r)
	return err
}

func (w *world) deleteKeys(r app.KeyRange) {
	_, err := w.db.DeleteRange(w.Context(), r)
	w.NoErr(err)
}

// The way that the refusal names must work, and must cost the backup neither a base nor a gap.
func TestExportsHaveNoRemovedKeys(t *testing.T) {
	for _, isPD85 := range []bool{false, true} {
		simulate(t, sim.Config{NoGCStates: isPD85}, func(w *world) {
			w.opts.Range = watchedKeys
			w.write(data{"kept": "1"})
			s := w.start()
			for range 2 {
				w.write(data{"log/1": "1"})
				w.catchUp()
				err := w.removeVersions(logKeys)
				require.ErrorIs(w, err, app.ErrBlocked)
				require.Regexp(w, "backup-"+w.progress().Job+".*db.DeleteRange.*IgnoringBackups", err.Error())
				require.Equal(w, app.NotApplied, app.OutcomeOf(err))
				w.deleteKeys(logKeys)
				w.catchUp()
				w.catchUp() // the barrier follows the position
				w.NoErr(w.removeVersions(logKeys))
				w.requireExport(ExportOptions{At: w.catchUp()}, data{"kept": "1"})
			}
			w.NoErr(s.stop())
			require.EqualValues(w, 1, w.progress().Dumps)
			require.Zero(w, w.progress().Gaps)
		})
	}
}

// The backup's own barrier passes the deletion while the dump of an earlier snapshot still needs the keys.
func TestVersionsStayWhileABaseIsDumped(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery = watchedKeys, 20*time.Second
		w.write(data{"kept": "1", "log/1": "1"})
		isDumping := make(chan struct{})
		w.onceAt("create", "base", 1, func() {
			close(isDumping)
			time.Sleep(10 * time.Second)
		})
		s := w.start()
		<-isDumping
		require.ErrorContains(w, w.removeVersions(logKeys), "db.DeleteRange")
		w.deleteKeys(logKeys)
		w.catchUp()
		w.catchUp()
		err := w.removeVersions(logKeys)
		require.ErrorIs(w, err, app.ErrBlocked)
		require.ErrorContains(w, err, "snapshot is released")
		w.NoErr(w.removeVersions(app.PrefixRange([]byte("never written/"))))
		w.await(time.Minute, "base", func(p Progress) bool { return p.Dumps == 2 })
		w.NoErr(w.removeVersions(logKeys))
		w.NoErr(s.stop())
		require.Zero(w, w.progress().Mismatches)
	})
}

func TestRemovalInAKeyspaceWhoseOwnGCHasPassedABackup(t *testing.T) {
	cfg := sim.Config{API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 7, Name: "app"}, {ID: 8, Name: "own", OwnGC: true}}}
	simulate(t, cfg, func(w *world) {
		w.write(data{"log/1": "1"})
		backup := app.Barrier{Name: barrierPrefix + newID(), TS: w.now(), TTL: time.Hour}
		w.NoErr(w.Client("other", app.WithKeyspace("app")).Admin().SetBarrier(w.Context(), backup))
		_, err := w.db.Admin().GC(w.Context(), 0, app.UpTo(w.now()), app.OwnKeyspace())
		w.NoErr(err)
		require.ErrorIs(w, w.removeVersions(logKeys), app.ErrBlocked)
		w.NoErr(w.removeVersions(app.PrefixRange([]byte("never written/"))))
	}, app.WithKeyspace("own"))
}

func TestStoppedBackupKeepsTheVersionsThatItHasNotRecorded(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.MaxLag = watchedKeys, 10*time.Minute
		w.write(data{"log/1": "1"})
		s := w.start()
		w.catchUp()
		w.NoErr(s.stop())
		w.write(data{"job/1": "1"})
		for _, r := range []app.KeyRange{logKeys, app.PrefixRange([]byte("job/"))} {
			w.deleteKeys(r)
			require.ErrorIs(w, w.removeVersions(r), app.ErrBlocked)
		}
		w.NoErr(w.removeVersions(app.PrefixRange([]byte("never written/"))))
		w.NoErr(w.removeVersions(app.KeyRange{Start: logKeys.Start, End: logKeys.Start}))
		time.Sleep(11 * time.Minute)
		w.NoErr(w.removeVersions(logKeys)) // the barrier has expired
	})
}

func TestDestroyRangeIsBlockedByABackup(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range = watchedKeys
		w.write(data{"log/1": "1"})
		unused := w.now()
		_, err := w.db.Admin().GC(w.Context(), 0, app.UpTo(unused))
		w.NoErr(err)
		s := w.start()
		w.catchUp()
		err = w.db.Admin().DestroyRange(w.Context(), logKeys, app.UnusedSince(unused))
		require.ErrorIs(w, err, app.ErrBlocked)
		require.ErrorContains(w, err, "IgnoringBackups")
		w.NoErr(w.db.Admin().IgnoringBackups().DestroyRange(w.Context(), logKeys, app.UnusedSince(unused)))
		_, err = w.db.Get(w.Context(), []byte("log/1"))
		require.ErrorIs(w, err, app.ErrNotFound)
		w.NoErr(s.stop())
	})
}

func TestOtherBarriersDoNotBlockARemoval(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.write(data{"log/1": "1"})
		_, err := w.db.SnapshotAt(w.now()).Hold(w.Context())
		w.NoErr(err)
		for _, name := range []string{"backup", "backup-nightly", "feed-importer", "feed-:", "report"} {
			w.NoErr(w.db.Admin().SetBarrier(w.Context(), app.Barrier{Name: name, TS: w.now(), TTL: time.Hour}))
		}
		w.NoErr(w.removeVersions(logKeys))
	})
}
