package drive

import (
	"context"
	"sync"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// maxIdle bounds the operations that a pool keeps.
const maxIdle = 256

// Pool is a free list of operations with root machines of type T. It belongs to
// one driver. Safe for concurrent use.
//
// It is a plain list and not a sync.Pool, so that simulated runs reuse operations in the same order every time. What
// waits in it holds no user's memory: a machine is zeroed, or, if it has a method Forget, that method drops its
// parameters and results, and the machine may keep memory of its own.
type Pool[T any] struct {
	driver  *Driver
	codec   key.Codec
	machine func(*T) sm.Machine
	job     string

	mu   sync.Mutex
	free []*Op[T]
}

// NewPool returns an empty pool: drive.NewPool[read.Get](d, codec).
func NewPool[T any, P interface {
	*T
	sm.Machine
}](d *Driver, codec key.Codec) *Pool[T] {
	return &Pool[T]{driver: d, codec: codec, machine: func(t *T) sm.Machine { return P(t) }}
}

// As names what the pool's operations do while no call waits for them. Hooks are told about it.
func (p *Pool[T]) As(job string) *Pool[T] {
	p.job = job
	return p
}

// Op returns an operation, whose Machine has to be initialised.
func (p *Pool[T]) Op() *Op[T] {
	p.driver.admit()
	return p.take()
}

func (p *Pool[T]) take() *Op[T] {
	p.mu.Lock()
	if last := len(p.free) - 1; last >= 0 {
		o := p.free[last]
		p.free[last], p.free = nil, p.free[:last]
		p.mu.Unlock()
		return o
	}
	p.mu.Unlock()
	o := &Op[T]{pool: p}
	machine := p.machine(&o.Machine)
	o.forgetful, _ = machine.(interface{ Forget() })
	o.op.owner, o.op.waiter, o.op.job = o, p.driver.cfg.Host.NewWaiter(), p.job
	o.op.prepare(p.driver, machine, p.codec)
	return o
}

// Host runs a machine on a loop from the start, until it is cancelled or ends by itself. It waits for nothing, and so
// can be called while another machine is stepped.
func (p *Pool[T]) Host(init func(*T)) (Kept, error) { return p.HostFor(context.Background(), init) }

// HostFor is Host for a machine that works for a call with this context. Only hooks and meters use it.
func (p *Pool[T]) HostFor(ctx context.Context, init func(*T)) (Kept, error) {
	d, o := p.driver, p.take()
	init(&o.Machine)
	if err := d.enter(); err != nil {
		o.recycle()
		return Kept{}, err
	}
	o.op.entered, o.op.loop = true, d.loopFor(o.op.id)
	k := Kept{op: &o.op, life: o.op.hostKept(ctx)}
	o.op.loop.add(&o.op)
	if d.draining.Load() || d.closing.Load() {
		k.End()
	}
	return k, nil
}

// Op is an operation: a root machine with a mailbox. From [Pool.Op] to
// [Op.Release] it belongs to one caller.
type Op[T any] struct {
	// Machine is the root machine. It may be touched before Run, and read between
	// Run and Release.
	Machine T

	pool *Pool[T]
	op   operation
	// forgetful is the machine, if it drops by itself what it need not keep.
	forgetful interface{ Forget() }
}

// Run begins the machine and runs it on the calling goroutine until it has
// answered. When ctx ends first, the machine is cancelled and still answers by
// itself, soon. Run returns nil when the machine has answered, whatever the answer
// is; otherwise [ErrClosed] or a [BrokenError]. Called once.
func (o *Op[T]) Run(ctx context.Context) error { return o.op.run(ctx) }

// Resume runs a machine on that has answered only to ask its caller something, until it answers again. Between Run and
// Resume the machine can be touched. Otherwise as Run.
func (o *Op[T]) Resume(ctx context.Context) error { return o.op.resume(ctx) }

// Endable lets Drain and Close of the driver cancel the machine while Run waits for it. Called before Run.
func (o *Op[T]) Endable() { o.op.keep() }

// Release returns the operation to its pool. A machine that is unfinished after its answer is first stepped to its end
// by a hosted loop. Called once, also without Run, and in the same function as Run: until then the machine is not
// stepped.
func (o *Op[T]) Release() { o.op.release() }

// Keep gives the operation up like Release, and returns what its machine is ended by. The machine must live on after
// its answer until it is cancelled. Drain and Close of the driver cancel it, too.
func (o *Op[T]) Keep() Kept {
	k := Kept{op: &o.op, life: o.op.keep()}
	o.op.release()
	if d := o.pool.driver; d.draining.Load() || d.closing.Load() {
		k.End()
	}
	return k
}

// Kept is an operation that lives until it is ended. The zero value is none.
type Kept struct {
	op   *operation
	life uint32
}

// End cancels the machine, unless it has ended by itself. It does not wait, and may be called more than once.
func (k Kept) End() {
	if k.op != nil {
		k.op.Post(ports.Event{Kind: ports.EventCancel, Tok: ports.Tok{Gen: k.life}})
	}
}

// Learn gives a fact to the machine, in the order of the calls. One that has ended learns nothing more.
func (k Kept) Learn(value any) {
	fact := &ports.Fact{Kind: ports.FactValue, Value: value}
	k.op.Post(ports.Event{Kind: ports.EventLearn, Tok: ports.Tok{Gen: k.life}, Fact: fact})
}

// recycle puts the operation back. Its generations go on, so that late answers to its previous use are ignored.
func (o *Op[T]) recycle() {
	if o.forgetful != nil {
		o.forgetful.Forget()
	} else {
		var zero T
		o.Machine = zero
	}
	p := o.pool
	p.mu.Lock()
	kept := len(p.free) < maxIdle
	if kept {
		p.free = append(p.free, o)
	}
	p.mu.Unlock()
	if !kept {
		p.driver.registry.remove(&o.op)
	}
}
