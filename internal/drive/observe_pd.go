package drive

import (
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The values of [ports.PDWait].Kind.
const (
	pdTimestamp = "timestamp"
	pdRegion    = "region"
	pdStore     = "store"
	pdSafePoint = "safe point"
	pdAdmin     = "admin"
)

// pdKindOfLookup returns what a lookup in a table needs from PD, or "" if it does not wait for PD.
func pdKindOfLookup(ask *ports.Ask) string {
	switch ask.Kind {
	case ports.AskRegion, ports.AskRegionByEnd:
		return pdRegion
	case ports.AskStore, ports.AskStoreAgain:
		return pdStore
	case ports.AskSafePoint:
		return pdSafePoint
	case ports.AskValue:
		if _, ok := ask.Value.(*route.BucketLookup); ok {
			return pdRegion
		}
	case ports.AskStoreBack:
	}
	return ""
}

func pdKindOfQuery(kind ports.QueryKind) string {
	if kind == ports.QueryStore || kind == ports.QueryStores {
		return pdStore
	}
	return pdRegion
}

// reportsPDWaits reports whether the operation's waits for PD are observed. Those of a table are not, because the
// operations that wait for the table report that time themselves.
func (o *operation) reportsPDWaits() bool { return o.observed && o.owner != nil }

// onPDWait records the start of a wait for PD. It does nothing if kind is empty.
func (o *operation) onPDWait(e *sm.Effect, kind string) {
	if kind != "" && o.reportsPDWaits() {
		o.addActivity(pdActivity, e).reason = kind
	}
}

// finishPDWait reports the wait for PD that ev completes.
func (o *operation) finishPDWait(a *activity, ev *ports.Event) {
	o.reportPDWait(a, ev.Now, ports.PDWait{Cause: ev.Cause.Kind})
}

// abandonPDWaits reports the waits for PD of a cancelled call. The operation may outlive the call, and a later call
// must not be charged for them.
func (o *operation) abandonPDWaits(now ports.Instant) {
	for i := range o.inFlight {
		if a := &o.inFlight[i]; a.kind == queryActivity || a.kind == pdActivity {
			o.abandonPDWait(a, now)
		}
	}
}

// abandonPDWait reports a wait for PD that ends without a response.
func (o *operation) abandonPDWait(a *activity, now ports.Instant) {
	if now < a.deadline {
		o.reportPDWait(a, now, ports.PDWait{Abandoned: true})
		return
	}
	o.reportPDWait(a, now, ports.PDWait{Cause: ports.CauseTimeout})
}

// reportPDWait completes w and reports it. It clears a.reason, so that each wait is reported at most once.
func (o *operation) reportPDWait(a *activity, now ports.Instant, w ports.PDWait) {
	if a.reason == "" {
		return
	}
	w.Kind, w.Elapsed = a.reason, max(now.Sub(a.startedAt), 0)
	a.reason = ""
	if o.meter != nil {
		o.chargePD(w.Elapsed)
	}
	if h, ok := o.hooks.(ports.PDHook); ok {
		h.OnPDWait(o.ctx, w)
	}
}

// chargePD adds a wait for PD to the meter.
func (o *operation) chargePD(elapsed time.Duration) {
	s := &o.lockMeter().sum
	defer o.unlockMeter()
	s.PD += elapsed
}
