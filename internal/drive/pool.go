package drive

import (
	"context"
	"sync"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Pool is a free list of operations whose root state machines have type T. It belongs to one driver, and is safe for
// concurrent use. It grows with the number of concurrent operations, and shrinks within two seconds after a burst.
//
// It is a plain list instead of a sync.Pool, so that simulations reuse operations in a deterministic order. An idle
// operation references no application memory: its machine is zeroed. If the machine has a Forget method, the pool calls
// Forget instead of zeroing the machine; Forget must drop parameters and results, and may keep the machine's own
// buffers.
type Pool[T any] struct {
	driver  *Driver
	codec   key.Codec
	machine func(*T) sm.Machine
	job     string

	mu   sync.Mutex
	free []*Op[T]
	// unneeded is the least length of free since the last trim: the operations before that index have not been used.
	unneeded int
	// oversized is set while the pool is listed in Driver.oversized.
	oversized bool
}

// NewPool returns an empty pool: drive.NewPool[read.Get](d, codec).
func NewPool[T any, P interface {
	*T
	sm.Machine
}](d *Driver, codec key.Codec) *Pool[T] {
	return &Pool[T]{driver: d, codec: codec, machine: func(t *T) sm.Machine { return P(t) }}
}

// As sets the job name under which hooks see the background work of the pool's operations.
func (p *Pool[T]) As(job string) *Pool[T] {
	p.job = job
	return p
}

// Op returns an idle operation. The caller must initialise its Machine.
func (p *Pool[T]) Op() *Op[T] {
	p.driver.admit()
	return p.reuseOrNew()
}

// reuseOrNew returns an idle operation of the pool, or a new one.
func (p *Pool[T]) reuseOrNew() *Op[T] {
	p.mu.Lock()
	if last := len(p.free) - 1; last >= 0 {
		o := p.free[last]
		p.free[last], p.free = nil, p.free[:last]
		p.unneeded = min(p.unneeded, last)
		p.mu.Unlock()
		return o
	}
	p.mu.Unlock()
	o := &Op[T]{pool: p}
	machine := p.machine(&o.Machine)
	o.forgetter, _ = machine.(interface{ Forget() })
	o.op.owner, o.op.waiter, o.op.job = o, p.driver.cfg.Host.NewWaiter(), p.job
	o.op.init(p.driver, machine, p.codec)
	return o
}

// Host starts a state machine on a background loop, where it runs until it finishes or is cancelled. Host does not
// block, so it can be called during another machine's step.
func (p *Pool[T]) Host(init func(*T)) (Kept, error) { return p.HostFor(context.Background(), init) }

// HostFor is like Host, for a state machine that works on behalf of a call. ctx is only used for hooks and meters.
func (p *Pool[T]) HostFor(ctx context.Context, init func(*T)) (Kept, error) {
	d, o := p.driver, p.reuseOrNew()
	init(&o.Machine)
	if err := d.enter(); err != nil {
		o.recycle()
		return Kept{}, err
	}
	o.op.entered, o.op.loop = true, d.loopFor(o.op.id)
	gen, ok := o.op.hostKept(ctx)
	if !ok {
		o.op.unwind()
		return Kept{}, d.closedError()
	}
	k := Kept{op: &o.op, gen: gen}
	o.op.loop.add(&o.op)
	if d.isShuttingDown() {
		k.End()
	}
	return k, nil
}

// Start is like HostFor, but a simulated host may first block the caller. Start must therefore not be called during a
// machine's step.
func (p *Pool[T]) Start(ctx context.Context, init func(*T)) (Kept, error) {
	p.driver.admit()
	return p.HostFor(ctx, init)
}

// Op is an operation: a root state machine with a mailbox. It belongs to one caller from [Pool.Op] until [Op.Release].
type Op[T any] struct {
	// Machine is the root state machine. It may be modified before Run, and read between Run and Release.
	Machine T

	pool *Pool[T]
	op   operation
	// forgetter refers to Machine if Machine has a Forget method, and is nil otherwise.
	forgetter interface{ Forget() }
}

// Run starts the state machine and steps it on the calling goroutine until it has a result. If ctx is done first, the
// machine is cancelled and produces its result promptly. Run returns nil if the machine has a result, even if that
// result is a failure. Otherwise it returns [ErrClosed] or a [BrokenError]. Run must be called only once.
func (o *Op[T]) Run(ctx context.Context) error { return o.op.run(ctx) }

// Resume continues a state machine that has returned an intermediate result to get input from its caller, until it
// returns the next result. The machine may be modified between Run and Resume. In all other respects Resume is like
// Run.
func (o *Op[T]) Resume(ctx context.Context) error { return o.op.resume(ctx) }

// Endable allows Drain and Close to cancel the state machine while Run waits for it. It must be called before Run.
func (o *Op[T]) Endable() { o.op.keep() }

// Release returns the operation to its pool. If the state machine has returned its result but is not done, a background
// loop first runs it to completion. Release must be called exactly once, even if Run was not. Call it in the same
// function as Run, because the machine is not stepped in between.
func (o *Op[T]) Release() { o.op.release() }

// Keep is like Release, but returns a handle that cancels the state machine. The machine must keep running after it has
// returned its result, until it is cancelled. Drain and Close also cancel the machine.
func (o *Op[T]) Keep() Kept {
	k := Kept{op: &o.op, gen: o.op.keep()}
	o.op.release()
	if o.pool.driver.isShuttingDown() {
		k.End()
	}
	return k
}

// Kept is a handle to a background operation that runs until it is cancelled. The zero value refers to no operation.
type Kept struct {
	op  *operation
	gen uint32
}

// End cancels the state machine, unless it has already finished. It does not block, and may be called more than once.
func (k Kept) End() {
	if k.op != nil {
		k.op.Post(ports.Event{Kind: ports.EventCancel, Tok: ports.Tok{Gen: k.gen}})
	}
}

// Learn posts a value to the state machine as a fact. Values arrive in the order of the calls, and are dropped once the
// machine has finished.
func (k Kept) Learn(value any) {
	fact := &ports.Fact{Kind: ports.FactValue, Value: value}
	k.op.Post(ports.Event{Kind: ports.EventLearn, Tok: ports.Tok{Gen: k.gen}, Fact: fact})
}

// Running reports whether the state machine still runs. A machine stops without a final step if it panics, or if Close
// abandons it. After application code has run, call Running before any other method of k, because this is where a
// simulated host blocks the caller until its turn.
func (k Kept) Running() bool {
	k.op.driver.admit()
	k.op.mu.Lock()
	defer k.op.mu.Unlock()
	return k.op.runner != unused && k.op.staleGen+1 == k.gen
}

// recycle returns the operation to the pool. Its token generation is not reset, so that late responses to the previous
// use are ignored.
func (o *Op[T]) recycle() {
	if o.forgetter != nil {
		o.forgetter.Forget()
	} else {
		var zero T
		o.Machine = zero
	}
	p := o.pool
	p.mu.Lock()
	p.free = append(p.free, o)
	grown := len(p.free) > maxIdle && !p.oversized
	p.oversized = p.oversized || grown
	p.mu.Unlock()
	if grown {
		p.driver.oversized.add(p)
	}
}
