package allocs

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/tuple"
)

// TestAllocsTupleKey checks that a key is one allocation, whatever the types and sizes of its elements.
func TestAllocsTupleKey(t *testing.T) {
	type (
		name   string
		blob   []byte
		uuid   [16]byte
		serial int64
	)
	s := tuple.New("shop").Sub("order")
	text := strings.Repeat("a\x00", 200)
	data := []byte(text)
	n := int64(len(text)) << 30
	var key []byte
	for kind, build := range map[string]func(){
		"space": func() { key = s.Key() },
		"one":   func() { key = tuple.Of1[float64](s).Key(float64(n)) },
		"two":   func() { key = tuple.Of2[string, uint64](s).Key(text, uint64(n)) },
		"three": func() { key = tuple.Of3[[]byte, [16]byte, bool](s).Key(data, [16]byte(data), true) },
		"named": func() { key = tuple.Of4[name, blob, uuid, serial](s).Key(name(text), data, uuid(data), serial(-n)) },
	} {
		require.Equal(t, 1.0, measure(build), kind)
		require.NotEmpty(t, key)
	}
}
