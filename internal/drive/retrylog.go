package drive

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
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

// loggedTable is a table that warns while its requests to PD or its probes of a store keep failing. Tables retry in the
// background, so no call may be there to report the failure.
type loggedTable struct {
	sm.Table
	log    *retrylog.Loop
	probes probeLog
}

// withRetryLog returns the machine that runs a table.
func (d *Driver) withRetryLog(t sm.Table) sm.Machine {
	if d.cfg.Logger == nil {
		return t
	}
	logged := &loggedTable{Table: t, log: d.RetryLog(), probes: probeLog{
		log: d.RetryLog(), inFlight: map[ports.Tok]ports.StoreID{}, failed: map[ports.StoreID]ports.Cause{},
	}}
	// A change of PD's leader or the restart of a store is not worth a warning.
	logged.log.Grace, logged.probes.log.Grace = retrylog.Interval, retrylog.Interval
	return logged
}

// Step implements [sm.Machine].
func (t *loggedTable) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind == ports.EventRefused && isPDFailure(ev.Cause.Kind):
		t.log.Failed(context.Background(), "a cache cannot be refreshed from PD", errorOf(ev.Cause),
			"cache", strings.TrimPrefix(fmt.Sprintf("%T", t.Table), "*"))
	case ev.Kind == ports.EventRefused, ev.Kind == ports.EventPlaced, ev.Kind == ports.EventTimestamp:
		t.log.Succeeded()
	}
	t.Table.Step(env, ev, out)
	t.probes.observe(env, ev, out)
}

// probeLog warns of the stores that a table probes in vain.
type probeLog struct {
	log *retrylog.Loop
	// inFlight has the stores of the direct probes in flight, and failed the cause of each store's last failed probe.
	inFlight map[ports.Tok]ports.StoreID
	failed   map[ports.StoreID]ports.Cause
}

// observe follows a step of the table. It warns at sweeps, because probes become more than a minute apart.
func (p *probeLog) observe(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if store, ok := p.inFlight[ev.Tok]; ok && ev.Kind == ports.EventProbed {
		delete(p.inFlight, ev.Tok)
		if ev.Cause.Kind != ports.CauseNone {
			p.failed[store] = ev.Cause
		}
	}
	for i := range out.List {
		if e := &out.List[i]; e.Kind == sm.EffectProbe && e.Header == nil {
			p.inFlight[e.Tok] = e.To.Store
		}
	}
	if ev.Kind != ports.EventSweep || len(p.failed) == 0 {
		return
	}
	maps.DeleteFunc(p.failed, func(id ports.StoreID, _ ports.Cause) bool {
		s := env.Stores.Store(id)
		return s == nil || s.Liveness != sm.Unreachable || s.State == ports.StoreTombstone
	})
	if len(p.failed) == 0 {
		p.log.Succeeded()
		return
	}
	stores := slices.Sorted(maps.Keys(p.failed))
	err := errorOf(p.failed[stores[0]])
	p.log.Failed(context.Background(), "a store does not respond to probes", err, "stores", stores)
}

func errorOf(cause ports.Cause) error {
	return errors.New(strings.TrimSuffix(cause.Kind.Text()+": "+cause.Text, ": "))
}

// isPDFailure reports whether a refusal is a failure, rather than PD's answer or the end of the client.
func isPDFailure(cause ports.CauseKind) bool {
	return cause != ports.CauseNotFound && cause != ports.CauseUnimplemented && cause != ports.CauseClosed
}
