package drive

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/tables"
	"github.com/tikvx/tikvx/ports"
)

// ErrClosed is returned for operations on a driver that is closing, and for those
// that Close gave up.
var ErrClosed = errors.New("client is closed")

// BrokenError reports a machine that broke one of its own invariants: a bug. The
// operation ends there; nothing is known about what it had sent.
type BrokenError struct {
	// Machine is what the machine said about itself, without keys or values.
	Machine string
	// Panic is what it panicked with.
	Panic string
	// Committing: a request that can decide a commit had been submitted, so that
	// the outcome of the transaction is unknown.
	Committing bool
}

// Error implements error.
func (e *BrokenError) Error() string { return "internal error in " + e.Machine + ": " + e.Panic }

// Config is what a driver needs. Ports must be safe for concurrent use unless the
// host is direct.
type Config struct {
	Network ports.Network
	Oracle  ports.Oracle
	// Placement may also be a [ports.SafePointSource].
	Placement ports.Placement
	Timers    ports.Timers
	// Observer watches; nil means none. If it panics, the operation that it was called for ends, as if a port had
	// panicked.
	Observer ports.Observer
	// Hooks receive more than the observer; nil means none.
	Hooks Hooks
	Knobs sm.Knobs
	// TxnCodec is that of transactional keys, for the removal of locks that all reads share.
	TxnCodec key.Codec
	// Seed is the origin of all randomness: equal seeds give equal sequences.
	Seed uint64
	// Zone is the location of the client: the value of the label "zone" of stores that are near. Empty: unknown.
	Zone string
	// Logger receives broken invariants, and one message if there is no source for the safe point of garbage
	// collection; nil disables it.
	Logger *slog.Logger
	// Trouble, when set, is called once with the failure that a machine met after it had answered, and so could not
	// return to its caller. It is called from every goroutine that runs machines, must not call back into the driver
	// and must not panic.
	Trouble func(*sm.Failure)
	// Visitor counts visited transitions; nil in production. It is called from
	// every goroutine that runs machines. It may be an [sm.Inspector].
	Visitor sm.Visitor
	Host    Host
	// StallTimeout is how long Drain and Close wait without progress if their context has no deadline: see
	// [StalledError]. 0 is for ever.
	StallTimeout time.Duration
	// LetPanic lets a machine's panic through, for tests and simulated runs.
	LetPanic bool
}

// operationLoops is the number of loops that host operations; the tables have one
// of their own.
const operationLoops = 2

// Driver runs machines. Safe for concurrent use, unless the host is direct.
type Driver struct {
	cfg        Config
	safePoints ports.SafePointSource
	admin      ports.Admin
	serviceGC  ports.ServiceGC
	inspector  sm.Inspector
	registry   registry
	tables     shared
	views      atomic.Pointer[views]
	marks      marks
	notes      notes
	sleeps     *Pool[sleep]
	draws      atomic.Uint64
	// metered: some call has a meter.
	metered atomic.Bool
	// reached is the greatest timestamp that the oracle has given to this client.
	reached atomic.Uint64

	// loops are those of operations, preceded by that of the tables.
	loops []*loop
	ended sync.WaitGroup

	// live counts the operations that run, hosted ones included.
	live atomic.Int64
	// draining ends kept operations, closing also refuses new ones, aborted ends those that run; all for good.
	draining, closing, aborted atomic.Bool
	// closer is where Close waits for live to fall to 0.
	closer Waiter
	// progressed is the instant of the last progress since Drain or Close began to watch for it; 0 before that.
	progressed atomic.Int64
	// givenUp describes the operations that Close has not waited for; nil until then.
	givenUp atomic.Pointer[[]string]
	// failure is why everything was aborted, when a table broke.
	failure atomic.Pointer[BrokenError]
}

// New starts a driver. The network must not have been watched before.
func New(cfg Config) *Driver {
	d := build(cfg, tables.New())
	d.launch()
	if started := cfg.Host.Started; started != nil {
		started(d)
	}
	return d
}

// launch begins the goroutines of the loops. On a direct host there are none.
func (d *Driver) launch() {
	if d.cfg.Host.Direct {
		return
	}
	for _, l := range d.loops {
		d.ended.Add(1)
		go l.run(&d.ended)
	}
}

// build makes a driver whose loops do not run yet.
func build(cfg Config, list []sm.Table) *Driver {
	if cfg.Host.NewWaiter == nil {
		cfg.Host.NewWaiter = newBlocking
	}
	if cfg.Host.Until == nil {
		cfg.Host.Until = time.Until
	}
	d := &Driver{cfg: cfg}
	d.safePoints = noSafePoints{}
	if source, ok := cfg.Placement.(ports.SafePointSource); ok {
		d.safePoints = source
	}
	d.inspector, _ = cfg.Visitor.(sm.Inspector)
	d.admin = noAdmin{}
	if admin, ok := cfg.Placement.(ports.Admin); ok {
		d.admin = admin
	}
	d.serviceGC = noAdmin{}
	if calls, ok := cfg.Placement.(ports.ServiceGC); ok {
		d.serviceGC = calls
	}
	d.sleeps = NewPool[sleep](d, key.Codec{})
	d.closer = cfg.Host.NewWaiter()
	for range 1 + operationLoops {
		d.loops = append(d.loops, newLoop(d))
	}
	cfg.Network.Watch(&watcher{d})
	d.tables.open(d, d.loops[0], list)
	return d
}

// noSafePoints is the source of a driver whose placement is none.
type noSafePoints struct{}

// SafePoint implements [ports.SafePointSource].
func (noSafePoints) SafePoint(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseUnimplemented}})
}

// noAdmin answers for a placement that is no [ports.Admin], or no [ports.ServiceGC].
type noAdmin struct{}

// Administer implements [ports.Admin].
func (noAdmin) Administer(_ *ports.AdminRequest, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	noSafePoints{}.SafePoint(0, tok, sink)
}

// AdministerServiceGC implements [ports.ServiceGC].
func (n noAdmin) AdministerServiceGC(r *ports.AdminRequest, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n.Administer(r, deadline, tok, sink)
}

// Drain ends kept operations and waits until no operation runs, ctx is done, or it returns a [StalledError]. It refuses
// none: its caller sees to it that few begin from now on, such as those that release what others have locked.
func (d *Driver) Drain(ctx context.Context) error {
	d.draining.Store(true)
	return d.settle(ctx)
}

// settle ends kept operations and waits until none runs.
func (d *Driver) settle(ctx context.Context) error {
	for _, o := range d.registry.all() {
		o.mu.Lock()
		kept, life := o.kept, o.past+1
		o.mu.Unlock()
		if kept {
			Kept{o, life}.End()
		}
	}
	return d.awaitIdle(ctx)
}

// Close refuses new operations with [ErrClosed] and waits for those that run, also
// those that were handed over. When ctx is done first, callers that still wait get
// ErrClosed and hosted operations are dropped where they are; then Close returns
// the context's error. The same happens with a [StalledError]. No goroutine of the
// driver outlives Close. What the ports post afterwards is ignored. The ports are not
// closed. A second Close returns ErrClosed at once.
func (d *Driver) Close(ctx context.Context) error {
	if !d.closing.CompareAndSwap(false, true) {
		return ErrClosed
	}
	err := d.settle(ctx)
	d.aborted.Store(true)
	for _, l := range d.loops {
		l.signal()
	}
	d.ended.Wait()
	if err != nil {
		unfinished := d.Unfinished()
		d.givenUp.Store(&unfinished)
	}
	d.abandon(true)
	for d.live.Load() > 0 {
		d.closer.Wait(context.Background())
	}
	return err
}

// abandon wakes the callers that wait, after the driver was aborted. With the loops
// at rest, it also drops the operations that they ran.
func (d *Driver) abandon(atRest bool) {
	for _, o := range d.registry.all() {
		o.mu.Lock()
		wake := o.waiting
		o.waiting = false
		mine := atRest && o.runner == hosted
		o.mu.Unlock()
		switch {
		case wake:
			o.waiter.Wake()
		case mine && o.owner != nil:
			o.closed = true
			o.finish()
		case mine:
			o.silence()
		}
	}
}

// Enter keeps Drain and Close waiting until Leave, while several operations that belong together run one after the
// other. It returns [ErrClosed] when the driver is closed.
func (d *Driver) Enter() error { return d.enter() }

// Leave ends what Enter has begun.
func (d *Driver) Leave() { d.leave() }

// enter counts an operation in, unless the driver is closed.
func (d *Driver) enter() error {
	d.live.Add(1)
	if d.closing.Load() || d.aborted.Load() {
		d.leave()
		return d.refusal()
	}
	return nil
}

func (d *Driver) leave() {
	if d.live.Add(-1) == 0 && (d.draining.Load() || d.closing.Load()) {
		d.closer.Wake()
	}
}

// refusal says why the driver runs nothing any more.
func (d *Driver) refusal() error {
	if broken := d.failure.Load(); broken != nil {
		return broken
	}
	return ErrClosed
}

// fail ends everything because a table broke an invariant: its answers would be unreliable from then on. The loops stop
// at once.
func (d *Driver) fail(broken *BrokenError) {
	d.failure.Store(broken)
	d.aborted.Store(true)
	d.abandon(false)
	if d.closing.Load() {
		d.closer.Wake()
	}
}

// admit lets the host block a caller before it touches shared state.
func (d *Driver) admit() {
	if enter := d.cfg.Host.Enter; enter != nil {
		enter()
	}
}

// loopFor picks the loop that hosts an operation.
func (d *Driver) loopFor(id uint64) *loop { return d.loops[1+id%operationLoops] }

// Now returns the present instant of the host's clock.
func (d *Driver) Now() ports.Instant { return d.cfg.Timers.Now() }

// Deadline returns the instant at which ctx ends, or, when it has no deadline, the
// one that is fallback away.
func (d *Driver) Deadline(ctx context.Context, fallback time.Duration) ports.Instant {
	d.admit()
	left := fallback
	if at, ok := ctx.Deadline(); ok {
		left = d.cfg.Host.Until(at)
	}
	return max(d.Now().Add(left), 1) // 0 would mean that there is none
}

// Clock returns the client's low-resolution timestamp with the instant of its
// arrival; zero before the first.
func (d *Driver) Clock() sm.Clock { return d.views.Load().Clock }

// SafePoint returns the newest GC safe point that the client has learnt, 0 before the first.
func (d *Driver) SafePoint() ports.Timestamp { return d.views.Load().SafePoint.TS }

// Reached returns the greatest timestamp that the oracle has given to the client, 0
// before the first. The oracle is past it, wherever it came from.
func (d *Driver) Reached() ports.Timestamp { return ports.Timestamp(d.reached.Load()) }

// reach notes a timestamp of the oracle.
func (d *Driver) reach(ts ports.Timestamp) {
	for {
		old := d.reached.Load()
		if uint64(ts) <= old || d.reached.CompareAndSwap(old, uint64(ts)) {
			return
		}
	}
}

// Draw returns the next number of the driver's seeded sequence.
func (d *Driver) Draw() uint64 {
	// The n-th number of a SplitMix64 sequence is that of the origin n steps on.
	r := sm.NewRand(d.cfg.Seed + d.draws.Add(1)*0x9e3779b97f4a7c15)
	return r.Uint64()
}
