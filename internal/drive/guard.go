package drive

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// guardRanges panics if an effect would send a reversed range, which fails the operation with a [BrokenError] before
// anything is sent. The API rejects such ranges, so only a bug can produce one. A store must never see it: depending on
// the command it panics (tikv: components/raftstore/src/store/fsm/store.rs: clear_region_size_in_range;
// components/cdc/src/delegate.rs: on_min_ts), or returns a region error that no retry cures.
func guardRanges(e *sm.Effect) {
	reversed := false
	switch {
	case e.Kind == sm.EffectSend, e.Kind == sm.EffectOpen:
		reversed = hasReversedRange(e.Request)
	case e.Kind == sm.EffectRegister:
		reversed = isReversed(e.Registration.Range)
	}
	if reversed {
		panic("drive: a request has a range that ends before its start")
	}
}

func hasReversedRange(req ports.Request) bool {
	if plan, ok := req.(*ports.CoprocessorRequest); ok {
		for i := range plan.Tasks {
			if slices.ContainsFunc(plan.Tasks[i].Ranges, isReversed) {
				return true
			}
		}
	}
	return !ports.RangesOf(req).All(func(r ports.KeyRange) bool { return !isReversed(r) })
}

func isReversed(r ports.KeyRange) bool { return len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0 }
