package backup

import "sync"

// ExportPlan describes the files that an export needs, by their sizes in the listing.
type ExportPlan struct {
	// DumpBytes is the size of the base, and SegmentBytes that of all its segments up to the moment.
	DumpBytes, SegmentBytes int64
	// Partial is set if the export has only a part of the backup's range. The files are read whole all the same.
	Partial bool
	// IgnoredGap is the newest gap before [Status].Horizon, if the export has no At. The source may have been replaced
	// during it. It is zero if there is no such gap.
	IgnoredGap Span
}

// ExportProgress is the state of a running export.
type ExportProgress struct {
	// Downloaded counts the bytes that a [Copy] has fetched. It exceeds the [ExportPlan] if the export turns out to need
	// further files, for example in place of a damaged one.
	Downloaded int64
	// Keys is the number of pairs so far. The output lags behind it by a few megabytes, except in the last call.
	Keys int64
}

// plan returns the plan for completed options, or false if no files reach their moment.
func (f *folder) plan(opts *ExportOptions) (ExportPlan, bool) {
	files := f.availableChain(opts.At)
	for _, base := range f.bases {
		if len(files) == 0 && opts.WholeMillisecond && base.through.Physical() == opts.At.Physical() {
			files = []entry{base}
		}
	}
	plan := ExportPlan{Partial: !sameRange(opts.Range, f.keys)}
	totals := map[string]*int64{}
	for _, e := range files {
		totals[e.name()] = &plan.SegmentBytes
		if e.kind == baseKind {
			totals[e.name()] = &plan.DumpBytes
		}
	}
	for _, item := range f.listing {
		if total := totals[item.Name()]; total != nil {
			if info, err := item.Info(); err == nil { // the export reports a file that has vanished
				*total += info.Size()
			}
		}
	}
	return plan, len(files) > 0
}

// exportMeter passes an export's progress to its callback. It is safe for concurrent use, and a nil meter does nothing.
type exportMeter struct {
	mu       sync.Mutex
	progress ExportProgress
	report   func(ExportProgress)
}

func (m *exportMeter) update(change func(*ExportProgress)) {
	if m == nil || m.report == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.progress)
	m.report(m.progress)
}

// Write implements [io.Writer]. It counts downloaded bytes.
func (m *exportMeter) Write(data []byte) (int, error) {
	m.update(func(p *ExportProgress) { p.Downloaded += int64(len(data)) })
	return len(data), nil
}

// setMeter sets the meter of the folder and of its downloads.
func (f *folder) setMeter(m *exportMeter) {
	f.meter = m
	if f.copy != nil {
		f.copy.meter = m
	}
}
