package conform

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// formatFields formats a reply's non-empty fields as they appear in recorded responses. Timestamps and keys use script
// syntax, and error messages are omitted.
func formatFields(reply ports.Reply) string {
	var b strings.Builder
	writeValue(&b, reflect.ValueOf(reply).Elem())
	return b.String()
}

func writeValue(b *strings.Builder, v reflect.Value) {
	if ts, ok := v.Interface().(ports.Timestamp); ok {
		b.WriteString(formatTS(ts))
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		writeValue(b, v.Elem())
	case reflect.Struct:
		writeStruct(b, v)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			b.WriteString(formatBytes(v.Bytes()))
			return
		}
		b.WriteByte('[')
		for i := range v.Len() {
			if i > 0 {
				b.WriteString(", ")
			}
			writeValue(b, v.Index(i))
		}
		b.WriteByte(']')
	case reflect.Uint8: // recorded responses show enumerations as numbers, not as names
		fmt.Fprint(b, v.Uint())
	default:
		fmt.Fprint(b, v.Interface())
	}
}

func writeStruct(b *strings.Builder, v reflect.Value) {
	b.WriteByte('{')
	between := ""
	for i := range v.NumField() {
		name, f := v.Type().Field(i).Name, v.Field(i)
		if f.IsZero() || f.Kind() == reflect.Slice && f.Len() == 0 || name == "Text" || name == "ReplyHeader" {
			continue
		}
		b.WriteString(between + name + "=")
		writeValue(b, f)
		between = " "
	}
	b.WriteByte('}')
}

// formatBytes formats a key or a value. It decodes a key in storage format, which ends with a version's timestamp.
func formatBytes(b []byte) string {
	const timestamp = 8
	if n := len(b) - timestamp; n > 0 {
		if user, err := key.AppendDecoded(nil, b[:n]); err == nil {
			return fmt.Sprintf("stored %q", user)
		}
	}
	return fmt.Sprintf("%q", b)
}
