package watch

import (
	"time"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// Spec describes a watch.
type Spec struct {
	// Range has user keys. Its memory is borrowed until the machine is Done.
	Range ports.KeyRange `fp:"shared"`
	// After is the timestamp above which changes are reported.
	After ports.Timestamp
	// Buffer limits the bytes of changes and prewrites, including the batch that the caller is processing.
	Buffer int
	// First ends the watch at the first commit that a store reports: see [Watch.Found]. There are no batches then.
	First      bool
	Attributes ports.Attributes
}

// Batch has the changes after the previous batch and up to Through, by commit_ts, start_ts and key.
type Batch struct {
	Changes []Change
	Through ports.Timestamp
}

// Demand is the value of an EventLearn's fact. It says that the caller has processed its batch and waits for the next.
type Demand struct{}

// Watch is the root machine of a watch. It runs in the background, so that its feeds are read while the caller
// processes a batch. After each step the runner calls [Watch.TakeBatch]. The first batch needs no [Demand].
//
//	idle ──Start──▶ fetching ──timestamp──▶ checking ──safe point──▶ following ──at the ceiling──▶ paused
//	                                                                     ▲                           │
//	                                                                     └──Demand, all is yielded───┘
//	any state ──Cancel, a final error, or the first commit──▶ finished
//
// It has no deadline: every request that times out is sent again. Not safe for concurrent use.
type Watch struct {
	spec  Spec
	state watchState
	// prefix is the keyspace's prefix of the keys in rows.
	prefix []byte `fp:"shared"`
	// timer is the generation of the next tick.
	timer uint32
	fetch ts.Fetch
	// clock is the timestamp that the watch fetched at its start.
	clock sm.Clock

	spans    spanList
	locators []locator
	feeds    []feed
	// request is the request ID of new registrations. It grows whenever a registration ends, so no ID is used twice.
	request uint64
	// timeouts counts the ticks at which silence has ended a registration, since Through last advanced.
	timeouts uint8
	locks    lockWork

	// check compares checking with the safe point. unchecked is the lowest checkpoint of the scans that have ended since
	// that check began. Each is noLimit if there is none.
	check               gc.Check
	checking, unchecked ports.Timestamp

	buffer buffer
	// prewriteBytes is the size of the prewrites of all spans. lentBytes is the size of the caller's batch.
	prewriteBytes, lentBytes int
	// ceiling is the highest commit_ts that is kept, or noLimit. oversize is not 0 if the changes just above the ceiling
	// exceed the whole buffer, and is the size that they had reached.
	ceiling  ports.Timestamp
	oversize int

	// yielded is the Through of the last batch, and yieldedAt its time. wanted is set while the caller waits for a batch.
	yielded   ports.Timestamp
	yieldedAt ports.Instant
	wanted    bool
	batch     Batch `fp:"-"`

	found   ports.Timestamp
	failure sm.FailureRef
	report  report `fp:"-"`
}

type watchState uint8

const (
	watchIdle watchState = iota
	watchFetching
	watchChecking
	watchFollowing
	watchPaused
	watchFinished
)

var watchStates = [...]string{"idle", "fetching", "checking", "following", "paused", "finished"}

// The addresses of the children. Locator i has the hop hopLocators+i.
const (
	hopFetch = 1 + iota
	hopSafePoint
	hopLocks
	hopLocators
)

const (
	// Tick is the period of the watch's timer. It equals TiKV's default for cdc.min-ts-interval.
	Tick = time.Second
	// emptyBatchGap is the minimum time before a batch without changes. It is below Tick, so that a resolved timestamp
	// that arrives a little early is not held back.
	emptyBatchGap = Tick * 3 / 4
	// stepTimeout is the deadline of a child. The child is then started again.
	stepTimeout = 10 * time.Second
	// noLimit is the value of a ceiling or a checkpoint that does not hold the watch back.
	noLimit = ports.MaxTimestamp
)

// Init prepares the machine, and EventStart starts it.
func (w *Watch) Init(spec Spec) {
	*w = Watch{
		spec: spec, request: 1, checking: noLimit, unchecked: spec.After, ceiling: noLimit, yielded: spec.After,
		wanted: true,
	}
}

// TakeBatch returns the batch that the last step has completed, if there is one. The caller owns its memory.
func (w *Watch) TakeBatch() (Batch, bool) {
	b := w.batch
	w.batch = Batch{}
	return b, b.Through != 0
}

// Found returns the commit timestamp that has ended a watch with [Spec].First, or 0.
func (w *Watch) Found() ports.Timestamp { return w.found }

// Oversize returns the commit timestamp whose changes exceed the buffer, and the size that they had reached. It is
// meaningful once the machine is Done with neither a failure nor [Watch.Found].
func (w *Watch) Oversize() (commitTS ports.Timestamp, size int) { return w.ceiling + 1, w.oversize }

// Failure returns the reason why the watch has ended, or the zero Failure.
func (w *Watch) Failure() *sm.Failure { return w.failure.OrZero() }

// Done implements [sm.Machine].
func (w *Watch) Done() bool { return w.state == watchFinished }

// Step implements [sm.Machine].
func (w *Watch) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("watch.Watch", watchStates[w.state], ev.Kind)
	switch {
	case w.state == watchFinished:
		return
	case ev.Kind == ports.EventCancel:
		w.fail(sm.Failure{Code: sm.FailCancelled})
	case w.state == watchIdle && ev.Kind == ports.EventStart:
		w.start(env, ev.Now, out)
	case w.state == watchIdle:
		return
	case ev.Kind == ports.EventLearn:
		w.wanted, w.lentBytes = true, 0
	case env.Hop(ev) != 0:
		w.stepChild(env, ev, out)
	case ev.Kind == ports.EventTimer && ev.Tok.Gen == w.timer:
		w.onTick(env, ev.Now, out)
	default:
		w.onFeedResult(env, ev, out)
	}
	w.advance(env, ev.Now, out)
	if w.state == watchFinished {
		w.stopFollowing(env, ev.Now, out)
		w.buffer = buffer{}
	}
}

// CheckRange returns the reason why a range cannot be watched, or "". Outside keyspaces, TiKV takes a key that begins
// with 'r' for a raw key of API v2, and drops its changes without an error (delegate.rs: sink_put).
func CheckRange(codec key.Codec, r ports.KeyRange) string {
	switch {
	case r.Empty():
		return "the range's end is not after its start"
	case codec.Keyspace == nil && r.Overlaps(rawPrefixRange()):
		return `outside keyspaces TiKV reports no changes of keys that begin with "r": ` +
			`watch a range within ["", "r") or ["s", "")`
	}
	return ""
}

// rawPrefixRange returns the keys that TiKV's change feed takes for raw keys. The bounds are valid both for user keys
// and in PD's key space.
func rawPrefixRange() ports.KeyRange { return ports.KeyRange{Start: []byte("r"), End: []byte("s")} }

func (w *Watch) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	w.armTick(env, now, out)
	if problem := CheckRange(env.Codec, w.spec.Range); problem != "" {
		w.fail(sm.Failure{Code: sm.FailMisuse, Text: problem})
		return
	}
	w.state, w.prefix = watchFetching, env.Codec.Prefix()
	w.startFetch(env, now, out)
}

func (w *Watch) armTick(env *sm.Env, now ports.Instant, out *sm.Effects) {
	tok := env.Token()
	w.timer = tok.Gen
	out.Arm(tok, now.Add(Tick), "")
}

func (w *Watch) startFetch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopFetch)
	w.fetch.Start(env, now, now.Add(stepTimeout), out)
	env.Leave()
}

// stepChild passes an event to the child that its address names.
func (w *Watch) stepChild(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch hop := env.Hop(ev); {
	case hop == hopFetch && w.state == watchFetching:
		env.Enter(hopFetch)
		w.fetch.Step(env, ev, out)
		env.Leave()
		if w.fetch.Done() {
			w.onFetched(env, ev.Now, out)
		}
	case hop == hopSafePoint:
		env.Enter(hopSafePoint)
		w.check.Step(env, ev, out)
		env.Leave()
	case hop == hopLocks:
		w.stepResolver(env, ev, out)
	case hop >= hopLocators && int(hop-hopLocators) < len(w.locators):
		w.stepLocator(env, ev, int(hop-hopLocators), out)
	}
}

func (w *Watch) onFetched(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := w.fetch.Failure().OrZero(); {
	case f.Code == sm.FailDeadline:
		w.notify(Notice{Kind: NoticeUnavailable, Failure: f})
		w.startFetch(env, now, out)
	case f.Failed():
		w.fail(*f)
	case w.spec.After > w.fetch.TS():
		w.fail(sm.Failure{Code: sm.FailMisuse, Text: FutureText})
	default:
		w.state, w.clock = watchChecking, sm.Clock{TS: w.fetch.TS(), At: now}
	}
}

// FutureText is the text of the failure for a start that is ahead of PD.
const FutureText = "PD has not reached it yet"

func (w *Watch) onTick(env *sm.Env, now ports.Instant, out *sm.Effects) {
	w.armTick(env, now, out)
	w.report.due = true
	if w.state != watchFollowing {
		return
	}
	if w.tickSpans(out) {
		w.timeouts = min(w.timeouts+1, maxTimeouts)
	}
	w.tickFeeds(env, now, out)
	w.findHeldSpans()
}

// advance does all that the last event has made possible.
func (w *Watch) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if w.state == watchFetching || w.state == watchFinished {
		return
	}
	w.checkSafePoint(env, now, out)
	if w.state == watchChecking && w.checking == noLimit {
		w.follow(w.spec.After)
	}
	if w.state == watchFollowing && w.spans.lowest() >= w.ceiling {
		w.stopFollowing(env, now, out)
		w.state = watchPaused
	}
	if w.state == watchFollowing || w.state == watchPaused {
		w.yield(now)
	}
	if w.state == watchPaused && w.wanted && w.yielded == w.ceiling {
		if w.oversize > 0 {
			w.state = watchFinished
			return
		}
		w.follow(w.ceiling)
	}
	w.startLocators(env, now, out)
	w.startResolver(env, now, out)
}

// checkSafePoint compares the checkpoints of finished scans with the safe point, which the stores do not.
func (w *Watch) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for w.check.Done() {
		if w.checking != noLimit {
			switch f := w.check.Failure(); {
			case f.Code == sm.FailDeadline:
				w.notify(Notice{Kind: NoticeUnavailable, Failure: &f})
				w.unchecked = min(w.unchecked, w.checking)
			case f.Failed():
				w.fail(f)
				return
			}
		}
		if w.checking, w.unchecked = w.unchecked, noLimit; w.checking == noLimit {
			return
		}
		env.Enter(hopSafePoint)
		w.check.Start(env, now, w.checking, now.Add(stepTimeout), out)
		env.Leave()
	}
}

// follow begins to register the whole range from a timestamp.
func (w *Watch) follow(from ports.Timestamp) {
	w.state, w.ceiling = watchFollowing, noLimit
	w.spans.reset(w.spec.Range, from)
}

// stopFollowing ends all feeds, and all requests for them.
func (w *Watch) stopFollowing(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for i := range w.feeds {
		out.Cancel(w.feeds[i].stream)
	}
	for i := range w.locators {
		w.cancelLocator(env, now, i, out)
	}
	w.cancelResolver(env, now, out)
	w.feeds, w.spans, w.prewriteBytes = nil, spanList{}, 0
	w.request++
}

// through returns the timestamp up to which all changes are known.
func (w *Watch) through() ports.Timestamp {
	through := min(w.ceiling, w.checking, w.unchecked)
	if w.state == watchFollowing {
		through = min(through, w.spans.lowest())
	}
	return through
}

// yield completes a batch if the caller waits for one and there is progress.
func (w *Watch) yield(now ports.Instant) {
	through := w.through()
	if !w.wanted || through <= w.yielded {
		return
	}
	if !w.buffer.hasUpTo(through) && w.state != watchPaused && w.yieldedAt != 0 && now < w.yieldedAt.Add(emptyBatchGap) {
		return
	}
	batch, size := w.buffer.take(through)
	w.yielded, w.yieldedAt, w.timeouts = batch.Through, now, 0
	if w.spec.First {
		return
	}
	w.batch, w.lentBytes, w.wanted = batch, size, false
	w.report.Changes += len(w.batch.Changes)
}

// fail ends the watch. Step then closes the feeds.
func (w *Watch) fail(f sm.Failure) { w.state, w.failure = watchFinished, sm.Refer(f) }
