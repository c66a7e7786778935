package conform_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/tests/conform"
)

// TestRecorded compares the simulator with the recorded responses of a real TiKV.
func TestRecorded(t *testing.T) {
	for _, folder := range conform.RecordedIn(".") {
		t.Run(folder.Path, func(t *testing.T) { play(t, folder.Path, folder.Raw) })
	}
}

// TestRecordedFeed compares the simulator's change feed with that of a real TiKV.
func TestRecordedFeed(t *testing.T) {
	for name, keyspace := range map[string]bool{"v1": false, "keyspace": true} {
		scripts, err := conform.FeedScripts(".", keyspace)
		require.NoError(t, err)
		require.NotEmpty(t, scripts)
		for _, s := range scripts {
			t.Run(name+"/"+s.Name, func(t *testing.T) {
				target, end, err := conform.SimulatedFeed(keyspace)
				require.NoError(t, err)
				defer end()
				for _, w := range s.Play(target, nil).Wrong {
					t.Error(w)
				}
			})
		}
	}
}
