package buffer

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Want tells the caller of [Overlay.Next] what the overlay needs in order to continue.
type Want uint8

// The results of [Overlay.Next].
const (
	// WantNothing: a pair is returned.
	WantNothing Want = iota
	// WantPage: the next page of the snapshot must be fed first.
	WantPage
	// WantEnd: there are no more pairs.
	WantEnd
)

// String implements [fmt.Stringer].
func (w Want) String() string {
	return enum.Name(w, "Want", []string{WantNothing: "nothing", WantPage: "page", WantEnd: "end"})
}

// Overlay merges a view with a snapshot that is read page by page, in key order. The view's entries take precedence,
// and its tombstones hide the snapshot's pairs. An Overlay is not safe for concurrent use.
type Overlay struct {
	cursor Cursor
	page   []ports.KV
	at     int
	// more is true if more pages follow the current one.
	more bool
	// fromView is true if the last pair that Next returned came from the view.
	fromView bool
}

// InitAscending positions the overlay at the start of a range of the view. The first Next returns WantPage.
func (o *Overlay) InitAscending(v *View, rng ports.KeyRange) {
	*o = Overlay{cursor: v.Ascend(rng), more: true}
}

// InitDescending positions the overlay at the end of a range of the view. The first Next returns WantPage.
func (o *Overlay) InitDescending(v *View, rng ports.KeyRange) {
	*o = Overlay{cursor: v.Descend(rng), more: true}
}

// Feed supplies the snapshot's next page, which must be from the same range and in the same direction. The page may be
// empty, and is borrowed until Next returns WantPage again. more is false for the last page.
func (o *Overlay) Feed(page []ports.KV, more bool) { o.page, o.at, o.more = page, 0, more }

// Next returns the next pair, or a status that says why there is none. The pair is borrowed from the page or the view.
func (o *Overlay) Next() (ports.KV, Want) {
	for {
		if o.at == len(o.page) && o.more {
			// The next page may contain keys before the view's next entry.
			return ports.KV{}, WantPage
		}
		order := o.order()
		if order == 0 && !o.cursor.Valid() {
			return ports.KV{}, WantEnd
		}
		if order < 0 {
			o.at++
			o.fromView = false
			return o.page[o.at-1], WantNothing
		}
		if order == 0 {
			o.at++
		}
		kv := ports.KV{Key: o.cursor.Key(), Value: o.cursor.Value()}
		deleted := o.cursor.Deleted()
		o.cursor.Next()
		if !deleted {
			o.fromView = true
			return kv, WantNothing
		}
	}
}

// Rest consumes and returns the remaining pairs of the page if the view has no more entries; otherwise it returns nil.
// The pairs are borrowed from the page.
func (o *Overlay) Rest() []ports.KV {
	if o.cursor.Valid() {
		return nil
	}
	rest := o.Unread()
	o.at = len(o.page)
	return rest
}

// Unread returns the pairs of the page that Next has not passed yet. They are borrowed from the page.
func (o *Overlay) Unread() []ports.KV { return o.page[o.at:] }

// Hidden counts the view's tombstones before its next n values, up to limit. Each tombstone may hide a pair of a later
// page.
func (o *Overlay) Hidden(n, limit int) int {
	hidden := 0
	for c := o.cursor; c.Valid() && n > 0 && hidden < limit; c.Next() {
		if c.Deleted() {
			hidden++
		} else {
			n--
		}
	}
	return hidden
}

// FromView reports whether the last pair that Next returned came from the view instead of a page.
func (o *Overlay) FromView() bool { return o.fromView }

// order compares the snapshot's next pair with the view's next entry in the
// overlay's direction: negative when the pair comes first. It is 0 for equal keys
// and when both sides are exhausted.
func (o *Overlay) order() int {
	pair, entry := o.at < len(o.page), o.cursor.Valid()
	switch {
	case pair && entry:
		order := bytes.Compare(o.page[o.at].Key, o.cursor.Key())
		if o.cursor.descending {
			return -order
		}
		return order
	case pair:
		return -1
	case entry:
		return 1
	}
	return 0
}
