package app

import (
	"context"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/safelog"
	"github.com/tikvx/tikvx/ports"
)

// loggingObserver logs observer events and forwards them to the user's observer, if there is one.
type loggingObserver struct {
	logger *slog.Logger
	next   ports.Observer
}

// buildObserver combines the logger and the user's observer into an observer that never panics. It returns nil if there
// is neither.
func (s *clientSettings) buildObserver() ports.Observer {
	var next ports.Observer
	if s.observer != nil {
		next = &safeObserver{next: s.observer, logger: s.logger}
	}
	if s.logger == nil {
		return next
	}
	return loggingObserver{s.logger, next}
}

// cleanupLogger returns a function that logs the failure of a background cleanup, or nil without a logger. The level is
// warning, because leftover locks delay the next transaction that encounters them.
func (s *clientSettings) cleanupLogger() func(*sm.Failure) {
	if s.logger == nil {
		return nil
	}
	o := loggingObserver{logger: s.logger}
	return func(f *sm.Failure) {
		if o.enabled(slog.LevelWarn) {
			why := opError(context.Background(), "clean up", NotApplied, nil, f)
			o.log(slog.LevelWarn, "locks left behind", slog.String("why", why.Error()))
		}
	}
}

// OnAttempt implements [ports.Observer]. Only failed attempts are logged.
func (o loggingObserver) OnAttempt(a ports.Attempt) {
	if o.next != nil {
		o.next.OnAttempt(a)
	}
	why := a.Failure()
	if why == "" || !o.enabled(slog.LevelDebug) {
		return
	}
	o.log(slog.LevelDebug, "attempt failed", slog.Uint64("store", uint64(a.Store)),
		slog.Uint64("region", uint64(a.Region)), slog.String("why", why), slog.Duration("elapsed", a.Elapsed))
}

// OnBackoff implements [ports.Observer].
func (o loggingObserver) OnBackoff(kind string, wait time.Duration) {
	if o.next != nil {
		o.next.OnBackoff(kind, wait)
	}
	if o.enabled(slog.LevelDebug) {
		o.log(slog.LevelDebug, "backoff", slog.String("kind", kind), slog.Duration("wait", wait))
	}
}

// OnRegionLoad implements [ports.Observer].
func (o loggingObserver) OnRegionLoad(regions int, elapsed time.Duration) {
	if o.next != nil {
		o.next.OnRegionLoad(regions, elapsed)
	}
	if o.enabled(slog.LevelDebug) {
		o.log(slog.LevelDebug, "regions loaded", slog.Int("regions", regions), slog.Duration("elapsed", elapsed))
	}
}

// OnCommit implements [ports.Observer]. An unknown outcome is logged as a warning, since the application has to find
// out what was written.
func (o loggingObserver) OnCommit(outcome string, keys int, elapsed time.Duration) {
	if o.next != nil {
		o.next.OnCommit(outcome, keys, elapsed)
	}
	level := slog.LevelDebug
	if outcome == Unknown.String() {
		level = slog.LevelWarn
	}
	if o.enabled(level) {
		o.log(level, "commit", slog.String("outcome", outcome), slog.Int("keys", keys), slog.Duration("elapsed", elapsed))
	}
}

func (o loggingObserver) enabled(level slog.Level) bool {
	return o.logger.Enabled(context.Background(), level)
}

func (o loggingObserver) log(level slog.Level, text string, attrs ...slog.Attr) {
	o.logger.LogAttrs(context.Background(), level, text, attrs...)
}

// User code can panic on a caller's goroutine, where the program may recover and continue, or on the client's own
// goroutines, where the panic would end the process. The client must survive both. Hooks, the observer and the log
// handler therefore run behind wrappers that recover the panic and log it with the hook's name.

// safeObserver wraps an observer and recovers its panics.
type safeObserver struct {
	next   ports.Observer
	logger *slog.Logger
	// Each method has its own panic counter.
	attempt, backoff, load, commit safelog.Panics
}

func (o *safeObserver) recoverPanic(p *safelog.Panics, hook string) {
	if recovered := recover(); recovered != nil {
		p.Report(o.logger, hook, recovered)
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

// safeLogger protects the client from l's handler. A deterministic simulation must not depend on how long the handler
// takes, so it waits without a limit.
func (s *clientSettings) safeLogger(l *slog.Logger) *slog.Logger {
	if s.host.Direct {
		return safelog.Inline(l)
	}
	return safelog.New(l)
}
