package wire

import (
	"encoding/binary"
	"slices"
)

// extendField adds encoded fields to a submessage of the encoded message dst[start:]. number is the submessage's field
// number. It returns dst unchanged if there is no such field. A second field with that number would not do, because
// TiKV's decoder replaces a submessage that occurs twice.
func extendField(dst []byte, start int, number uint32, fields []byte) []byte {
	var f field
	for rest, ok := dst[start:], true; ok && len(rest) > 0; {
		from := len(dst) - len(rest)
		if rest, ok = f.next(rest); !ok || !f.is(number) {
			continue
		}
		end := len(dst) - len(rest)
		content := end - len(f.bytes)
		var buf [2 * binary.MaxVarintLen32]byte
		head := binary.AppendUvarint(appendTag(buf[:0], number, typeBytes), uint64(len(f.bytes)+len(fields)))
		return slices.Replace(slices.Insert(dst, end, fields...), from, content, head...)
	}
	return dst
}
