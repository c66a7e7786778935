package backup

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

// This file has the harness that alters files, truncates objects and changes ciphers.

// fakeAgeIntro begins the objects of useAge. Spaces follow it, and then the output of scramble.
const fakeAgeIntro = "age-encryption.org/v1\n"

// useAge makes the next runs encrypt small files to the size that age gives them for a number of recipients.
func (w *world) useAge(recipients int) {
	w.opts.Copy.Recipients = slices.Repeat([]string{"age1" + strings.Repeat("q", 58)}, recipients)
	w.opts.Copy.Encrypt = func(to io.Writer) (io.WriteCloser, error) {
		size := ageFraming + ageTag + x25519Stanza*recipients - len(scrambleHeader)
		if _, err := fmt.Fprintf(to, "%-*s", size, fakeAgeIntro); err != nil {
			return nil, err
		}
		return scramble(to)
	}
}

// alter changes the content of a file, and returns a function that undoes that.
func (w *world) alter(name string, change func([]byte) []byte) (repair func()) {
	replace := func(change func([]byte) []byte) (old []byte) {
		w.disk.mu.Lock()
		defer w.disk.mu.Unlock()
		file := w.disk.files[name]
		old = file.data
		file.data = change(slices.Clone(old))
		file.synced = len(file.data)
		return old
	}
	intact := replace(change)
	return func() { replace(func([]byte) []byte { return intact }) }
}

func longerJunk(file []byte) []byte { return bytes.Repeat([]byte("x"), len(file)+200) }

func withTrailingJunk(file []byte) []byte { return append(file, make([]byte, 300)...) }

// recompress returns an intact, longer version of a file, with the header that the program gzip writes.
func (w *world) recompress(file []byte) []byte {
	var again bytes.Buffer
	z, err := gzip.NewWriterLevel(&again, gzip.NoCompression)
	w.NoErr(err)
	z.Name, z.OS = strings.Repeat("n", 250), 3
	_, err = z.Write(unzip(w, file))
	w.NoErr(cmp.Or(err, z.Close()))
	return again.Bytes()
}

// copyAwhile runs the backup long enough for the copier to request a base, and to upload it.
func (w *world) copyAwhile() {
	s := w.start()
	time.Sleep(3 * w.opts.Every)
	w.NoErr(s.stop())
}

// requireBlamesOnly requires that neither the status of the copy nor the record calls any other object damaged.
func (w *world) requireBlamesOnly(store *memStore, touched []string) {
	_, status := w.listedStatus(store)
	for _, file := range slices.Concat(status.Damaged, status.Expired) {
		require.Contains(w, touched, file.Name, "an untouched object is called damaged")
	}
	for _, x := range w.listing().record.all(foundDamage, inCopy) {
		require.Contains(w, touched, x.file().name(), "an untouched object is recorded")
	}
}

// requireNewestRestores requires that an export of the copy needs no time, and has the folder's position.
func (w *world) requireNewestRestores(store *memStore) {
	got, at, err := export(w.copied(store), ExportOptions{})
	require.NoError(w, err, "the newest time does not restore")
	require.Equal(w, w.listing().newest().through, at)
	want, err := w.snapshot(w.Context(), at)
	w.NoErr(err)
	require.Equal(w, want, got)
}

// cutVisibly removes at least n bytes from an object, and more until it is shorter than its file and the recipients
// imply.
func (w *world) cutVisibly(store *memStore, e entry, n int) {
	objects, fileSize := w.copied(store).objects, int64(len(w.disk.copy()[e.name()].Data))
	o := &objects[e][0]
	o.Size = max(o.Size-int64(n), 0)
	for o.Size >= objects.leastSize(e, fileSize, w.opts.Copy.Recipients) {
		o.Size--
	}
	store.objects[o.Name] = memObject{data: store.objects[o.Name].data[:o.Size]}
}

// zip compresses a text with the header that package gzip writes by default.
func (w *world) zip(text []byte, level int) []byte {
	var file bytes.Buffer
	z, err := gzip.NewWriterLevel(&file, level)
	w.NoErr(err)
	_, err = z.Write(text)
	w.NoErr(cmp.Or(err, z.Close()))
	return file.Bytes()
}

// cutBy returns a function that gives a file's object its present content without the last n bytes.
func (w *world) cutBy(store *memStore, e entry) (cut func(n int)) {
	name := w.copied(store).objects[e][0].Name
	whole := store.content()[name]
	return func(n int) {
		store.set(func() { store.objects[name] = memObject{whole.data[:len(whole.data)-n], whole.modified} })
	}
}

// warningsOfNextListing returns how often the next hourly listing warns of the objects.
func (w *world) warningsOfNextListing() int {
	before := strings.Count(w.logged(), objectsDamaged)
	time.Sleep(listEvery + time.Minute)
	return strings.Count(w.logged(), objectsDamaged) - before
}
