package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// readKeys returns the keys of a list, joined by "|", and the warnings.
func readKeys(t *testing.T, format notation, list string) (keys, stderr string, err error) {
	var notes bytes.Buffer
	flags := keyFlags{format: string(format)}
	read, err := flags.readList(t.Context(), &streams{in: strings.NewReader(list), stderr: &notes})
	return string(bytes.Join(read, []byte("|"))), notes.String(), err
}

func TestResavedKeyListGivesTheSameKeys(t *testing.T) {
	for format, lists := range map[notation][]string{
		asBytes: {
			"a\nü\n", "\ufeffa\r\nü", "a\rü\r", "\na\n\r\nü\n\n", "\xff\xfea\x00\r\x00\n\x00\xfc\x00",
			"\xfe\xff\x00a\x00\r\x00\xfc",
		},
		asHex: {"\ufeff61\r\n\r\nc3bc\r\n"},
	} {
		for _, list := range lists {
			keys, stderr, err := readKeys(t, format, list)
			require.NoError(t, err, "%q", list)
			require.Equal(t, "a|ü", keys, "%q", list)
			require.Empty(t, stderr)
		}
	}
}

func TestSkippedLinesOfWhiteSpaceAreNamed(t *testing.T) {
	keys, stderr, err := readKeys(t, asBytes, "a\n\n \r\nb\n"+strings.Repeat("\t\n", maxNamedBlanks+1))
	require.NoError(t, err)
	require.Equal(t, "a|b", keys)
	require.Contains(t, stderr, "standard input, line 3 has only white space, and is skipped")
	require.Contains(t, stderr, "further blank lines that were skipped: 2")
	require.Equal(t, maxNamedBlanks+1, strings.Count(stderr, "\n"))
}

func TestKeyListKeepsBinaryKeys(t *testing.T) {
	for _, list := range []string{
		"t\x80\x00\r\x01", "\xff\n \n\x00\x01", "a\x00b\x00c\n", "a\x00\x00\x00\nb\x00\x00\x00\n",
	} {
		keys, stderr, err := readKeys(t, asBytes, list)
		require.NoError(t, err, "%q", list)
		require.Equal(t, strings.ReplaceAll(strings.TrimSuffix(list, "\n"), "\n", "|"), keys)
		require.Empty(t, stderr)
	}
}

func TestKeyWithInvisibleCharactersIsKeptWithWarning(t *testing.T) {
	for _, key := range []string{"b\rc", "b "} {
		keys, stderr, err := readKeys(t, asBytes, "a\n"+key+"\n")
		require.NoError(t, err)
		require.Equal(t, "a|"+key, keys)
		require.Contains(t, stderr, "line 2: the key contains a carriage return, or begins or ends with white space")
	}
}

func TestLongLineOfKeyListIsRejectedBeforeItsEnd(t *testing.T) {
	input := strings.NewReader("a\r\nb\n" + strings.Repeat("k", 4*maxKeyLine))
	_, err := new(keyFlags).readList(t.Context(), &streams{in: input})
	require.ErrorContains(t, err, "standard input, line 3: too long to be a key")
	require.Greater(t, input.Len(), maxKeyLine)
}

func TestUnreadableKeyListIsRejectedWithLineAndCause(t *testing.T) {
	for list, want := range map[string]string{
		"\xff\xfe\n\x00a":               "standard input, line 2: the text is not valid UTF-16",
		"\xff\xfe\x00\x00a\x00\x00\x00": "standard input, line 1: a zero byte",
		"6\x001\x00\n\x00":              "UTF-16 without a byte-order mark",
		"\x28\x75\x37\x62\n\x00":        "standard input, line 2: a zero byte",
		"61\n\n0x\n":                    "standard input, line 3: empty",
	} {
		_, _, err := readKeys(t, asHex, list)
		require.ErrorContains(t, err, want)
	}
}
