package simtest

import (
	"reflect"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/ports"
)

// tap shows a client's requests and their replies to the stepper.
type tap struct {
	*sim.Client
	s *stepper
}

// Submit implements [ports.Network].
func (t tap) Submit(
	to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	x := &exchange{state: t.s.state, sink: sink, verb: req.Verb()}
	x.request = digestOf(uint64(x.verb))
	walker{digest: &x.request, keysOnly: true}.walk(reflect.ValueOf(req))
	if a := t.s.w.sched.running(); a != nil && a.call != nil {
		x.call = a.call
		x.noteWantedKeys(req)
	}
	x.state.onRequest(x, to.Store, hdr, req)
	t.Client.Submit(to, hdr, req, deadline, tok, x)
}

// exchange is a request that waits for its reply.
type exchange struct {
	state *runState
	sink  ports.Sink
	// call is nil for a client's background work.
	call    *call
	verb    ports.Verb
	request kernel.Digest
}

func (x *exchange) want(key []byte) bool {
	p := &x.call.actor.pace
	p.wanted = append(p.wanted, string(key))
	return true
}

// noteWantedKeys notes the keys for which the request may wait at the store.
func (x *exchange) noteWantedKeys(req ports.Request) {
	if x.verb == ports.VerbPessimisticLock {
		keys := ports.KeysOf(req)
		keys.All(x.want)
	}
}

// Post implements [ports.Sink].
func (x *exchange) Post(ev ports.Event) {
	if c := x.call; c != nil && ev.Reply != nil && ev.Reply.Region() == nil {
		both := x.request
		walker{digest: &both, onLock: x.want}.walk(reflect.ValueOf(ev.Reply))
		if !c.ended {
			c.actor.pace.rounds.messages.Add(uint64(both))
		}
		if x.reachesCaller() {
			c.actor.told.history.Add(uint64(both))
		}
	}
	x.state.onEvent(x, uint64(ev.Kind))
	x.sink.Post(ev)
}

// reachesCaller reports whether the reply can tell the application more than its call's error does.
func (x *exchange) reachesCaller() bool {
	if c := x.call; c.op == "update" || c.kind() == finishingCall {
		return x.verb == ports.VerbPessimisticLock // a retry's early locks
	}
	return !message.Foreign(x.verb) || x.call.kind() == statusCall
}

// walker adds a message to a digest, without the values of its timestamps and the details of locks.
type walker struct {
	digest *kernel.Digest
	// keysOnly omits all numbers, such as a request's TTL and timeout.
	keysOnly bool
	// onLock is called with the key of each lock in a reply.
	onLock func(key []byte) bool
}

func (w walker) walk(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		w.walk(v.Elem())
	case kind == reflect.Struct && v.Type() == reflect.TypeFor[ports.Lock]():
		if key := v.FieldByName("Key").Bytes(); len(key) > 0 && w.onLock != nil {
			w.onLock(key)
		}
	case kind == reflect.Struct && v.Type() == reflect.TypeFor[ports.ReplyHeader](): // it only describes the reply's memory
	case kind == reflect.Struct:
		for i := range v.NumField() {
			w.walk(v.Field(i))
		}
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		w.digest.Bytes(v.Bytes())
	case kind == reflect.Slice:
		w.digest.Add(uint64(v.Len()))
		for i := range v.Len() {
			w.walk(v.Index(i))
		}
	case w.keysOnly:
	case v.CanUint() && v.Type() != reflect.TypeFor[ports.Timestamp]():
		w.digest.Add(v.Uint())
	case v.CanInt():
		w.digest.Add(uint64(v.Int()))
	default:
		addFlags(w.digest, v.IsZero())
	}
}

func digestOf(values ...uint64) kernel.Digest {
	d := kernel.Start
	for _, v := range values {
		d.Add(v)
	}
	return d
}

func addFlags(d *kernel.Digest, flags ...bool) {
	bits := uint64(1)
	for _, set := range flags {
		bits <<= 1
		if set {
			bits |= 1
		}
	}
	d.Add(bits)
}
