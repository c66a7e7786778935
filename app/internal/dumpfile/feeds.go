package dumpfile

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/tikvx/tikvx/app/internal/feedrecord"
)

const (
	// feedsMember lists, in the first line of a dump or a segment, the feeds with a key or effects in the file's range.
	feedsMember = "feeds"
	// maxFeedsSize limits that member, so that the line stays within what every release reads.
	maxFeedsSize = 256 << 10
)

// WithFeeds adds a list of feeds to a first line, unless the list is empty. If the list is too long, it coarsens the
// effects, and then leaves out the last feeds.
func WithFeeds(line []byte, feeds []feedrecord.Feed) []byte {
	if len(feeds) == 0 {
		return line
	}
	feeds = slices.Clone(feeds)
	list, _ := json.Marshal(feeds) // no field can fail
	for limit := feedrecord.MaxSpans / 2; len(list) > maxFeedsSize; limit /= 2 {
		if limit == 0 {
			feeds = feeds[:len(feeds)*maxFeedsSize/len(list)]
		}
		for i := range feeds {
			feeds[i].Effects = feeds[i].Effects.Coarsened(max(limit, 1))
		}
		list, _ = json.Marshal(feeds)
	}
	return slices.Concat(line[:len(line)-len("}\n")], []byte(`,"`+feedsMember+`":`), list, []byte("}\n"))
}

// Feeds returns the feeds that a first line lists.
func (o Object) Feeds() (feeds []feedrecord.Feed, _ error) {
	if o[feedsMember] == nil {
		return nil, nil
	}
	err := json.Unmarshal(o[feedsMember], &feeds)
	if err != nil || slices.ContainsFunc(feeds, func(f feedrecord.Feed) bool { return f.Key == "" }) {
		return nil, errors.New(`"` + feedsMember + `" is not a list of feeds`)
	}
	return feeds, nil
}
