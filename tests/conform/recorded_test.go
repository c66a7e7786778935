package conform_test

import (
	"testing"

	"github.com/tikvx/tikvx/tests/conform"
)

// TestRecorded compares the simulator with the recorded responses of a real TiKV.
func TestRecorded(t *testing.T) {
	for _, folder := range conform.RecordedIn(".") {
		t.Run(folder.Path, func(t *testing.T) { play(t, folder.Path, folder.Raw) })
	}
}
