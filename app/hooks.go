package app

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// User code can panic on a caller's goroutine, where the program may recover and continue, or on the client's own
// goroutines, where the panic would end the process. The client must survive both. Hooks, the observer and the log
// handler therefore run behind wrappers that recover the panic and log it with the hook's name.

// panicCounter counts the panics of one hook.
type panicCounter struct{ n atomic.Uint64 }

// report logs the first panic, and then each panic that doubles the count. A hook that panics once usually panics on
// every call, and would flood the log.
func (p *panicCounter) report(log *slog.Logger, hook string, recovered any) {
	if n := p.n.Add(1); log != nil && n&(n-1) == 0 {
		log.LogAttrs(context.Background(), slog.LevelError, "panic in a hook", slog.String("hook", hook),
			slog.String("panic", fmt.Sprint(recovered)), slog.Uint64("panics", n), slog.String("stack", string(debug.Stack())))
	}
}

// safeObserver wraps an observer and recovers its panics.
type safeObserver struct {
	next   ports.Observer
	logger *slog.Logger
	// Each method has its own panic counter.
	attempt, backoff, load, commit panicCounter
}

func (o *safeObserver) recoverPanic(p *panicCounter, hook string) {
	if recovered := recover(); recovered != nil {
		p.report(o.logger, hook, recovered)
	}
}

// OnAttempt implements [ports.Observer].
func (o *safeObserver) OnAttempt(a ports.Attempt) {
	defer o.recoverPanic(&o.attempt, "Observer.OnAttempt")
	o.next.OnAttempt(a)
}

// OnBackoff implements [ports.Observer].
func (o *safeObserver) OnBackoff(kind string, wait time.Duration) {
	defer o.recoverPanic(&o.backoff, "Observer.OnBackoff")
	o.next.OnBackoff(kind, wait)
}

// OnRegionLoad implements [ports.Observer].
func (o *safeObserver) OnRegionLoad(regions int, elapsed time.Duration) {
	defer o.recoverPanic(&o.load, "Observer.OnRegionLoad")
	o.next.OnRegionLoad(regions, elapsed)
}

// OnCommit implements [ports.Observer].
func (o *safeObserver) OnCommit(outcome string, keys int, elapsed time.Duration) {
	defer o.recoverPanic(&o.commit, "Observer.OnCommit")
	o.next.OnCommit(outcome, keys, elapsed)
}

// safeHandler wraps a log handler and recovers its panics. It logs them through the same handler, which may have failed
// on only one record. If the handler panics again, the report is dropped.
type safeHandler struct {
	next   slog.Handler
	panics *panicCounter
}

// safeLogger wraps l's handler in a safeHandler. It returns nil for nil.
func safeLogger(l *slog.Logger) *slog.Logger {
	if l == nil {
		return nil
	}
	return slog.New(safeHandler{l.Handler(), new(panicCounter)})
}

func (h safeHandler) recoverPanic() {
	if recovered := recover(); recovered != nil {
		defer func() { _ = recover() }()
		h.panics.report(slog.New(h.next), "Logger", recovered)
	}
}

// Enabled implements [slog.Handler].
func (h safeHandler) Enabled(ctx context.Context, level slog.Level) bool {
	defer h.recoverPanic()
	return h.next.Enabled(ctx, level)
}

// Handle implements [slog.Handler].
func (h safeHandler) Handle(ctx context.Context, r slog.Record) error {
	defer h.recoverPanic()
	return h.next.Handle(ctx, r)
}

// WithAttrs implements [slog.Handler].
func (h safeHandler) WithAttrs(attrs []slog.Attr) (with slog.Handler) {
	with = h
	defer h.recoverPanic()
	return safeHandler{h.next.WithAttrs(attrs), h.panics}
}

// WithGroup implements [slog.Handler].
func (h safeHandler) WithGroup(name string) (with slog.Handler) {
	with = h
	defer h.recoverPanic()
	return safeHandler{h.next.WithGroup(name), h.panics}
}
