package raw

import (
	"slices"
	"strings"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Plugin runs a raw coprocessor plug-in in the region in which a range begins. A plug-in may write, so a request that
// may have been executed is not retried. TiKV does not validate the request's region before it runs the plug-in, so the
// machine first confirms the region with a RawGet.
//
//	idle ──Start──▶ routed: read, then run ──the plug-in's answer, failure──▶ finished
type Plugin struct {
	walk    rangeWalk
	options Options
	state   pointState
	name    string
	version string
	data    []byte                      `fp:"shared"`
	request ports.RawCoprocessorRequest `fp:"-"`
	// regionConfirmed is true once the region has served the RawGet.
	regionConfirmed bool
	probe           ports.RawGetRequest `fp:"-"`

	response []byte
	more     bool
	outcome  Outcome
	failure  sm.Failure
}

// Init prepares a plug-in call. rng and data are borrowed until the machine is Done.
func (p *Plugin) Init(rng ports.KeyRange, name, version string, data []byte, opt Options, deadline ports.Instant) {
	*p = Plugin{}
	p.walk.remaining, p.walk.deadline, p.walk.atMostOnce = rng, deadline, true
	p.options, p.name, p.version, p.data = opt, name, version, data
}

// Answer returns the plug-in's response. The caller owns it.
func (p *Plugin) Answer() []byte { return p.response }

// Next returns the part of the range after the region. It returns false if nothing remains or the call failed.
func (p *Plugin) Next() (ports.KeyRange, bool) { return p.walk.remaining, p.more }

// Outcome returns whether the plug-in was executed.
func (p *Plugin) Outcome() Outcome { return p.outcome }

// Failure returns the reason why the call failed, or the zero Failure.
func (p *Plugin) Failure() *sm.Failure { return &p.failure }

// Done implements [sm.Machine].
func (p *Plugin) Done() bool { return p.state == pointFinished }

// Step implements [sm.Machine].
func (p *Plugin) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("raw.Plugin", pointStates[p.state], ev.Kind)
	switch p.state {
	case pointIdle:
		if ev.Kind == ports.EventStart {
			p.state = pointRouted
			p.walk.start(env, ev.Now, ports.VerbRawGet, p.options.Attributes, out)
			p.advance(env, ev.Now, out)
		}
	case pointRouted:
		if p.walk.step(env, ev, out) {
			p.advance(env, ev.Now, out)
		}
	case pointFinished:
	}
}

func (p *Plugin) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if p.regionConfirmed {
		if f, aborted := p.walk.abortRetry(env, now, out); aborted {
			p.failure, p.outcome = f, Unknown
			p.finish(out)
			return
		}
	}
	call := &p.walk.call
	switch call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		p.walk.clipToRegion(env)
		var req ports.Request = &p.request
		if !p.regionConfirmed {
			p.probe = ports.RawGetRequest{Key: p.walk.clipped.Start}
			req = &p.probe
		}
		p.request = ports.RawCoprocessorRequest{
			Plugin: p.name, Version: p.version, Ranges: []ports.KeyRange{p.walk.requestRange(env)}, Data: p.data,
		}
		env.Enter(hopCall)
		call.Send(env, now, req, out)
		env.Leave()
	case route.Finished:
		if !p.regionConfirmed && call.Result().Kind == route.Replied {
			p.regionConfirmed = true
			p.walk.start(env, now, ports.VerbRawCoprocessor, p.options.Attributes, out)
			p.advance(env, now, out)
			return
		}
		p.onResult()
		p.finish(out)
	}
}

func (p *Plugin) onResult() {
	r := p.walk.call.Result()
	reply, ok := r.Reply.(*ports.RawCoprocessorReply)
	switch {
	case r.Kind != route.Replied:
		p.failure, p.outcome = r.Failure, failedOutcome(p.regionConfirmed && p.walk.call.MayBeApplied())
	case !ok:
		p.failure, p.outcome = protocolFailure(), Unknown
	case reply.Text != "":
		p.failure, _ = textFailure(reply.Text)
		// The plug-in may have written before it failed.
		p.outcome = failedOutcome(!p.neverRan(reply.Text) || p.walk.call.MayBeApplied())
	default:
		p.response, p.outcome = slices.Clone(reply.Data), Applied
		p.more = p.walk.advance()
	}
}

// neverRan reports whether an error text means that the store did not run the plug-in (src/coprocessor_v2/endpoint.rs:
// handle_request_impl).
func (p *Plugin) neverRan(text string) bool {
	return text == "Coprocessor plugin is disabled!" ||
		text == "No registered coprocessor with name '"+p.name+"'" ||
		strings.HasPrefix(text, "The plugin '"+p.name+"' with version '") &&
			strings.Contains(text, "' does not satisfy the version constraint '")
}

func (p *Plugin) finish(out *sm.Effects) {
	p.state = pointFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (p *Plugin) CloneInto(dst *Plugin) {
	w := dst.walk
	p.walk.cloneInto(&w)
	*dst = *p
	dst.walk, dst.response = w, slices.Clone(p.response)
}

// Fingerprint implements [sm.Machine].
func (p *Plugin) Fingerprint(h *sm.Hash) {
	p.walk.fingerprint(h)
	p.options.fingerprint(h)
	h.Int(int(p.state))
	h.Text(p.name)
	h.Text(p.version)
	h.Bytes(p.data)
	h.Bool(p.regionConfirmed)
	h.Bytes(p.response)
	h.Bool(p.more)
	h.Int(int(p.outcome))
	p.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (p *Plugin) String() string {
	return "raw.Plugin " + pointStates[p.state] + ": " + p.walk.call.String()
}
