package backup

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRestartedJobFindsASlightlyShortEncryptedObject(t *testing.T) {
	for _, part := range []string{"/base-", "/changes-"} {
		simulateCopy(t, func(w *world, store *memStore) {
			key := "age1" + strings.Repeat("q", 58)
			w.opts.Copy.Recipients = []string{key}
			w.opts.Copy.Encrypt = func(to io.Writer) (io.WriteCloser, error) {
				_, err := to.Write(make([]byte, ageFraming+ageTag+x25519Stanza*len(w.opts.Copy.Recipients)))
				return scrambler{to}, err
			}
			w.copyOnce()
			w.opts.Copy.Recipients = []string{key, key}
			w.copyOnce()
			require.NotContains(w, w.logged(), objectsDamaged, "a further recipient damages no earlier object")

			name := strings.TrimPrefix(store.called("put", part)[0], "put ")
			whole := store.objects[name].data
			store.objects[name] = memObject{data: whole[:len(whole)-1]}
			w.copyOnce()
			require.Contains(w, w.logged(), objectsDamaged)
		})
	}
}
