package watch

import (
	"strconv"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// NoticeKind is the reason why a watch is delayed.
type NoticeKind uint8

// The reasons for a delay.
const (
	// NoticeUnavailable means that PD or a region did not serve a request in time.
	NoticeUnavailable NoticeKind = iota
	// NoticeBroken means that the feed from Store has ended.
	NoticeBroken
	// NoticeSilent means that Store has stopped sending.
	NoticeSilent
	// NoticeCongested means that Store has ended the registration of Region because it is overloaded.
	NoticeCongested
	// NoticeRawPrefix means that Region's registrations end repeatedly, probably for writes of keys that begin with 'r'.
	NoticeRawPrefix
	// NoticeHeld means that a live transaction's locks hold the resolved timestamp at Holder.
	NoticeHeld
	// NoticeUnresolved means that the locks at Holder could not be resolved.
	NoticeUnresolved
	// NoticeFull means that the buffer is full.
	NoticeFull
	noticeKinds
)

// NoticeKinds is the number of kinds, for tables indexed by kind.
const NoticeKinds = int(noticeKinds)

var noticeTexts = [noticeKinds]string{
	NoticeUnavailable: "a watch waits for the cluster",
	NoticeBroken:      "a watch's feed from a store has ended; registering again",
	NoticeSilent:      "a store sends nothing to a watch; registering again",
	NoticeCongested:   "a store is too busy for a watch; registering again",
	NoticeRawPrefix: `a region's feed ends repeatedly, probably at writes of keys that begin with "r"; ` +
		`split the regions at "r" and "s"`,
	NoticeHeld:       "a watch waits for a running transaction",
	NoticeUnresolved: "a watch could not resolve the locks that it waits for",
	NoticeFull:       "a watch's buffer is full; the stores will scan for the newer changes again",
}

// String returns the message for a log.
func (k NoticeKind) String() string {
	if k < noticeKinds {
		return noticeTexts[k]
	}
	return "NoticeKind(" + strconv.Itoa(int(k)) + ")"
}

// Notice describes a delay that a watch will overcome by itself, for the log. Only the fields of its kind are set.
type Notice struct {
	Kind    NoticeKind
	Store   ports.StoreID
	Region  ports.RegionID
	Holder  ports.Timestamp
	Failure *sm.Failure
}

// report collects what the watch tells observers. It never affects the machine's behaviour.
type report struct {
	Changes, Registrations int
	// notices has the first notice of each kind since the last report. due is set by each tick.
	notices []Notice
	due     bool
}

func (w *Watch) notify(n Notice) {
	for i := range w.report.notices {
		if w.report.notices[i].Kind == n.Kind {
			return
		}
	}
	w.report.notices = append(w.report.notices, n)
}

// TakeReport returns the watch's progress and its notices since the previous report. It has a result once after each
// tick, and when the machine is Done. The progress has no ID and no keyspace.
func (w *Watch) TakeReport(env *sm.Env, now ports.Instant) (p ports.WatchProgress, notices []Notice, ok bool) {
	r := w.report
	if !r.due && !w.Done() {
		return p, nil, false
	}
	w.report = report{}
	p = ports.WatchProgress{
		Through: w.yielded, Regions: len(w.spans.byID), Buffered: w.Buffered(), Changes: r.Changes,
		Registrations: r.Registrations, Ended: w.Done(),
	}
	clock := w.clock
	if env.Clock.TS > clock.TS {
		clock = env.Clock
	}
	if clock.TS != 0 {
		p.Lag = max(ts.Sub(ts.Add(clock.TS, now.Sub(clock.At)), w.yielded), 0)
	}
	return p, r.notices, true
}
