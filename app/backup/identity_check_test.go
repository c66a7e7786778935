package backup

import (
	"bytes"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// identityFlips returns changes of one character in the range and in the job of a JSON file.
func identityFlips(job string) []func([]byte) []byte {
	return []func([]byte) []byte{
		func(text []byte) []byte { return bytes.Replace(text, []byte(`"to":"r"`), []byte(`"to":"p"`), 1) },
		func(text []byte) []byte { return bytes.Replace(text, []byte(job), []byte("0"+job[1:]), 1) },
	}
}

func requireBlamed(t require.TestingT, name string, err error) {
	var defect *FileError
	require.ErrorAs(t, err, &defect)
	require.Equal(t, name, defect.Name, "%v", err)
}

func TestDamagedNoteIsNamedAndBlamesNoBase(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyOnce()
		for notes := 1; notes <= sized(3, 2); notes++ {
			objects := w.copied(store).objects
			require.Len(w, objects.catalog().notes, notes)
			newest := lastOf(objects.catalog().notes)
			for _, flip := range append(identityFlips(w.progress().Job), func(text []byte) []byte { return text[1:] }) {
				flipped, name := newMemStore(0), objects[newest][0].Name
				flipped.objects = store.content()
				flipped.objects[name] = memObject{data: flip(store.objects[name].data)}
				c := w.copied(flipped)
				got, _, exportErr := export(c, ExportOptions{})
				status, err := Inspect(w.Context(), c, InspectOptions{})
				if notes == 1 {
					requireBlamed(w, newest.name(), exportErr)
					requireBlamed(w, newest.name(), err)
					continue
				}
				w.NoErr(exportErr)
				require.Equal(w, data{"a": "1"}, got)
				w.NoErr(err)
				require.Len(w, status.Damaged, 1)
				require.Equal(w, newest.name(), status.Damaged[0].Name)

				withoutKey, err := OpenCopies(w.Context(), flipped, ReadOptions{})
				w.NoErr(err)
				status, err = Inspect(w.Context(), withoutKey[0], InspectOptions{})
				w.NoErr(err)
				require.Len(w, status.Damaged, 1)
				require.ErrorContains(w, status.Damaged[0], newest.name())
			}
			w.runUntilBase()
			w.copyOnce()
		}
	})
}

func TestDamagedIdentityIsNamedAndBlamesNoBase(t *testing.T) {
	simulateCopy(t, func(w *world, _ *memStore) {
		w.copyOnce()
		intact := w.disk.copy()
		for _, flip := range identityFlips(w.progress().Job) {
			files := w.disk.copy()
			files[identityName].Data = flip(files[identityName].Data)
			_, _, err := export(files, ExportOptions{})
			requireBlamed(w, identityName, err)
			_, err = Inspect(w.Context(), files, InspectOptions{})
			requireBlamed(w, identityName, err)
			w.disk.restore(files)
			requireBlamed(w, identityName, w.start().wait())
			w.disk.restore(intact)
		}
	})
}

// The folders of early releases have neither settings nor notes, so only their bases can confirm backup.json.
func TestDamagedBaseDoesNotBlameTheIdentity(t *testing.T) {
	name, steps := baseAt(1).name(), []step{{keys: [3]string{"b"}}}
	foreign, _ := new(builder).build("other", steps)
	withSegment, _ := new(builder).build("own", steps)
	withSegment[name] = foreign[name]

	flipped, _ := new(builder).build("own", nil)
	stored := encodeHead(baseText("own", 1, data{}, false), "", 0)
	flipped[name].Data = bytes.Replace(stored, []byte(`"own"`), []byte(`"owl"`), 1)

	for _, files := range []fs.FS{withSegment, flipped} {
		status := inspect(t, files)
		require.NotEmpty(t, status.Damaged)
		require.Equal(t, name, status.Damaged[0].Name)
	}
}

func TestTwoNotesOutvoteAThirdWithoutAKey(t *testing.T) {
	store := newMemStore(0)
	own := identity{job: strings.Repeat("a", 16), keyspace: ports.NullKeyspace}
	for at := ports.Timestamp(1); at <= 3; at++ {
		id, n := own, note{at: at, written: time.Unix(1, 0)}
		n.settings = settings{keep: time.Hour, every: time.Second, dumpEvery: time.Hour, barrier: barrierPrefix + own.job}
		if at == 3 {
			id.keys.End = []byte("p")
		}
		store.objects[noteAt(at).name()] = memObject{data: id.encode(n.members()...)}
	}
	status, err := Inspect(t.Context(), openCopies(t, store.objects)[""], InspectOptions{})
	require.NoError(t, err)
	require.Len(t, status.Damaged, 1)
	require.Equal(t, noteAt(3).name(), status.Damaged[0].Name)
}
