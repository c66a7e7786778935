package drive

import (
	"fmt"
	"log/slog"
	"runtime/debug"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// step moves the machine by the next event of the batch and performs the effects.
func (o *operation) step() {
	ev := &o.batch[o.next]
	o.next++
	if v := o.driver.views.Load(); v != o.seen {
		o.seen = v
		o.env.SetViews(&v.Views)
	}
	// Events are posted from many goroutines; the machine's clock never goes back.
	o.now = max(o.now, ev.Now)
	ev.Now = o.now
	if o.driver.progressed.Load() != 0 {
		o.noteProgress(ev)
	}
	o.handle(ev)
	if ev.Lease != nil {
		ev.Lease.Release()
	}
	*ev = ports.Event{}
}

// handle steps the machine and performs its effects. A panic in the machine or in a port
// ends this operation alone.
func (o *operation) handle(ev *ports.Event) {
	if !o.driver.cfg.LetPanic {
		defer o.rescue()
	}
	if len(o.open) > 0 {
		o.landed(ev)
	}
	if ev.Kind == ports.EventTimestamp && AdmitTimestamp(ev) {
		o.driver.reach(ev.TS)
	}
	o.env.Locks, o.env.Units = o.env.Locks[:0], 0
	o.machine.Step(&o.env, ev, &o.out)
	if o.after != nil {
		o.after()
	}
	if inspector := o.driver.inspector; inspector != nil {
		inspector.Inspect(o.machine, &o.env, ev, &o.out)
	}
	o.perform()
	if len(o.env.Locks) > 0 {
		o.metLocks()
	}
	if o.env.Units > 0 && o.meter != nil {
		o.meter.Add(Spending{Units: o.env.Units})
	}
}

// perform carries out the machine's effects on the ports. Answers may be posted before
// this returns; they wait in the mailbox.
func (o *operation) perform() {
	d := o.driver
	for i := range o.out.List {
		e := &o.out.List[i]
		o.due = max(o.due, e.At)
		switch e.Kind {
		case sm.EffectSend:
			if o.watched {
				o.sent(e)
			}
			d.cfg.Network.Submit(e.To, e.Header, e.Request, e.At, e.Tok, o)
		case sm.EffectTimestamp:
			d.cfg.Oracle.Timestamp(e.At, e.Tok, o)
		case sm.EffectArm:
			if o.watched && e.Pause != "" {
				o.paused(e)
			}
			d.cfg.Timers.Arm(e.At, e.Tok, o)
		case sm.EffectQuery:
			if o.watched {
				o.queried(e)
			}
			d.cfg.Placement.Ask(e.Query, e.At, e.Tok, o)
		case sm.EffectSafePoint:
			d.safePoints.SafePoint(e.At, e.Tok, o)
		case sm.EffectAdminister:
			if e.Admin.Kind.ServiceGC() {
				d.serviceGC.AdministerServiceGC(e.Admin, e.At, e.Tok, o)
			} else {
				d.admin.Administer(e.Admin, e.At, e.Tok, o)
			}
		case sm.EffectProbe:
			if f, ok := d.cfg.Network.(ports.Forwarder); ok && e.Header != nil {
				f.ProbeVia(e.To, e.Header.Via, e.At, e.Tok, o)
			} else {
				d.cfg.Network.Probe(e.To, e.At, e.Tok, o)
			}
		case sm.EffectAsk:
			if o.watched && e.Pause != "" {
				o.open = append(o.open, flight{gen: e.Tok.Gen, kind: pauseFlight, at: o.now, reason: e.Pause})
			}
			o.awaited = o.awaited || e.Pause != ""
			d.ask(e.Ask, ports.Waiter{Op: o.id, Tok: e.Tok}, o.now)
		case sm.EffectLearn:
			d.learn(&o.env, e.Fact, o.now)
		case sm.EffectTell:
			d.tell(e.Waiter, e.Cause, o.now)
		case sm.EffectForget:
			d.cfg.Network.Forget(e.To)
		case sm.EffectAnswer:
			o.answered = true
		}
	}
	o.out.Reset()
}

// rescue turns a panic into an error. Only a part of the step's effects may be carried out.
func (o *operation) rescue() {
	what := recover()
	if what == nil {
		return
	}
	o.broken = diagnose(o.machine, what)
	if h := o.driver.cfg.Hooks; h != nil {
		h.OnBroken(o.ctx, o.broken)
	}
	if log := o.driver.cfg.Logger; log != nil {
		log.Error("internal error", slog.String("machine", o.broken.Machine), slog.String("panic", o.broken.Panic),
			slog.String("stack", string(debug.Stack())))
	}
}

// diagnose asks a machine that may be in any condition what it was about.
func diagnose(m sm.Machine, what any) (err *BrokenError) {
	err = &BrokenError{Machine: "a machine", Panic: fmt.Sprint(what), Committing: true}
	defer func() { _ = recover() }()
	err.Machine = m.String()
	c, commits := m.(interface{ Committing() bool })
	err.Committing = commits && c.Committing()
	return err
}
