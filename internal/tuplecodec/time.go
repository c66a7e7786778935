package tuplecodec

import "time"

// OfTime returns the element of an instant.
func OfTime(t time.Time) Element {
	seconds := t.Unix()
	magnitude := uint64(max(seconds, -seconds))
	return Element{Kind: Time, Negative: seconds < 0, Number: magnitude, Nanos: uint32(t.Nanosecond())}
}

// Time returns the instant of an element of the kind Time, in UTC.
func (e *Element) Time() time.Time {
	seconds := int64(e.Number)
	if e.Negative {
		seconds = -seconds
	}
	return time.Unix(seconds, int64(e.Nanos)).UTC()
}

// cutTime is [Cut] for the bytes after the code of a nested tuple.
func cutTime(body []byte) (e Element, rest []byte, ok bool) {
	seconds, rest, ok := cutInteger(body)
	if !ok || seconds.Number >= signBit {
		return e, nil, false
	}
	nanos, rest, ok := cutInteger(rest)
	if !ok || nanos.Negative || nanos.Number >= uint64(time.Second) || len(rest) == 0 || rest[0] != 0 {
		return e, nil, false
	}
	e = Element{Kind: Time, Negative: seconds.Negative, Number: seconds.Number, Nanos: uint32(nanos.Number)}
	return e, rest[1:], true
}
