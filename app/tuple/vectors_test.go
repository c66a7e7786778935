package tuple

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"math"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// vectorElement is an element in testdata/vectors.jsonl, whose keys FoundationDB's Python package has encoded.
type vectorElement struct {
	Type, Hex, Bits string
	Value           any
}

// extend checks the key of a in s against the start of want, parses it, and returns the space that ends with a.
func extend[A Element](t *testing.T, s Space, a A, want []byte) Space {
	t.Helper()
	key := Of1[A](s).Key(a)
	require.True(t, bytes.HasPrefix(want, key), "%x does not begin with %x", want, key)
	require.Len(t, key, cap(key))
	parsed, err := Of1[A](s).Parse(key)
	require.NoError(t, err)
	require.Equal(t, element(a), element(parsed))
	return Of1[A](s).With(a)
}

func (e vectorElement) extend(t *testing.T, s Space, want []byte) Space {
	t.Helper()
	text, _ := e.Value.(string)
	i, _ := strconv.ParseInt(text, 10, 64)
	u, _ := strconv.ParseUint(text, 10, 64)
	bits, _ := strconv.ParseUint(e.Bits, 16, 64)
	data := unhex(t, e.Hex)
	return map[string]func() Space{
		"string":  func() Space { return extend(t, s, text, want) },
		"bytes":   func() Space { return extend(t, s, data, want) },
		"uuid":    func() Space { return extend(t, s, [16]byte(data), want) },
		"bool":    func() Space { return extend(t, s, e.Value.(bool), want) },
		"float64": func() Space { return extend(t, s, math.Float64frombits(bits), want) },
		"int8":    func() Space { return extend(t, s, int8(i), want) },
		"int16":   func() Space { return extend(t, s, int16(i), want) },
		"int32":   func() Space { return extend(t, s, int32(i), want) },
		"int64":   func() Space { return extend(t, s, i, want) },
		"uint8":   func() Space { return extend(t, s, uint8(u), want) },
		"uint16":  func() Space { return extend(t, s, uint16(u), want) },
		"uint32":  func() Space { return extend(t, s, uint32(u), want) },
		"uint64":  func() Space { return extend(t, s, u, want) },
	}[e.Type]()
}

func unhex(t testing.TB, digits string) []byte {
	t.Helper()
	data, err := hex.DecodeString(digits)
	require.NoError(t, err)
	return data
}

// Keys are stored data that other languages read, so these vectors cannot change.
func TestKeysMatchFoundationDB(t *testing.T) {
	file, err := os.ReadFile("testdata/vectors.jsonl")
	require.NoError(t, err)
	n := 0
	for line := range bytes.Lines(file) {
		var vector struct {
			Elements []vectorElement
			Hex      string
		}
		require.NoError(t, json.Unmarshal(line, &vector))
		want := unhex(t, vector.Hex)
		s := New(vector.Elements[0].Value.(string))
		for _, e := range vector.Elements[1:] {
			s = e.extend(t, s, want)
		}
		require.Equal(t, want, s.Key(), "%s", line)
		n++
	}
	require.Equal(t, 300, n)
}
