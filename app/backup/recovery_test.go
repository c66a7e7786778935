package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// These tests cover failures that last, and that the backup must outlast without an operator.

func TestRetentionMakesRoomOnAFullDisk(t *testing.T) {
	for name, fill := range map[string]func(*world){
		"for a base":    func(w *world) { w.disk.setMaxBases(2) },
		"for a segment": func(w *world) { w.disk.setMaxBases(1) },
		"after a gap": func(w *world) {
			w.disk.setMaxBases(2)
			w.replaceSource()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(w *world) {
				w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, 6*time.Second, 3*time.Second
				s := w.start()
				w.await(time.Minute, "second base", func(p Progress) bool { return p.Dumps == 2 })
				fill(w)
				w.catchUp()
				w.disk.setMaxBases(2)
				w.requireExact(w.awaitBase())
				w.NoErr(s.stop())
				require.Empty(w, w.status().Damaged)
			})
		})
	}
}

func TestFullDiskKeepsTheLastMoment(t *testing.T) {
	simulate(t, sim.Config{}, func(w *world) {
		w.opts.Range, w.opts.DumpEvery, w.opts.Keep = watchedKeys, 4*time.Second, time.Second
		s := w.start()
		w.awaitBase()
		w.write(data{"a": "1"})
		w.catchUp()
		w.disk.setFull(true)
		time.Sleep(15 * time.Second)
		w.NoErr(s.stop())
		require.Equal(w, 1, w.status().Dumps)
		w.requireExport(ExportOptions{}, data{"a": "1"})
	})
}

func TestRejectionOnlyDelaysARunningBackup(t *testing.T) {
	for name, reject := range map[string]func(*sim.World) (undo func()){
		"a store aborts scans": func(c *sim.World) func() {
			return c.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				x.Answer(&ports.ScanReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "IO error"}})
			})
		},
		"a proxy rejects scans": func(c *sim.World) func() {
			return c.Intercept(ports.VerbScan, func(x *sim.Exchange) { x.Fail(ports.CauseRejected) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(w *world) {
				s := w.start()
				w.catchUp()
				w.write(data{"a": "1", "r": "1"})
				var undo func()
				w.Do(func(c *sim.World) { undo = reject(c) })
				time.Sleep(5 * time.Second)
				w.Do(func(*sim.World) { undo() })
				w.catchUp()
				w.NoErr(s.stop())
				require.Contains(w, w.logged(), "rejected")
				w.requireExport(ExportOptions{}, data{"a": "1", "r": "1"})
			})
		})
	}
}

func TestBackupOutlastsADisabledKeyspace(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(w *world) {
		w.opts.Every = 20 * time.Second
		s := w.start()
		w.catchUp()
		for _, state := range []ports.KeyspaceState{ports.KeyspaceDisabled, ports.KeyspaceEnabled} {
			w.Do(func(c *sim.World) { _ = c.SetKeyspaceState(7, state) }) // the log shows the effect
			time.Sleep(65 * time.Second)
		}
		w.write(data{"a": "1"})
		w.catchUp()
		w.NoErr(s.stop())
		require.Contains(w, w.logged(), "is disabled")
		w.requireExport(ExportOptions{}, data{"a": "1"})
	}, app.WithKeyspace("app"))
}
