package app

import (
	"context"
	"runtime"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// ForEachRegion divides a range at region boundaries and calls fn for each part, concurrently (see [Parallel]), for
// example to export all keys. The parts never overlap and always cover the whole range, even if regions split or merge
// meanwhile. A part may therefore span several regions by the time fn receives it.
//
// The first error from fn stops the job and is returned unchanged: the context of the running calls is cancelled, and
// no new calls start. The report's Rest holds all parts for which fn has not returned nil, and Regions counts the
// others.
func (a *Admin) ForEachRegion(
	ctx context.Context, r KeyRange, fn func(context.Context, KeyRange) error, opts ...RangeOption,
) (_ RangeReport, err error) {
	const op = "for each region"
	settings := a.client.rangeSettingsOf(opts)
	defer a.client.observe(&ctx, &err, op, 0, settings.cost).end(&err)
	report := RangeReport{Rest: []KeyRange{cloneRange(r)}}
	if err := a.client.checkCall(ctx, op, anyKeys); err != nil {
		return report, err
	}
	if err := settings.check(op, r); err != nil {
		return report, err
	}
	if fn == nil {
		return report, misuse(op, "function", "nil")
	}
	j := regionJob{
		pager: a.newRegionPager(op, cloneRange(r)), rest: cloneRange(r), more: !r.Empty(), fn: fn, settings: &settings,
		results: make(chan partResult, settings.parallel),
	}
	err = j.run(ctx)
	return j.report(), err
}

// regionJob is the state of one ForEachRegion call.
type regionJob struct {
	pager *regionPager
	page  []Region
	// rest is the range not yet passed to fn, valid if more is set. running holds the parts that fn is processing, and
	// failed the parts for which it has failed.
	rest            KeyRange
	more            bool
	running, failed []KeyRange
	fn              func(context.Context, KeyRange) error
	settings        *rangeSettings
	results         chan partResult
	regions         int
}

// partResult is the result of calling fn on one part.
type partResult struct {
	part KeyRange
	err  error
	// exited is set if fn panicked or called runtime.Goexit. panicValue is nil for Goexit.
	panicValue any
	exited     bool
}

func (j *regionJob) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error
	var firstExit *partResult
	for {
		for failure == nil && j.more && len(j.running) < j.settings.parallel {
			part, err := j.next(ctx)
			if err != nil {
				failure = err
				cancel()
				break
			}
			j.running = append(j.running, part)
			if j.settings.parallel == 1 {
				j.results <- partResult{part: part, err: j.fn(ctx, part)}
			} else {
				go j.call(ctx, part)
			}
		}
		if len(j.running) == 0 {
			break
		}
		res := <-j.results
		j.running = slices.DeleteFunc(j.running, func(r KeyRange) bool { return string(r.Start) == string(res.part.Start) })
		if res.err == nil && !res.exited {
			j.regions++
			if j.settings.progress != nil {
				j.settings.progress(j.report())
			}
			continue
		}
		j.failed = append(j.failed, res.part)
		if failure == nil {
			failure = res.err
			cancel()
		}
		if res.exited && firstExit == nil {
			firstExit = &res
		}
	}
	switch {
	case firstExit == nil:
	case firstExit.panicValue != nil:
		panic(firstExit.panicValue)
	default:
		runtime.Goexit()
	}
	return failure
}

// call runs fn on a worker goroutine. It captures a panic or Goexit, which [regionJob.run] repeats on the caller's
// goroutine.
func (j *regionJob) call(ctx context.Context, part KeyRange) {
	res := partResult{part: part, err: context.Canceled, exited: true}
	defer func() {
		if res.exited {
			res.panicValue = recover()
		}
		j.results <- res
	}()
	res.err = j.fn(ctx, part)
	res.exited = false
}

// next removes the next part from rest. Keys that have no region in PD are included in the following region's part.
func (j *regionJob) next(ctx context.Context) (KeyRange, error) {
	for {
		if len(j.page) == 0 {
			page, err := j.pager.next(ctx)
			if err != nil {
				return KeyRange{}, err
			}
			j.page = page
		}
		part := j.rest
		if len(j.page) > 0 {
			if end := j.page[0].Range.End; endsBefore(end, part.End) {
				part.End = end
			}
			j.page = j.page[1:]
		}
		if part.Empty() {
			continue
		}
		j.rest.Start = part.End
		j.more = len(part.End) > 0 && !j.rest.Empty()
		return part, nil
	}
}

func (j *regionJob) report() RangeReport {
	parts := slices.Concat(j.failed, j.running)
	if j.more {
		parts = append(parts, j.rest)
	}
	slices.SortFunc(parts, func(a, b ports.KeyRange) int { return slices.Compare(a.Start, b.Start) })
	if len(parts) == 0 {
		parts = nil
	}
	return RangeReport{Regions: j.regions, Rest: parts}
}
