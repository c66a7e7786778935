package app

import (
	"context"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/core/sm"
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
