package tuple

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestPrefixKeepsExactlyTheElementsThatBeginWithIt(t *testing.T) {
	t.Run("string", rapid.MakeCheck(checkPrefix[string, []byte]))
	t.Run("bytes", rapid.MakeCheck(checkPrefix[[]byte, string]))
	t.Run("named", rapid.MakeCheck(checkPrefix[name, blob]))
}

func checkPrefix[A, Other ~string | ~[]byte](t *rapid.T) {
	space := New(texts.Draw(t, "name"))
	keys := Of2[A, int64](space)
	prefix, suffix, limit := texts.Draw(t, "prefix"), texts.Draw(t, "suffix"), texts.Draw(t, "limit")
	bound, next := Prefix(A(prefix)), integers.Draw(t, "next element")
	for common := range len(prefix) + 1 {
		text := prefix[:common] + suffix
		key, want := keys.Key(A(text), next), strings.HasPrefix(text, prefix)
		require.Equal(t, want, keys.Range(bound).Contains(key))
		require.Equal(t, want, keys.Range(bound).Contains(Of1[A](space).Key(A(text))))
		require.Equal(t, want && text > limit, keys.Range(bound, After(A(limit))).Contains(key))
		require.False(t, keys.Range(bound).Contains(Of1[Other](space).Key(Other(text))))
	}
}
