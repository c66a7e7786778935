//go:build overlay && linux

package overlay

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func flock(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

func lockDescription(f *os.File) error {
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: 1, Len: 1})
}

func TestKillReleasesFileLocks(t *testing.T) {
	for name, lock := range map[string]func(*os.File) error{"flock": flock, "fcntl": lockDescription} {
		t.Run(name, func(t *testing.T) {
			dir, err := os.OpenRoot(t.TempDir())
			require.NoError(t, err)
			defer dir.Close()
			open := func(name string) *os.File {
				f, err := dir.Create(name)
				require.NoError(t, err)
				t.Cleanup(func() { f.Close() })
				return f
			}
			require.NoError(t, lock(open("the test's")))
			// Each run uses the same files, so the end of a run must release the locks too.
			checkKills(t, func(w *simtest.World) bool {
				inHost(w, "other", func() { w.NoErr(lock(open("the other's"))) })
				own := func(context.Context) { w.NoErr(lock(open("the shop's"))) }
				killed := killedOnce(w, own, own)
				require.Error(w, lock(open("the other's")))
				require.Error(w, lock(open("the test's")))
				return killed
			})
		})
	}
}

func TestKillClosesNoFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	checkKills(t, func(w *simtest.World) bool {
		opened := make(chan *os.File, 1)
		killed := killedOnce(w, func(context.Context) {
			f, err := os.Create(path)
			w.NoErr(err)
			opened <- f
		}, func(context.Context) {})
		f := <-opened
		w.NoErr(errorOf(f.WriteString("still open")))
		w.NoErr(f.Close())
		return killed
	})
}

func TestStartForgetsClosedFiles(t *testing.T) {
	withHost(t, func(w *simtest.World) {
		var files []weak.Pointer[os.File]
		inHost(w, "shop", func() {
			for range 10 {
				f, err := os.Open(os.DevNull)
				w.NoErr(err)
				w.NoErr(f.Close())
				files = append(files, weak.Make(f))
			}
		})
		runtime.GC()
		require.Nil(w, files[0].Value())
	})
}
