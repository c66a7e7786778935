package tuple

import (
	"strconv"

	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// Format returns a key as one line of printable text, such as ("shop", "order", "ada", 7). A key that cannot be
// written as a tuple becomes a quoted string. The command tikvx prints and reads the same text with --key-format tuple.
func Format(key []byte) string {
	if text, ok := tuplecodec.AppendText(nil, key); ok {
		return string(text)
	}
	return strconv.Quote(string(key))
}
