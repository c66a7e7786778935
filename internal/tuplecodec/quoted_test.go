package tuplecodec

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQuotedKeysBecomeTuples(t *testing.T) {
	for text, want := range map[string]string{
		`reads "\x02a\x00\x15\a"="\x15\x01" "b" absent`: `reads ("a", 7)="\x15\x01" "b" absent`,
		`["\x02a\x00\x00", "\x02a\x00\xff")`:            `[("a")+"\x00", ("a")+"\xff")`,
		`"x\x00\x00\x01\x02a\"\x00"`:                    `"x\x00\x00\x01"+("a\"")`,
		`"k"="cut\x0…" "\x14"`:                          `"k"="cut\x0…" (0)`,

		// These stay as they are.
		`"!password" "&" "" "\x00" "\xff" "\x02a" "\x02a\x00b" "room\x14" "\x14`: "",
		`("a\"\x14", b"\xff")`: "",
	} {
		require.Equal(t, cmp.Or(want, text), ReplaceQuoted(text))
	}
}
