package feedrecord

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

const (
	// MaxSpans limits the spans of a feed's effects, and maxSpanLen the bytes of one span.
	MaxSpans   = 64
	maxSpanLen = 128
)

// Span is one key, or all keys that begin with it.
type Span struct {
	Key      Key
	IsPrefix bool
}

// MarshalText implements [encoding.TextMarshaler].
func (s Span) MarshalText() ([]byte, error) {
	text, err := s.Key.MarshalText()
	if s.IsPrefix {
		text = append(text, '*')
	}
	return text, err
}

// UnmarshalText implements [encoding.TextUnmarshaler].
func (s *Span) UnmarshalText(text []byte) error {
	text, s.IsPrefix = bytes.CutSuffix(text, []byte("*"))
	return s.Key.UnmarshalText(text)
}

func (s Span) covers(o Span) bool {
	return s == o || s.IsPrefix && strings.HasPrefix(string(o.Key), string(s.Key))
}

func (s Span) keys() ports.KeyRange {
	start := []byte(s.Key)
	if s.IsPrefix {
		return ports.KeyRange{Start: start, End: key.PrefixEnd(start)}
	}
	return ports.KeyRange{Start: start, End: key.Next(start)}
}

// Effects cover every key that a feed's function has written or deleted, and possibly others. The spans are sorted and
// disjoint. The methods do not modify their receiver.
type Effects []Span

// With returns effects that cover k too. It returns e itself, and false, if they do already.
func (e Effects) With(k []byte) (_ Effects, hasGrown bool) {
	e, hasGrown = e.withSpan(Span{Key: Key(k[:min(len(k), maxSpanLen)]), IsPrefix: len(k) > maxSpanLen})
	return e.Coarsened(MaxSpans), hasGrown
}

func (e Effects) withSpan(s Span) (_ Effects, hasGrown bool) {
	i, found := slices.BinarySearchFunc(e, s.Key, func(x Span, k Key) int {
		return strings.Compare(string(x.Key), string(k))
	})
	if found && e[i].covers(s) || i > 0 && e[i-1].covers(s) {
		return e, false
	}
	end := i
	for end < len(e) && s.covers(e[end]) {
		end++
	}
	return slices.Concat(e[:i], Effects{s}, e[end:]), true
}

// Coarsened returns effects with at most limit spans, which must be positive.
func (e Effects) Coarsened(limit int) Effects {
	for len(e) > limit {
		e, _ = e.withSpan(Span{Key: e.crowdedPrefix(), IsPrefix: true})
	}
	return e
}

// crowdedPrefix returns a prefix of several spans. It groups the spans by their next byte, and follows the largest
// group until that is a single span. An index with many entries thus becomes a prefix, and the few totals beside it
// stay single keys.
func (e Effects) crowdedPrefix() Key {
	for depth := 0; ; depth++ {
		var largest Effects
		for first, i := 0, 0; i < len(e); i++ {
			if len(e[i].Key) == depth {
				first = i + 1
				continue
			}
			if e[i].Key[depth] != e[first].Key[depth] {
				first = i
			}
			if i+1-first > len(largest) {
				largest = e[first : i+1]
			}
		}
		if len(largest) == 1 {
			return e[0].Key[:depth]
		}
		e = largest
	}
}

// effectsSuffix follows the feed's key and one byte in the key of its list of effects.
const effectsSuffix = "tikvx_effects\x00"

// EffectsKeys returns the keys under which the feed with this key may have its list of effects. The first lies outside
// the range of the tuples that extend the feed's key.
func EffectsKeys(feed []byte) [][]byte {
	return [][]byte{[]byte(string(feed) + "\xff" + effectsSuffix), []byte(string(feed) + "\x00" + effectsSuffix)}
}

// EffectsKey returns the key of a feed's list of effects. It returns nil if the feed's range contains all candidates,
// or if they are longer than maxLen.
func (s Source) EffectsKey(feed []byte, maxLen int) []byte {
	for _, k := range EffectsKeys(feed) {
		if !s.Range().Contains(k) && len(k) <= maxLen {
			return k
		}
	}
	return nil
}

// effectsList is the value of a feed's effects key.
type effectsList struct {
	Version int             `json:"tikvx_feed_effects"`
	Created ports.Timestamp `json:"created,string"`
	Effects Effects         `json:"effects_hex"`
}

// EncodeEffects returns the stored form of the effects of the feed with this record.
func (r *Record) EncodeEffects(e Effects) []byte {
	value, _ := json.Marshal(effectsList{Version: Version, Created: r.Created, Effects: e}) // no field can fail
	return value
}

// DecodeEffects is the inverse of [Record.EncodeEffects]. It returns nil for any other value, such as the list of an
// earlier feed under the same key, which an earlier release has retired.
func (r *Record) DecodeEffects(value []byte) (e Effects) {
	var list effectsList
	if json.Unmarshal(value, &list) != nil || list.Version != Version || list.Created != r.Created {
		return nil
	}
	for _, s := range list.Effects { // the order of stored spans is not trusted
		e, _ = e.withSpan(s)
	}
	return e
}
