package view

import (
	"slices"
	"strings"
)

// DefaultLimit is the number of events that a [Log] keeps by default.
const DefaultLimit = 200_000

// maxText is the number of bytes of an event's Text and Detail that a [Log] keeps.
const maxText = 8 << 10

// Log is a [Recorder] that keeps the latest events. The zero value is ready to use. A Log is not safe for concurrent
// use: read the log of a world that runs in real time inside Wall.Do.
type Log struct {
	// Limit is the number of events to keep. If it is not positive, [DefaultLimit] applies. Set it before the first event.
	Limit int

	// ring holds the events. Once it is full, oldest is the index of the event that is replaced next.
	ring   []Event
	oldest int
	total  uint64
}

// Record implements [Recorder]. It shortens very long texts.
func (l *Log) Record(e Event) {
	e.Text, e.Detail = clip(e.Text), clip(e.Detail)
	e.Reads, e.Writes = withoutLongValues(e.Reads), withoutLongValues(e.Writes)
	l.total++
	if len(l.ring) < l.Limit || l.Limit <= 0 && len(l.ring) < DefaultLimit {
		l.ring = append(l.ring, e)
		return
	}
	l.ring[l.oldest] = e
	l.oldest = (l.oldest + 1) % len(l.ring)
}

func clip(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "…"
}

// Total returns the number of events that were recorded, including those that the log has dropped.
func (l *Log) Total() uint64 { return l.total }

// Events returns a copy of the events that the log keeps, oldest first.
func (l *Log) Events() []Event { return l.Latest(len(l.ring)) }

// Latest returns a copy of the last n events, oldest first, or of all events if the log keeps fewer.
func (l *Log) Latest(n int) []Event {
	older, newer := l.ring[l.oldest:], l.ring[:l.oldest]
	n = min(max(n, 0), len(l.ring))
	if n <= len(newer) {
		return slices.Clone(newer[len(newer)-n:])
	}
	return slices.Concat(older[len(l.ring)-n:], newer)
}

// Picture returns a picture of the events that the log keeps now.
func (l *Log) Picture(title string) *Picture {
	return &Picture{Title: title, Events: l.Events(), Dropped: l.total - uint64(len(l.ring))}
}
