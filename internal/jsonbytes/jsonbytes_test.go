package jsonbytes

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMembersAreReadBackByBothDecoders(t *testing.T) {
	for text, want := range map[string]string{
		"":                     `""`,
		"\x00\"\\\b\f\n\r\t/":  `"\u0000\"\\\b\f\n\r\t/"`,
		"<ü>&😀\ufffd":          "\"<ü>&😀\ufffd\"",
		"\x7f\u2028\U000e0001": `"\u007f\u2028\udb40\udc01"`,
	} {
		require.Equal(t, `"k":`+want, string(AppendMember(nil, "k", []byte(text))))
		var standard string
		require.NoError(t, json.Unmarshal([]byte(want), &standard))
		require.Equal(t, text, standard)
		got, rest, ok := Unquote(nil, []byte(strings.TrimPrefix(want, `"`)+"}"))
		require.True(t, ok)
		require.Equal(t, text+"}", string(got)+string(rest))
	}
}

func TestInvalidUTF8IsWrittenInHexadecimalAndNeverRead(t *testing.T) {
	require.Equal(t, `"k_hex":"61ff"`, string(AppendMember(nil, "k", []byte("a\xff"))))
	for _, text := range []string{"\xff\"", `\ud800"`, `\udc00\ud800"`, `\x41"`, "open", "\n\""} {
		_, _, ok := Unquote(nil, []byte(text))
		require.False(t, ok, "%q", text)
	}
}
