package table

import (
	"encoding"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// layout says how package json treats the values of a Go type.
type layout struct {
	// hasEncoder and hasDecoder are set if the type has such a JSON or text method.
	hasEncoder, hasDecoder bool
	// needsAddress is set if only the type's pointer has the encoder.
	needsAddress bool
	// borrowsMethods is set if those methods may be promoted from an embedded field, and so ignore the other fields.
	borrowsMethods bool
	// hasUnexported is set for a struct with unexported fields, and isOpaque if its data lies only in those.
	hasUnexported, isOpaque bool
	// stored lists the members of a struct, and wanted the fields that its user expects to read back.
	stored []storedField
	wanted []wantedField
}

// usesEncoder reports whether package json encodes a value of the type with its method.
func (l *layout) usesEncoder(v reflect.Value) bool {
	return l.hasEncoder && (v.CanAddr() || !l.needsAddress)
}

// wantedField is an exported field of a struct, or of a struct that it embeds.
type wantedField struct {
	// index and path lead to the field, by positions and by Go's names.
	index []int
	path  string
	// isStored is set if package json stores the field when it calls no method of the struct.
	isStored bool
}

// layouts caches the layouts of the types within a table's records. It is safe for concurrent use.
type layouts struct{ byType sync.Map }

func (ls *layouts) of(t reflect.Type) *layout {
	if l, found := ls.byType.Load(t); found {
		return l.(*layout)
	}
	pointer, isNumber := reflect.PointerTo(t), t == reflect.TypeFor[json.Number]()
	l := &layout{
		hasEncoder: isNumber || encodesItself(pointer), hasDecoder: isNumber || decodesItself(pointer),
		needsAddress: !isNumber && encodesItself(pointer) && !encodesItself(t),
	}
	if t.Kind() == reflect.Struct {
		l.borrowsMethods = borrowsMethods(t)
		l.stored = storedFields(t)
		l.addWanted(t, wantedField{}, nil)
		l.hasUnexported = hasField(t, func(f reflect.StructField) bool { return !f.IsExported() })
		l.isOpaque = len(l.wanted) == 0 && hidesData(t)
	}
	ls.byType.Store(t, l)
	return l
}

// addWanted adds the fields of the struct t, which is embedded as outer in the given structs.
func (l *layout) addWanted(t reflect.Type, outer wantedField, within []reflect.Type) {
	within = append(slices.Clip(within), t)
	for field := range t.Fields() {
		f := wantedField{index: slices.Concat(outer.index, field.Index), path: outer.path + "." + field.Name}
		tag, inner := field.Tag.Get("json"), withoutPointer(field.Type)
		isEmbedded := field.Anonymous && inner.Kind() == reflect.Struct
		isNamed := tag != "" && !strings.HasPrefix(tag, ",")
		isOneValue := hasOwnEncoding(inner) && !borrowsMethods(inner) || inner.ConvertibleTo(reflect.TypeFor[time.Time]())
		switch {
		case tag == "-", !field.IsExported() && !isEmbedded, isLock(inner):
		case isEmbedded && !isNamed && !isOneValue && !slices.Contains(within, inner):
			l.addWanted(inner, f, within)
		default:
			f.isStored = slices.ContainsFunc(l.stored, func(s storedField) bool {
				return len(s.Index) >= len(f.index) && slices.Equal(s.Index[:len(f.index)], f.index)
			})
			l.wanted = append(l.wanted, f)
		}
	}
}

func withoutPointer(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// encodesItself reports whether the method set of t has a method that package json calls for encoding.
func encodesItself(t reflect.Type) bool { return encodesJSON(t) || encodesText(t) }

func encodesJSON(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[jsonv2.MarshalerTo]())
}

func encodesText(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[encoding.TextMarshaler]()) ||
		t.Implements(reflect.TypeFor[encoding.TextAppender]())
}

// decodesItself reports whether the method set of t has a method that package json calls for decoding.
func decodesItself(t reflect.Type) bool {
	return t.Implements(reflect.TypeFor[json.Unmarshaler]()) || t.Implements(reflect.TypeFor[jsonv2.UnmarshalerFrom]()) ||
		t.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// borrowsMethods reports whether a struct has JSON or text methods, and embeds a type that has some. Package reflect
// cannot tell whether the struct's methods are the promoted ones.
func borrowsMethods(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && hasOwnEncoding(t) && hasField(t, lendsMethods)
}

// lendsMethods reports whether a field is embedded, and has JSON or text methods.
func lendsMethods(f reflect.StructField) bool {
	return f.Anonymous && (hasOwnEncoding(withoutPointer(f.Type)) || encodesItself(f.Type))
}

// isLock reports whether a type is only a lock, as [sync.Mutex] is, and not a struct that embeds one.
func isLock(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(reflect.TypeFor[sync.Locker]()) &&
		!hasField(t, func(f reflect.StructField) bool { return f.Anonymous || f.IsExported() })
}

// hidesData reports whether a struct without wanted fields has unexported ones, and none that it omits on purpose. The
// fields that every protobuf message has hold no data, and change when the message is marshalled.
func hidesData(t reflect.Type) bool {
	isMessage := reflect.New(t).MethodByName("ProtoReflect").IsValid()
	isHidden := func(f reflect.StructField) bool {
		if inner := withoutPointer(f.Type); f.Anonymous && inner.Kind() == reflect.Struct {
			return f.Tag.Get("json") != "-" && hidesData(inner)
		}
		isBookkeeping := isMessage && slices.Contains([]string{"state", "sizeCache", "unknownFields"}, f.Name)
		return !f.IsExported() && !isBookkeeping
	}
	isOmitted := func(f reflect.StructField) bool { return f.IsExported() && !f.Anonymous }
	return !isLock(t) && hasField(t, isHidden) && !hasField(t, isOmitted)
}

func hasField(t reflect.Type, matches func(reflect.StructField) bool) bool {
	return slices.ContainsFunc(slices.Collect(t.Fields()), matches)
}
