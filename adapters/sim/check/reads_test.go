package check

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
)

// readSince agrees with a map on a key's highest read timestamp, regardless of other keys in the same class.
func TestReadSinceAgainstMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, want := NewInvariants(nil, nil), map[string]ports.Timestamp{}
		for range 200 {
			key := strconv.Itoa(rapid.IntRange(0, 2*keyClasses).Draw(t, "key"))
			ts := ports.Timestamp(rapid.IntRange(1, 20).Draw(t, "ts"))
			last, ok := m.readSince([]byte(key), ts)
			require.Equal(t, want[key] >= ts, ok)
			if ok {
				require.Equal(t, want[key], last)
			}
			m.recordRead(&ports.Header{}, []byte(key), ts)
			want[key] = max(want[key], ts)
		}
	})
}
