package app

import (
	"context"
	"slices"
	"sync/atomic"
)

// Hooks adds hooks for the calls of one transaction, snapshot, raw view or job, and for the background work that these
// calls cause. They are called after the hooks of [WithHooks], and follow the same rules. They do not see the calls of
// other transactions or views, even if these use the same context. If a value is no valid hook, the calls fail with
// [ErrMisuse].
func Hooks(list ...Hook) RequestOption {
	h, problem := hooksOf(list, nil)
	if problem != "" {
		return invalidOption("Hooks", problem)
	}
	return callOption(func(to *callSettings) {
		if h != nil {
			to.hooks = append(slices.Clip(to.hooks), h)
		}
	})
}

// invalidOption returns an option that makes each call fail with [ErrMisuse].
func invalidOption(name, problem string) RequestOption {
	return callOption(func(to *callSettings) { to.invalid, to.problem = name, problem })
}

// callSettings are the options that apply to each call of a transaction, view or job as a whole. They are immutable, so
// views can share them. A nil pointer means no options.
type callSettings struct {
	// costs lists the targets of ReportCost.
	costs []*Cost
	// hooks has one element for each Hooks option. allHooks caches them, together with the client's hooks.
	hooks    []*hooks
	allHooks atomic.Pointer[hooks]
	// invalid is the name of an option with an invalid argument, which problem describes.
	invalid, problem string
}

// callOption is an option that changes callSettings.
type callOption func(*callSettings)

func (o callOption) applyTxn(t *Txn)               { o.applyCall(&t.snapshot.options.cost) }
func (o callOption) applySnapshot(s *readSettings) { o.applyCall(&s.cost) }
func (o callOption) applyRaw(s *rawSettings)       { o.applyCall(&s.cost) }
func (o callOption) applyRange(s *rangeSettings)   { o.applyCall(&s.cost) }

// applyCall replaces *to with a changed copy.
func (o callOption) applyCall(to **callSettings) {
	next := &callSettings{}
	if old := *to; old != nil {
		next.costs, next.hooks, next.invalid, next.problem = old.costs, old.hooks, old.invalid, old.problem
	}
	o(next)
	*to = next
}

// callSettingsOf adds the options that change callSettings to to, for a call that begins before its transaction or view
// exists.
func callSettingsOf[O any](to *callSettings, opts []O) *callSettings {
	for _, o := range opts {
		if o, ok := any(o).(interface{ applyCall(**callSettings) }); ok {
			next := to // only this copy escapes, so calls without such options allocate nothing
			o.applyCall(&next)
			to = next
		}
	}
	return to
}

// txnCallSettings returns the callSettings from the client's defaults and a transaction's options.
func (c *Client) txnCallSettings(opts []TxnOption) *callSettings {
	return callSettingsOf(callSettingsOf(nil, c.settings.txnDefaults), opts)
}

// costTargets returns the targets of ReportCost.
func (s *callSettings) costTargets() []*Cost {
	if s == nil {
		return nil
	}
	return s.costs
}

// hooksOn returns all hooks of a call of the client c, or nil if there are none.
func (s *callSettings) hooksOn(c *Client) *hooks {
	if s == nil || len(s.hooks) == 0 {
		return c.hooks
	}
	if all := s.allHooks.Load(); all != nil {
		return all
	}
	all := &hooks{logger: c.settings.logger}
	if c.hooks != nil {
		all.add(c.hooks)
	}
	for _, h := range s.hooks {
		all.add(h)
	}
	s.allHooks.Store(all)
	return all
}

// add appends the hooks of o.
func (h *hooks) add(o *hooks) {
	h.calls, h.commits = append(h.calls, o.calls...), append(h.commits, o.commits...)
	h.requests, h.locks = append(h.requests, o.requests...), append(h.locks, o.locks...)
	h.pauses, h.background = append(h.pauses, o.pauses...), append(h.background, o.background...)
	h.admits = append(h.admits, o.admits...)
}

// scopedCall returns the client's call that ctx belongs to, if that call has its own hooks or an invalid option. It
// returns nil otherwise, without a look at ctx if no call of the client ever had such options.
func (c *Client) scopedCall(ctx context.Context) *observedCall {
	if !c.scoped.Load() {
		return nil
	}
	if k := callOf(ctx); k != nil && k.client == c && k.settings.scoped() {
		return k
	}
	return nil
}

// scoped reports whether there are settings that nested calls must not inherit through the context.
func (s *callSettings) scoped() bool { return s != nil && (len(s.hooks) > 0 || s.invalid != "") }

// hooksFor returns the hooks of the call that ctx belongs to, or nil if there are none.
func (c *Client) hooksFor(ctx context.Context) *hooks {
	if k := c.scopedCall(ctx); k != nil {
		return k.hooks
	}
	return c.hooks
}
