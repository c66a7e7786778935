package tuple

import (
	"fmt"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/internal/tuplecodec"
	"github.com/tikvx/tikvx/ports"
)

// ErrFormat is the error of Parse for bytes that Key does not write. Its text never contains the key.
var ErrFormat = errscope.New("tuple: the key has another format")

// Space is the set of the keys that begin with certain elements.
//
// The zero Space, and everything derived from it, has nil keys and an empty range. A client rejects a nil key, so a
// field that was never set can neither write a key nor delete a range.
type Space struct {
	// prefix is the encoding of the elements.
	prefix string
}

// New returns the space of the keys whose first element is the string name.
func New(name string) Space { return Space{encode(name)} }

// Sub returns the space within s whose next element is the string name.
func (s Space) Sub(name string) Space { return with(s, name) }

// Key returns the key that has only the space's own elements. The caller owns the result.
func (s Space) Key() []byte { return s.key() }

// Range returns the range of all keys of the space, including [Space.Key].
func (s Space) Range() ports.KeyRange { return s.keyRange("", top) }

// String returns [Space.Key] as [Format] prints it, such as ("shop", "order").
func (s Space) String() string { return Format(s.Key()) }

// top is greater than the encoding of every element.
const top = tuplecodec.Top

func with[A Element](s Space, a A) Space {
	if s.prefix == "" {
		return s
	}
	return Space{s.prefix + encode(a)}
}

// key returns the prefix followed by the elements, in one allocation.
func (s Space) key(elements ...tuplecodec.Element) []byte {
	if s.prefix == "" {
		return nil
	}
	size := len(s.prefix)
	for i := range elements {
		size += elements[i].Size()
	}
	key := append(make([]byte, 0, size), s.prefix...)
	for i := range elements {
		key = elements[i].Append(key)
	}
	return key
}

// keyRange returns the range between two suffixes of the prefix. An empty range has equal bounds. They are never empty
// themselves, because an empty End means no upper bound.
func (s Space) keyRange(start, end string) ports.KeyRange {
	if s.prefix == "" {
		return ports.KeyRange{Start: []byte{0}, End: []byte{0}}
	}
	return ports.KeyRange{Start: []byte(s.prefix + start), End: []byte(s.prefix + max(start, end))}
}

// parse decodes the elements after the prefix into the variables that targets point to. After an error they are zero.
func (s Space) parse(key []byte, targets ...any) error {
	err := s.decode(key, targets)
	if err != nil {
		for _, target := range targets {
			setZero(target)
		}
	}
	return err
}

func (s Space) decode(key []byte, targets []any) error {
	if s.prefix == "" || len(key) < len(s.prefix) || string(key[:len(s.prefix)]) != s.prefix {
		return fmt.Errorf("%w: it is not in the space; parse it with the space that made it", ErrFormat)
	}
	rest := key[len(s.prefix):]
	for i, target := range targets {
		e, after, ok := tuplecodec.Cut(rest)
		if !ok {
			return fmt.Errorf("%w: element %d is missing or invalid", ErrFormat, i+1)
		}
		if !set(target, &e) {
			return fmt.Errorf("%w: the %v in element %d does not fit the declared type", ErrFormat, e.Kind, i+1)
		}
		rest = after
	}
	if len(rest) > 0 {
		return fmt.Errorf("%w: it has more bytes after element %d; parse it with the space that made it", ErrFormat,
			len(targets))
	}
	return nil
}
