package feedrecord

import (
	"context"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// IgnoreAdvice ends the error of a restore that would separate a feed from its effects.
const IgnoreAdvice = "or use IgnoreFeeds, and rebuild the feed unless the keys only share a prefix with its effects"

// Feed says where a feed's key, range and effects lie. Its JSON form is a feed's entry in a dump or a segment.
type Feed struct {
	Key Key `json:"key_hex"`
	Source
	Effects Effects `json:"effects_hex"`
}

// EffectRanges returns the ranges in which the feed may have effects. They omit the feed's range and its own keys,
// which a prefix may cover.
func (f *Feed) EffectRanges() []ports.KeyRange {
	var ranges []ports.KeyRange
	for _, s := range f.Effects {
		ranges = append(ranges, s.keys())
	}
	for _, own := range append(EffectsKeys([]byte(f.Key)), []byte(f.Key)) {
		ranges = key.Outside(Span{Key: Key(own)}.keys(), ranges...)
	}
	return key.Outside(f.Range(), ranges...)
}

// Touches reports whether the feed has effects, and r contains some of them or its key.
func (f *Feed) Touches(r ports.KeyRange) bool {
	return len(f.Effects) > 0 && (r.Contains([]byte(f.Key)) || len(key.Within(r, f.EffectRanges()...)) > 0)
}

// Pairs is the result of a batch get. Get fails for an absent key.
type Pairs interface {
	Get(key []byte) ([]byte, error)
}

// Read returns the feeds whose records are under the given keys. It skips keys that are absent or have other data.
// batchGet reads one snapshot, and accepts keys of up to maxLen bytes.
func Read[P Pairs](
	ctx context.Context, batchGet func(context.Context, [][]byte) (P, error), keys [][]byte, maxLen int,
) (feeds []Feed, _ error) {
	var wanted [][]byte
	for _, feed := range keys {
		for _, k := range append(EffectsKeys(feed), feed) {
			if len(k) <= maxLen {
				wanted = append(wanted, k)
			}
		}
	}
	if len(wanted) == 0 {
		return nil, nil
	}
	pairs, err := batchGet(ctx, wanted)
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		value, _ := pairs.Get(k)
		if record, ok := Decode(value); ok {
			list, _ := pairs.Get(record.EffectsKey(k, maxLen))
			feeds = append(feeds, Feed{Key: Key(k), Source: record.Source, Effects: record.DecodeEffects(list)})
		}
	}
	return feeds, nil
}
