package conform_test

import (
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/conform"
)

func TestScriptsPassWithShiftedTimestamps(t *testing.T) {
	for _, folder := range []string{"testdata/txn", "testdata/store", "recorded/store"} {
		scripts, err := conform.Scripts(folder)
		require.NoError(t, err)
		for _, s := range scripts {
			t.Run(path.Base(s.Name), func(t *testing.T) {
				target, end, err := conform.SimulatedLike(s.Version(), false)
				require.NoError(t, err)
				defer end()
				require.Empty(t, s.Play(target.Moved(time.Hour)).Wrong)
			})
		}
	}
}
