package drive

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// claimant claims a slot of store 1 and sends one request with it.
type claimant struct {
	deadline ports.Instant
	// answersEarly makes the machine return to its caller as soon as it has made its claim.
	answersEarly                bool
	started, sent, served, done bool
}

func (m *claimant) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case ev.Kind == ports.EventStart && !m.started:
		m.started = true
		out.Ask(env.Token(), &ports.Ask{Kind: ports.AskValue, Store: 1, Deadline: m.deadline, Value: &limit.SlotClaim{}})
		if m.answersEarly {
			out.Answer()
		}
	case ev.Kind == ports.EventStart, ev.Kind == ports.EventTell && m.sent:
	case ev.Kind == ports.EventTell && ev.Cause.Kind == ports.CauseNone:
		m.sent = true
		out.Send(env.Token(), ports.Endpoint{Store: 1}, &ports.Header{}, &ports.RawGetRequest{}, ports.Never)
	default:
		m.done, m.served = true, ev.Kind == ports.EventReply
	}
}

func (m *claimant) Done() bool           { return m.done }
func (m *claimant) Fingerprint(*sm.Hash) {}
func (m *claimant) String() string       { return "claimant" }

// withSlots runs a test in virtual time, on a store that responds after a millisecond. It checks that the limit holds,
// and that nothing is left of the claims.
func withSlots(t *testing.T, slots int, test func(t *testing.T, d *Driver, pool *Pool[claimant])) {
	withSlotsAndResults(t, slots, request.reply, test)
}

// withSlotsAndResults is like withSlots, but end posts the result of each request.
func withSlotsAndResults(t *testing.T, slots int, end func(request), test func(*testing.T, *Driver, *Pool[claimant])) {
	synctest.Test(t, func(t *testing.T) {
		var inFlight atomic.Int32
		var exceeded atomic.Bool
		f := &fakePorts{Timers: &clock{origin: time.Now()}, submit: func(r request) {
			if int(inFlight.Add(1)) > slots {
				exceeded.Store(true)
			}
			time.AfterFunc(time.Millisecond, func() {
				inFlight.Add(-1)
				end(r)
			})
		}}
		knobs := sm.DefaultKnobs()
		knobs.StoreLimit = slots
		d := New(Config{Network: f, Oracle: f, Placement: f, Timers: f, Knobs: knobs, LetPanic: true})
		test(t, d, NewPool[claimant](d, key.Codec{}))
		require.NoError(t, d.Close(t.Context()))
		advanceTime(time.Second)
		require.False(t, exceeded.Load())
		require.True(t, d.slotsOf(1).idle())
	})
}

func TestSlotsSurviveConcurrentCancelsAndDeadlines(t *testing.T) {
	withSlots(t, 3, func(t *testing.T, d *Driver, pool *Pool[claimant]) {
		var callers sync.WaitGroup
		served := make([]bool, 90)
		for i := range served {
			callers.Go(func() {
				o, ctx, patience := pool.Op(), t.Context(), time.Duration(i/3)*time.Millisecond/2
				defer o.Release()
				switch o.Machine.deadline = ports.Never; i % 3 {
				case 1:
					o.Machine.deadline = d.Now().Add(patience)
				case 2:
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, patience)
					defer cancel()
				}
				served[i] = o.Run(ctx) == nil && o.Machine.served
			})
		}
		callers.Wait()
		for i := 0; i < len(served); i += 3 {
			require.True(t, served[i], "a caller without a deadline")
		}
	})
}

func TestRequestWithoutAResponseFreesItsSlot(t *testing.T) {
	for _, kind := range []ports.EventKind{ports.EventLost, ports.EventUnsent} {
		fail := func(r request) {
			r.sink.Post(ports.Event{Kind: kind, Tok: r.tok, Cause: ports.Cause{Kind: ports.CauseConnection}})
		}
		withSlotsAndResults(t, 1, fail, func(t *testing.T, d *Driver, pool *Pool[claimant]) {
			for range 2 {
				o := pool.Op()
				o.Machine = claimant{deadline: d.Now().Add(time.Second)}
				err := o.Run(t.Context())
				sent := o.Machine.sent
				o.Release()
				assert.NoError(t, err)
				assert.True(t, sent, kind)
			}
		})
	}
}

// The caller of the first operation makes another call before it resumes or releases that operation.
func TestOperationThatIsNotSteppedOccupiesNoSlot(t *testing.T) {
	withSlots(t, 1, func(t *testing.T, d *Driver, pool *Pool[claimant]) {
		for _, resumes := range []bool{true, false} {
			first, second := pool.Op(), pool.Op()
			first.Machine = claimant{deadline: ports.Never, answersEarly: true}
			second.Machine = claimant{deadline: d.Now().Add(time.Second)}
			require.NoError(t, first.Run(t.Context()))
			require.NoError(t, second.Run(t.Context()))
			require.True(t, second.Machine.served)
			second.Release()
			if resumes {
				require.NoError(t, first.Resume(t.Context()))
				require.True(t, first.Machine.served)
			}
			first.Release() // Close waits until it has finished
		}
	})
}
