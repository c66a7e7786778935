package drive

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

// RetryLog returns the log for a loop that retries without end. It has the driver's logger and clock.
func (d *Driver) RetryLog() *retrylog.Loop {
	return &retrylog.Loop{Logger: d.cfg.Logger, Now: func() time.Time { return time.Unix(0, int64(d.Now())) }}
}

// loggedTable is a table that warns while its requests to PD keep failing. Tables retry in the background, so no call
// may be there to report the failure.
type loggedTable struct {
	sm.Table
	log *retrylog.Loop
}

// withRetryLog returns the machine that runs a table.
func (d *Driver) withRetryLog(t sm.Table) sm.Machine {
	if d.cfg.Logger == nil {
		return t
	}
	log := d.RetryLog()
	log.Grace = retrylog.Interval // a change of PD's leader is not worth a warning
	return &loggedTable{Table: t, log: log}
}

// Step implements [sm.Machine].
func (t *loggedTable) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind == ports.EventRefused && isPDFailure(ev.Cause.Kind):
		cause := errors.New(strings.TrimSuffix(ev.Cause.Kind.Text()+": "+ev.Cause.Text, ": "))
		t.log.Failed(context.Background(), "a cache cannot be refreshed from PD", cause,
			"cache", strings.TrimPrefix(fmt.Sprintf("%T", t.Table), "*"))
	case ev.Kind == ports.EventRefused, ev.Kind == ports.EventPlaced, ev.Kind == ports.EventTimestamp:
		t.log.Succeeded()
	}
	t.Table.Step(env, ev, out)
}

// isPDFailure reports whether a refusal is a failure, rather than PD's answer or the end of the client.
func isPDFailure(cause ports.CauseKind) bool {
	return cause != ports.CauseNotFound && cause != ports.CauseUnimplemented && cause != ports.CauseClosed
}
