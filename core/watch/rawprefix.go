package watch

// rawPrefixRemedy ends the messages about writes of keys that begin with 'r'.
const rawPrefixRemedy = `run "tikvx split r s" to give these keys a region of their own`

// minRawPrefixEnds is the number of ended registrations from which a stall is attributed to such writes. TiKV reports
// them as RegionNotFound, which a merge or a moved peer also causes, but not repeatedly.
const minRawPrefixEnds = 3

// notifyRawPrefix reports that a span's registration has ended as it does at a write of a key that begins with 'r'. A
// watched range lies on one side of these keys, so only one of its regions can contain any.
func (w *Watch) notifyRawPrefix(s *span) {
	w.notify(Notice{Kind: NoticeRawPrefix, Store: s.store, Region: s.id.Region})
	if w.holdsBack(s) && !w.awaitsBlocker(s) {
		w.report.rawPrefixEnds++
	} else {
		w.report.rawPrefixEnds = 0
	}
}

// StalledByRawPrefix reports whether the cause of the last [NoticeRawPrefix] has stalled the watch. It is false if the
// region catches up between the writes, or if the watch waits for another region, a transaction or its caller.
func (w *Watch) StalledByRawPrefix() bool {
	return w.caller.waiting && w.report.idle >= reportTicks && w.report.rawPrefixEnds >= minRawPrefixEnds
}
