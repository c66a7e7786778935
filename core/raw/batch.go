package raw

import (
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Batch is one raw command on many keys: get, put or delete. The keys are split
// by region and size, and the requests go out over worker slots.
//
//	idle ──Start──▶ working ──all answered, or the first failure drained──▶ finished
//
// After a failure nothing is sent any more, not even again, but requests in flight are
// awaited, so that each key's outcome is known as well as it can be.
type Batch struct {
	verb     ports.Verb
	deadline ports.Instant
	options  Options
	// pairs are those of a put.
	pairs []ports.KV `fp:"shared"`
	state batchState
	// fan has the keys, the requests, and the first failure.
	fan fanout.Engine[batchRequest]

	got      []ports.KV
	outcomes []Outcome
}

// batchRequest is memory for the request of each verb.
type batchRequest struct {
	get    ports.RawBatchGetRequest    `fp:"-"`
	put    ports.RawBatchPutRequest    `fp:"-"`
	delete ports.RawBatchDeleteRequest `fp:"-"`
}

type batchState uint8

const (
	batchIdle batchState = iota
	batchWorking
	batchFinished
)

var batchStates = [...]string{"idle", "working", "finished"}

// hopWorkers is the address of the first worker's call. Hop 1 is the grouping.
const hopWorkers = 2

// InitGet prepares a read of keys, which are sorted and distinct.
func (b *Batch) InitGet(keys [][]byte, opt Options, deadline ports.Instant) {
	b.init(ports.VerbRawBatchGet, keys, opt, deadline)
}

// InitPut prepares a write of pairs, which are sorted by key and distinct.
func (b *Batch) InitPut(pairs []ports.KV, opt Options, deadline ports.Instant) {
	keys := make([][]byte, len(pairs))
	for i := range pairs {
		keys[i] = pairs[i].Key
	}
	b.init(ports.VerbRawBatchPut, keys, opt, deadline)
	b.pairs, b.outcomes = pairs, make([]Outcome, len(keys))
}

// InitDelete prepares a deletion of keys, which are sorted and distinct.
func (b *Batch) InitDelete(keys [][]byte, opt Options, deadline ports.Instant) {
	b.init(ports.VerbRawBatchDelete, keys, opt, deadline)
	b.outcomes = make([]Outcome, len(keys))
}

func (b *Batch) init(verb ports.Verb, keys [][]byte, opt Options, deadline ports.Instant) {
	*b = Batch{verb: verb, options: opt, deadline: deadline, fan: b.fan, got: rows.Recycle(b.got)}
	b.fan.Start(keys, hopWorkers)
}

// Forget drops what the machine was given and what it found, and keeps memory of its
// own for the next use. The machine must be done, or never started.
func (b *Batch) Forget() {
	b.fan.Forget()
	*b = Batch{fan: b.fan, got: rows.Recycle(b.got)}
}

// Pairs returns what was read, in no particular order; absent keys have no pair.
// After a failure some are missing. The list is valid until Forget; the caller owns
// the keys and values.
func (b *Batch) Pairs() []ports.KV { return b.got }

// Outcomes returns what became of each key of a write, in the order of the keys.
func (b *Batch) Outcomes() []Outcome { return b.outcomes }

// Outcome returns what became of the write as a whole: Unknown when the keys
// differ or one of them is unknown.
func (b *Batch) Outcome() Outcome {
	if len(b.outcomes) == 0 {
		return Applied
	}
	o := b.outcomes[0]
	for _, other := range b.outcomes[1:] {
		o = join(o, other)
	}
	return o
}

// Failure returns why the command failed; the zero failure if it did not.
func (b *Batch) Failure() *sm.Failure { return b.fan.Failure().OrZero() }

// Done implements [sm.Machine].
func (b *Batch) Done() bool { return b.state == batchFinished }

// Step implements [sm.Machine].
func (b *Batch) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("raw.Batch", batchStates[b.state], ev.Kind)
	switch b.state {
	case batchIdle:
		if ev.Kind == ports.EventStart {
			b.state = batchWorking
			b.advance(env, ev.Now, out)
		}
	case batchWorking:
		b.onWorking(env, ev, out)
	case batchFinished:
	}
}

func (b *Batch) onWorking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		b.cancel(env, ev, out)
		return
	}
	if i := b.fan.Step(env, ev, out); i >= 0 {
		b.onCallState(env, ev.Now, i, out)
	}
	b.advance(env, ev.Now, out)
}

// advance sends what can be sent, and finishes when nothing is left.
func (b *Batch) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := b.rules(env.Knobs)
	for i := b.fan.Next(env, now, &rules, out); i >= 0; i = b.fan.Next(env, now, &rules, out) {
		b.onCallState(env, now, i, out)
	}
	if b.fan.Failure().Failed() {
		b.giveUpIdle()
	}
	if b.fan.Done() {
		b.finish(out)
	}
}

// rules say what fits into one request: at most RawBatchKeys keys. A batch of pairs is
// closed once it has RawBatchBytes, one of keys alone once it has BatchKeyBytes.
func (b *Batch) rules(k *sm.Knobs) fanout.Rules {
	r := fanout.Rules{
		Call: route.Spec{
			Verb: b.verb, Deadline: b.deadline, Once: b.options.once(b.verb), Attributes: b.options.Attributes,
		},
		Keys: k.RawBatchKeys, Bytes: k.BatchKeyBytes, Pairs: b.pairs, Backwards: true,
	}
	if len(b.pairs) > 0 {
		r.Bytes = k.RawBatchBytes
	}
	return r
}

// giveUpIdle releases the workers that wait for anything but an answer.
func (b *Batch) giveUpIdle() {
	busy := b.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		if w := b.fan.Worker(i); !w.Call.Sending() {
			b.mark(&w.Batch, unfinished(w.Call.MayBeApplied()))
			b.fan.Release(i)
		}
	}
}

// onCallState acts on the state of the worker's call.
func (b *Batch) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := b.fan.Worker(i)
	if b.options.once(b.verb) && w.Call.MayBeApplied() && w.Call.State() != route.Finished {
		b.fan.Enter(env, i)
		b.fan.Fail(giveUp(env, now, &w.Call, out))
		env.Leave()
		b.mark(&w.Batch, Unknown)
		b.fan.Release(i)
		return
	}
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		if !b.fan.Failure().Failed() {
			b.fan.Send(env, now, i, b.request(w), out)
		}
	case route.Finished:
		b.onResult(i)
	}
}

func (b *Batch) request(w *fanout.Worker[batchRequest]) ports.Request {
	switch r := &w.Data; b.verb {
	case ports.VerbRawBatchGet:
		r.get = ports.RawBatchGetRequest{Keys: w.Batch.Keys, CF: b.options.CF}
		return &r.get
	case ports.VerbRawBatchPut:
		r.put = ports.RawBatchPutRequest{
			Pairs: b.pairs[w.Batch.From:w.Batch.To()], CF: b.options.CF, ForCAS: b.options.ForCAS,
		}
		return &r.put
	default:
		r.delete = ports.RawBatchDeleteRequest{Keys: w.Batch.Keys, CF: b.options.CF, ForCAS: b.options.ForCAS}
		return &r.delete
	}
}

func (b *Batch) onResult(i int) {
	w := b.fan.Worker(i)
	switch r := w.Call.Result(); {
	case r.Kind == route.Replied:
		b.onReply(w, r.Reply)
	case r.Kind == route.Regroup && !(b.options.once(b.verb) && w.Call.MayBeApplied()):
		// A write that may have been applied stays so until its retry succeeds;
		// the retry makes every key of it applied in any case.
		b.mark(&w.Batch, unfinished(w.Call.MayBeApplied()))
		b.fan.Regroup(i)
		return
	case r.Kind == route.Regroup:
		b.mark(&w.Batch, Unknown)
		b.fan.Fail(lost(r.Failure))
	default:
		b.mark(&w.Batch, unfinished(w.Call.MayBeApplied()))
		b.fan.Fail(r.Failure)
	}
	b.fan.Release(i)
}

func (b *Batch) onReply(w *fanout.Worker[batchRequest], reply ports.Reply) {
	if reply.Verb() != b.verb {
		b.mark(&w.Batch, Unknown)
		b.fan.Fail(malformed())
		return
	}
	switch r := reply.(type) {
	case *ports.RawBatchGetReply:
		b.keep(w.Batch.Keys, r.Pairs, r.Owned)
	case *ports.RawWriteReply:
		if r.Text == "" {
			b.settle(&w.Batch)
			return
		}
		f, maybe := rejected(r.Text)
		b.mark(&w.Batch, unfinished(maybe || w.Call.MayBeApplied()))
		b.fan.Fail(f)
	}
}

// keep takes the pairs out of a reply, in any order. An error of a pair fails the batch, since its key would otherwise
// read as absent; so does a key that was not asked for, or that has two pairs.
func (b *Batch) keep(keys [][]byte, from []ports.Pair, owned bool) {
	places := rows.PlacesAmong(keys)
	for i := range from {
		if from[i].Err != nil {
			b.fan.Fail(failedKey(from[i].Err))
			return
		}
		if _, asked := places.Of(from, i); !asked {
			b.fan.Fail(malformed())
			return
		}
	}
	b.got = rows.Append(b.got, from, owned, false)
}

// mark records what is known of keys that were not written. A doubt that an earlier
// attempt left is not forgotten.
func (b *Batch) mark(keys *fanout.Batch, o Outcome) {
	if b.outcomes == nil {
		return
	}
	for i := keys.From; i < keys.To(); i++ {
		if b.outcomes[i] == NotApplied {
			b.outcomes[i] = o
		}
	}
}

// settle records that keys were written.
func (b *Batch) settle(keys *fanout.Batch) {
	for i := keys.From; i < keys.To(); i++ {
		b.outcomes[i] = Applied
	}
}

// cancel ends the batch at once; what is in flight may be applied.
func (b *Batch) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	f := sm.Failure{Code: sm.FailCancelled}
	b.fan.Cancel(env, ev, &f, out)
	b.fan.Fail(f)
	busy := b.fan.Busy()
	for i := busy.Next(0); i >= 0; i = busy.Next(i + 1) {
		w := b.fan.Worker(i)
		b.mark(&w.Batch, unfinished(w.Call.MayBeApplied()))
	}
	b.finish(out)
}

func (b *Batch) finish(out *sm.Effects) {
	b.state = batchFinished
	out.Answer()
}
