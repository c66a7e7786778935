package backup

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestBackupOfAnEarlyReleaseGainsItsKeyspaceName(t *testing.T) {
	simulate(t, sim.Config{API: sim.APIV2, Keyspaces: keyspaces}, func(w *world) {
		store := newMemStore(0)
		w.opts.Copy = &CopyOptions{Store: store, Name: "memory"}
		w.copyOnce()
		require.Equal(w, "app", w.status().KeyspaceName)
		replaceName := func(member string) {
			replace := func(text []byte) []byte {
				return bytes.Replace(text, []byte(`"keyspace_name":"app",`), []byte(member), 1)
			}
			files := w.disk.copy()
			for _, file := range files {
				file.Data = replace(file.Data)
			}
			w.disk.restore(files)
			for name, o := range store.objects {
				store.objects[name] = memObject{replace(o.data), o.modified}
			}
		}
		replaceName("")
		require.Empty(w, w.status().KeyspaceName)
		w.copyOnce()
		require.Equal(w, "app", w.status().KeyspaceName)
		require.NotContains(w, string(w.disk.copy()[identityName].Data), "keyspace_name")

		w.opts.DumpEvery = time.Second
		s, now := w.start(), w.now()
		w.await(time.Minute, "base", func(p Progress) bool { return p.CopyLastDump > now })
		w.NoErr(s.stop())
		require.Equal(w, "app", inspect(w, w.copied(store)).KeyspaceName)

		replaceName(`"keyspace_name":"other",`) // a recovered PD has given the ID to another keyspace
		require.ErrorIs(w, w.start().wait(), ErrOtherSource)
	}, app.WithKeyspace("app"))
}
