package app

import (
	"context"
	"runtime"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// ForEachRegion calls fn for each part of a range that lies in one region, several at a time (see [Parallel]), as for
// an export of all keys. The parts do not overlap, and together they are the whole range, however regions are split and
// merged meanwhile: a part can have come to lie in several regions when fn gets it.
//
// The first error of fn ends the job and is returned as it is: the context of the other calls ends, and no further ones
// begin. The report says what is left: all parts for which fn has not returned nil. Regions counts the others.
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
		list: a.list(op, cloneRange(r)), rest: cloneRange(r), more: !r.Empty(), fn: fn, settings: &settings,
		ended: make(chan partEnd, settings.parallel),
	}
	err = j.run(ctx)
	return j.report(), err
}

// regionJob calls a function for the parts of a range.
type regionJob struct {
	list *regionList
	page []Region
	// rest is what was not given to the function yet, if more says that there is something. running are the parts that
	// it works on, and failed those that it has given up.
	rest            KeyRange
	more            bool
	running, failed []KeyRange
	fn              func(context.Context, KeyRange) error
	settings        *rangeSettings
	ended           chan partEnd
	regions         int
}

// partEnd is how a call of the function has ended.
type partEnd struct {
	part KeyRange
	err  error
	// panicked is the value of a panic. exited: it has ended its goroutine.
	panicked any
	exited   bool
}

func (j *regionJob) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error
	var broken *partEnd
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
				j.ended <- partEnd{part: part, err: j.fn(ctx, part)}
			} else {
				go j.call(ctx, part)
			}
		}
		if len(j.running) == 0 {
			break
		}
		end := <-j.ended
		j.running = slices.DeleteFunc(j.running, func(r KeyRange) bool { return string(r.Start) == string(end.part.Start) })
		if end.err == nil && !end.exited {
			j.regions++
			if j.settings.progress != nil {
				j.settings.progress(j.report())
			}
			continue
		}
		j.failed = append(j.failed, end.part)
		if failure == nil {
			failure = end.err
			cancel()
		}
		if end.exited && broken == nil {
			broken = &end
		}
	}
	switch {
	case broken == nil:
	case broken.panicked != nil:
		panic(broken.panicked)
	default:
		runtime.Goexit()
	}
	return failure
}

// call calls the function on a goroutine of its own. What it does to that, [regionJob.run] does to the caller's.
func (j *regionJob) call(ctx context.Context, part KeyRange) {
	end := partEnd{part: part, err: context.Canceled, exited: true}
	defer func() {
		if end.exited {
			end.panicked = recover()
		}
		j.ended <- end
	}()
	end.err = j.fn(ctx, part)
	end.exited = false
}

// next takes the next part off the rest. What PD does not tell of belongs to the region behind it.
func (j *regionJob) next(ctx context.Context) (KeyRange, error) {
	for {
		if len(j.page) == 0 {
			page, err := j.list.next(ctx)
			if err != nil {
				return KeyRange{}, err
			}
			j.page = page
		}
		part := j.rest
		if len(j.page) > 0 {
			if end := j.page[0].Range.End; before(end, part.End) {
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
