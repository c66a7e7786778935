package dump

import (
	"context"

	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// begin starts a phase. The returned source reads src, reports the progress, makes the splits that become due, and
// fails once ctx is done.
func (l *loader) begin(ctx context.Context, phase Phase, src dumpfile.Source) dumpfile.Source {
	l.report.Phase = phase
	l.report.Read, l.read, l.position = 0, 0, 0
	l.progress()
	return &progressSource{ctx: ctx, loader: l, src: src}
}

func (l *loader) progress() {
	if l.opts.OnProgress != nil {
		l.opts.OnProgress(l.currentReport())
	}
}

// currentReport updates the report's Read, and returns the report with the writers' counters. Read omits the pairs that
// wait in temporary files, which can be minutes ahead of the writes.
func (l *loader) currentReport() LoadReport {
	l.report.Read = max(l.report.Read, l.read-l.waiting.Load())
	r := l.report
	r.Written, r.Deleted, r.InDoubt = l.written.Load(), l.deleted.Load(), l.inDoubt.Load()
	r.Existing, r.Expired = l.existing.Load(), l.expired.Load()
	return r
}

// progressSource is the source of a phase.
type progressSource struct {
	ctx    context.Context
	loader *loader
	src    dumpfile.Source
	// unreported is the size of the pairs since the last report.
	unreported int
}

func (s *progressSource) Next() (dumpfile.Pair, error) {
	p, err := s.src.Next()
	if err != nil {
		return dumpfile.Pair{}, err
	}
	l := s.loader
	if l.waves.isDue(l.position) {
		l.splitWave(s.ctx, l.position)
	}
	l.read++
	l.position += int64(p.Size())
	s.unreported += p.Size() + dumpfile.PairOverhead
	if s.unreported < l.chunkSize() {
		return p, nil
	}
	s.unreported = 0
	l.progress()
	return p, callerr.ContextError(s.ctx, "load")
}
