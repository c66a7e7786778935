package simtest

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// byteOrderMark is the prefix that some editors add to a text file.
const byteOrderMark = "\uFEFF"

// decodeText decodes a file in UTF-8, or in UTF-16 with a byte-order mark, which Windows PowerShell writes.
func decodeText(saved []byte) string {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(saved, []byte{0xFF, 0xFE}):
		order = binary.LittleEndian
	case bytes.HasPrefix(saved, []byte{0xFE, 0xFF}):
		order = binary.BigEndian
	default:
		return string(saved)
	}
	var units []uint16
	for ; len(saved) >= 2; saved = saved[2:] {
		units = append(units, order.Uint16(saved))
	}
	return string(utf16.Decode(units))
}
