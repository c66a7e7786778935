package main

import (
	"context"
	"io"
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/ports"
)

// lateReader waits before its first read.
type lateReader struct {
	io.Reader
	delay time.Duration
}

func (r *lateReader) Read(p []byte) (int, error) {
	time.Sleep(r.delay) // virtual time
	r.delay = 0
	return r.Reader.Read(p)
}

// lateBase is a backup whose base takes a while to open, once.
type lateBase struct {
	fs.FS
	delay time.Duration
}

func (d *lateBase) Open(name string) (fs.File, error) {
	if strings.HasPrefix(name, "base") && d.delay > 0 {
		time.Sleep(d.delay) // virtual time
		d.delay = 0
	}
	return d.FS.Open(name)
}

// withSlowWrites runs a test in virtual time, with a cluster whose prewrites take 20 seconds.
func withSlowWrites(t *testing.T, test func(*testing.T, *tikvx.Client)) {
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{Epoch: time.Now().UnixMilli()})
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		wall.Do(func(w *sim.World) {
			w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(20 * time.Second) })
		})
		test(t, db)
	})
}

// The input begins after 65 seconds, the answer takes ten minutes, and each of three commits takes 20 seconds.
func TestLoadLogsItsProgressWithoutATerminal(t *testing.T) {
	withSlowWrites(t, func(t *testing.T, db *tikvx.Client) {
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
			return tx.Put([]byte("old"), []byte("1"))
		}))
		var out, stderr lockedBuffer
		answer := &lateReader{strings.NewReader("yes\n"), 10 * time.Minute}
		to := &target{in: answer, out: &out, stderr: &stderr}
		in := &loadInput{name: "pipe", r: &lateReader{strings.NewReader("key,value\na,1\nb,2\n"), 65 * time.Second}}
		f := loadFlags{options: dump.LoadOptions{Replace: true, All: true}}
		require.NoError(t, f.run(t.Context(), db, to, in))
		time.Sleep(time.Minute)
		require.Regexp(t, `^(tikvx: reading pipe\n){2}.*type yes to continue\n.*\n`+
			`tikvx: writing: 1 of 2 keys\ntikvx: deleting: 0 of 1 key\n$`, stderr.String())
		require.Equal(t, "loaded 2 keys; 1 deleted\n", out.String())
	})
}

// The export takes 45 seconds without a callback. The load continues the rhythm of its lines.
func TestBackupRestoreLogsItsProgressWithoutATerminal(t *testing.T) {
	dir := t.TempDir()
	withSlowWrites(t, func(t *testing.T, db *tikvx.Client) {
		update := func(value string) {
			require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put([]byte("a"), []byte(value))
			}))
		}
		update("saved")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, backup.Run(ctx, db, dir, backup.Options{}))
		update("lost")

		var out, stderr lockedBuffer
		to := &target{out: &out, stderr: &stderr}
		f := backupRestoreFlags{load: loadFlags{options: dump.LoadOptions{Replace: true}, yes: true}}
		f.log = to.startProgressLog("reading the backup")
		defer f.log.stop()
		require.NoError(t, f.restore(t.Context(), to, db, dir, &lateBase{os.DirFS(dir), 45 * time.Second}))
		require.Regexp(t, `(?s)^tikvx: reading the backup\ntikvx: source: .*\ntikvx: comparing: .*key\n$`, stderr.String())
		require.Equal(t, "loaded 1 key\n", out.String())
	})
}
