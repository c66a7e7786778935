package backup

import (
	"context"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// expiringStore loses an object after the first bytes of its download, as between the requests for two ranges.
type expiringStore struct {
	*memStore
	name string
}

func (s expiringStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := s.memStore.Open(ctx, name)
	if err != nil || !strings.Contains(name, s.name) {
		return body, err
	}
	return io.NopCloser(io.MultiReader(io.LimitReader(body, 30), iotest.ErrReader(fs.ErrNotExist))), nil
}

func TestVerificationSurvivesABaseThatExpiresDuringItsDownload(t *testing.T) {
	simulateCopy(t, func(w *world, store *memStore) {
		w.copyBases()
		f, err := openReadable(w.copied(store))
		w.NoErr(err)
		bases := f.bases
		require.Greater(w, len(bases), 1)
		copies, err := OpenCopies(w.Context(), expiringStore{store, bases[0].name()}, ReadOptions{Decrypt: unscramble})
		w.NoErr(err)
		defer copies[0].Close()
		before, after := inspect(w, w.copied(store)), inspect(w, copies[0])
		require.Equal(w, before.Position, after.Position)
		require.Less(w, before.Intervals[0].From, after.Intervals[0].From)
		require.Empty(w, after.Damaged)
	})
}
