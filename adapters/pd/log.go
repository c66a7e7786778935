package pd

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pingcap/log"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tikvx/tikvx/internal/safelog"
)

// libraryLogger is the initial global logger of pingcap/log.
var libraryLogger = log.L()

// logCapture is the state of the filter in front of the global logger.
type logCapture struct {
	sync.Mutex
	// clients holds the logger of each open client; the entry is nil for a client without a logger.
	clients []*slog.Logger
	// filter is nil while the application uses its own global logger.
	filter  *filter
	logger  *zap.Logger
	restore func()
}

// capture is shared by all clients in the process, because the logger that it filters is global.
var capture logCapture

// captureLog redirects the log lines of PD's client library to l until release is called, or drops them if l is nil.
// All other lines still go to the previous logger. If the application has set its own global logger, that logger is
// left in place and also receives the library's lines.
func captureLog(l *slog.Logger) (release func()) {
	c := &capture
	c.Lock()
	defer c.Unlock()
	c.clients = append(c.clients, l)
	c.install()
	return func() { c.release(l) }
}

// recapture reinstalls the filter if the application has restored libraryLogger as the global logger.
func recapture() {
	c := &capture
	c.Lock()
	defer c.Unlock()
	if c.filter != nil && log.L() == libraryLogger {
		c.filter.removed.Store(true)
		c.filter = nil
	}
	c.install()
}

// install puts the filter in front of libraryLogger if that is the global logger. c must be locked.
func (c *logCapture) install() {
	if c.filter == nil && (log.L() == libraryLogger || isFilter(log.L())) {
		level := zap.NewAtomicLevelAt(log.GetLevel())
		c.filter = &filter{
			filterState: &filterState{level: level, initialLevel: level.Level()}, next: libraryLogger.Core(),
		}
		c.logger = libraryLogger.WithOptions(zap.WrapCore(func(zapcore.Core) zapcore.Core { return c.filter }))
		c.restore = log.ReplaceGlobals(c.logger, &log.ZapProperties{Core: c.filter, Level: level})
	}
	c.updateLoggers()
}

// isFilter reports whether a logger's core is a filter. This happens if the application restores a logger that it saved
// while a client was open.
func isFilter(l *zap.Logger) bool {
	_, ok := l.Core().(*filter)
	return ok
}

// updateLoggers passes the clients' loggers to the filter, without duplicates. c must be locked.
func (c *logCapture) updateLoggers() {
	if c.filter == nil {
		return
	}
	var loggers []*slog.Logger
	for _, l := range c.clients {
		same := func(other *slog.Logger) bool { return safelog.Unwrap(other) == safelog.Unwrap(l) }
		if l != nil && !slices.ContainsFunc(loggers, same) {
			loggers = append(loggers, l)
		}
	}
	c.filter.loggers.Store(&loggers)
}

// release unregisters a client's logger, and removes the filter after the last client. A log level that was set while
// the filter was installed stays in effect.
func (c *logCapture) release(l *slog.Logger) {
	c.Lock()
	defer c.Unlock()
	i := slices.Index(c.clients, l)
	c.clients = slices.Delete(c.clients, i, i+1)
	c.updateLoggers()
	if len(c.clients) > 0 || c.filter == nil {
		return
	}
	if log.L() == c.logger {
		c.restore()
		if level := c.filter.level.Level(); level != c.filter.initialLevel {
			log.SetLevel(level)
		}
	}
	c.filter.removed.Store(true)
	c.filter, c.logger, c.restore = nil, nil, nil
}

// filter is a [zapcore.Core] that sends the lines of PD's library to the clients' loggers, and all others to next.
type filter struct {
	*filterState
	next zapcore.Core
	// fields are the fields that With has added.
	fields []zapcore.Field
}

// filterState is shared by a filter and the filters that With derives from it.
type filterState struct {
	// level is the current log level, which log.SetLevel changes. initialLevel is its value when the filter was installed.
	level        zap.AtomicLevel
	initialLevel zapcore.Level
	loggers      atomic.Pointer[[]*slog.Logger]
	// removed is set once the filter has been uninstalled. Loggers that the application has saved may still use the
	// filter.
	removed atomic.Bool
	deduper logDeduper
}

// Enabled implements [zapcore.Core].
func (f *filter) Enabled(level zapcore.Level) bool {
	return f.appEnabled(level) || !f.removed.Load() && f.clientEnabled(level)
}

// appEnabled reports whether the application's own lines are logged at a level. log.SetLevel changes only the filter's
// level, not the level of f.next.
func (f *filter) appEnabled(level zapcore.Level) bool {
	if f.removed.Load() {
		return f.next.Enabled(level)
	}
	return f.level.Enabled(level) && (level < f.initialLevel || f.next.Enabled(level))
}

// clientEnabled reports whether any client's logger is enabled for a level.
func (f *filter) clientEnabled(level zapcore.Level) bool {
	return slices.ContainsFunc(*f.loggers.Load(), func(l *slog.Logger) bool {
		return enabled(l, slogLevel(level))
	})
}

// With implements [zapcore.Core].
func (f *filter) With(fields []zapcore.Field) zapcore.Core {
	return &filter{filterState: f.filterState, next: f.next.With(fields), fields: slices.Concat(f.fields, fields)}
}

// Check implements [zapcore.Core]. Only Write can see whether a line comes from the library.
func (f *filter) Check(e zapcore.Entry, to *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !f.Enabled(e.Level) {
		return to
	}
	return to.AddCore(e, f)
}

// libraryPackage is the prefix of the function names in PD's client library.
const libraryPackage = "github.com/tikv/pd/client"

// Write implements [zapcore.Core].
func (f *filter) Write(e zapcore.Entry, fields []zapcore.Field) error {
	if strings.HasPrefix(e.Caller.Function, libraryPackage) && !f.removed.Load() {
		f.forward(e, fields)
		return nil
	}
	if !f.appEnabled(e.Level) {
		return nil
	}
	if to := f.next.Check(e, nil); to != nil {
		to.Write(fields...)
		return nil
	}
	if f.next.Enabled(e.Level) {
		return nil // dropped by a sampler
	}
	return f.next.Write(e, fields)
}

// Sync implements [zapcore.Core].
func (f *filter) Sync() error { return f.next.Sync() }

// forward sends a library log line to the clients' loggers, unless the same line was logged recently.
func (f *filter) forward(e zapcore.Entry, fields []zapcore.Field) {
	level := slogLevel(e.Level)
	var attrs []slog.Attr
	var attrText string
	for _, l := range *f.loggers.Load() {
		if !enabled(l, level) {
			continue
		}
		if attrs == nil {
			attrs = append(attrsOf(f.fields), attrsOf(fields)...)
			attrText = fmt.Sprint(attrs)
		}
		if !f.deduper.isRepeat(logLine{l, e.Message, attrText}, e.Time) {
			logTo(l, level, e.Message, attrs)
		}
	}
}

// enabled reports whether a logger accepts lines of a level. It returns false if the handler panics.
func enabled(l *slog.Logger, level slog.Level) (yes bool) {
	defer func() { _ = recover() }()
	return l.Enabled(context.Background(), level)
}

// logTo writes a line. If the handler panics, the line is lost: a panic on a goroutine of the library would end the
// process.
func logTo(l *slog.Logger, level slog.Level, text string, attrs []slog.Attr) {
	defer func() { _ = recover() }()
	l.LogAttrs(context.Background(), level, text, attrs...)
}

func attrsOf(fields []zapcore.Field) []slog.Attr {
	attrs := make([]slog.Attr, 0, len(fields))
	for _, field := range fields {
		if err, ok := field.Interface.(error); ok && field.Type == zapcore.ErrorType {
			attrs = append(attrs, slog.String(field.Key, err.Error()))
			continue
		}
		one := zapcore.NewMapObjectEncoder()
		field.AddTo(one)
		if v, ok := one.Fields[field.Key]; ok {
			attrs = append(attrs, slog.Any(field.Key, v))
		}
	}
	return attrs
}

func slogLevel(level zapcore.Level) slog.Level {
	switch {
	case level <= zapcore.DebugLevel:
		return slog.LevelDebug
	case level == zapcore.InfoLevel:
		return slog.LevelInfo
	case level == zapcore.WarnLevel:
		return slog.LevelWarn
	}
	return slog.LevelError
}
