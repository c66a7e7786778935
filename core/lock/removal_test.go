package lock

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// removalRoot is a minimal root machine that runs a lockRemoval.
type removalRoot struct {
	lockRemoval
	p    removalParams
	keys [][]byte
}

func (c *removalRoot) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventStart {
		c.Start(env, ev.Now, c.p, c.keys, out)
		return
	}
	c.lockRemoval.Step(env, ev, out)
}

func newRemoval(p removalParams, keys ...string) (*removalRoot, *coretest.Runner) {
	p.startTS, p.deadline = ms(10), ports.Instant(10*time.Second)
	c := &removalRoot{p: p, keys: coretest.Keys(keys...)}
	return c, newRunner(c)
}

// A request without keys applies to the whole region, so only a byRegion removal may send one.
func TestNoKeysOnlyByRegion(t *testing.T) {
	for _, p := range []removalParams{{}, {pessimistic: true}, {commitTS: ms(20)}, {pessimistic: true, byRegion: true}} {
		c, r := newRemoval(p)
		r.Play("start")
		require.True(t, c.Done(), "nothing to remove, nothing sent")
		require.Empty(t, r.Effects)

		_, r = newRemoval(p, "a", "b", "z")
		r.Play("start")
		switch req := r.Effects[0].Request.(type) {
		case *ports.ResolveLockRequest:
			require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, req.Keys)
		case *ports.PessimisticRollbackRequest:
			require.Equal(t, [][]byte{[]byte("a"), []byte("b")}, req.Keys, "only the keys whose status was checked")
		}
	}
	_, r := newRemoval(removalParams{byRegion: true}, "a", "b", "z")
	r.Play("start")
	require.Nil(t, r.Effects[0].Request.(*ports.ResolveLockRequest).Keys)
}

func TestZeroForUpdateTSRollsBackAllLocks(t *testing.T) {
	for ask, want := range map[ports.Timestamp]ports.Timestamp{ms(12): ms(12), 0: math.MaxUint64} {
		_, r := newRemoval(removalParams{pessimistic: true, forUpdateTS: ask}, "a")
		r.Play("start")
		require.Equal(t, want, r.Effects[0].Request.(*ports.PessimisticRollbackRequest).ForUpdateTS)
	}
}

// A removal succeeds only with a reply of the matching type that has no error.
func TestRemovalValidatesReply(t *testing.T) {
	e := ports.KeyError{Kind: ports.KeyAbort}
	for _, tt := range []struct {
		pessimistic bool
		reply       ports.Reply
		code        sm.FailureCode
	}{
		{false, &ports.ResolveLockReply{}, sm.FailNone},
		{false, &ports.ResolveLockReply{Err: &e}, sm.FailRejected},
		{false, &ports.PessimisticRollbackReply{}, sm.FailProtocol},
		{false, &ports.GetReply{}, sm.FailProtocol},
		{true, &ports.PessimisticRollbackReply{}, sm.FailNone},
		{true, &ports.PessimisticRollbackReply{Errors: []ports.KeyError{e}}, sm.FailRejected},
		{true, &ports.ResolveLockReply{}, sm.FailProtocol},
	} {
		c, r := newRemoval(removalParams{pessimistic: tt.pessimistic}, "a")
		r.Play("start")
		feedReply(r, tt.reply)
		require.True(t, c.Done())
		require.Equal(t, tt.code, c.failure.Code, "%+v", tt)
	}
}

func TestRemovalTransitions(t *testing.T) {
	for name, tr := range map[string]coretest.Transitions{
		"idle":        {State: "idle"},
		"sent":        {Script: "start", State: "removing", Moves: coretest.InFlight("removing", "removing")},
		"last region": {Script: "start\nremoved #1", State: "removing", Moves: coretest.InFlight("finished", "removing")},
		"finished":    {Script: "start\nremoved #1\nremoved #2", State: "finished"},
	} {
		tr.Child, tr.Event = true, ports.Event{TS: 42, Reply: &ports.ResolveLockReply{}}
		tr.New = func() *coretest.Runner {
			_, r := newRemoval(removalParams{}, "a", "z")
			return r
		}
		tr.Check(t, name)
	}
}

func TestRemovalContract(t *testing.T) {
	p := removalParams{commitTS: ms(20), forUpdateTS: ms(12)}
	p.attributes.RequestSource = "s"
	c, r := newRemoval(p, "a", "b", "z")
	r.Play("start")
	smtest.Contract(t, &c.lockRemoval)
	feedReply(r, &ports.ResolveLockReply{Err: &ports.KeyError{Kind: ports.KeyAbort}})
	smtest.Contract(t, &c.lockRemoval)
	require.Equal(t, "lock.clean finished: route.Call finished, region 1:1.1, attempt 1 at store 1", c.String())
}
