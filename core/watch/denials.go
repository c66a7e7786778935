package watch

// A feed's connection can lead to another store of the cluster, because a registration names no store. That store
// accepts the regions that it leads, and denies with RegionNotFound those of which it has no peer. The network cannot
// tell this from the effect of writes of keys that begin with 'r'. It only retires the connection, and the accepted
// regions keep the feed open. The watch therefore replaces a feed that keeps denying a span, and the next feed dials
// again.

// denialTicks is how long a span may be denied before its feed is replaced. The limit doubles with each replacement, at
// most maxTimeouts times, if the right store can send these denials too: a new feed scans all of its regions again.
const denialTicks = 16

// denials describes the registrations that a store has ended with RegionNotFound since the span was last live.
type denials struct {
	// ticks counts from 1, since the first denial after the last replacement of the feed. It is 0 before that denial.
	ticks     uint16
	doublings uint8
}

// tick counts a tick for a span in the given state.
func (d *denials) tick(state spanState) {
	switch {
	case state == spanLive:
		*d = denials{}
	case d.ticks > 0:
		increment(&d.ticks)
	}
}

// onRegionNotFound records that s's registration has ended with RegionNotFound. If such denials have lasted too long,
// the next tick closes the feed.
func (w *Watch) onRegionNotFound(s *span) {
	d := &s.denials
	switch {
	case s.state == spanLive:
		*d = denials{}
	case d.ticks <= denialTicks<<d.doublings:
		d.ticks = max(d.ticks, 1)
	default:
		w.feedOf(s.store).suspect = true
		d.ticks = 0
		if s.nearRaw {
			d.doublings = min(d.doublings+1, maxTimeouts)
		}
	}
}
