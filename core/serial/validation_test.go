package serial

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

var testSpec = Spec{StartTS: coretest.MS(10), TS: coretest.MS(20), Deadline: ports.Never}

// root runs a Validation as a root machine.
type root struct{ *Validation }

func (r root) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventStart {
		r.Start(env, ev.Now, testSpec, out)
		return
	}
	r.Validation.Step(env, ev, out)
}

func validationOf(s *ReadSet) root { return root{NewValidation(Sorted(s.Keys()), s.Ranges())} }

// The regions split, requests get lost, and the transaction has locks of its own among the keys.
func TestValidationPassesWhereTheApplicationWouldSeeTheSame(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, later, same := drawReads(t)
		c := coretest.NewCluster(t, "c")
		c.Faults, c.FaultsLeft = []coretest.Fault{nil, coretest.Unsent(), coretest.Lost(coretest.NotExecuted)}, 2
		c.Env.Knobs.Workers = c.Draw(1, 4, "workers")
		for _, k := range slices.Sorted(maps.Keys(later)) {
			c.Put([]byte(k), later[k], coretest.MS(1), coretest.MS(2))
		}
		locked := []byte(anyKey.Draw(t, "locked"))
		c.Data.PutLock(locked, mvcc.Lock{Kind: ports.KindPut, Primary: locked, StartTS: testSpec.StartTS, Value: locked})
		c.RefreshCache()
		c.Split([]byte(anyKey.Draw(t, "split")))

		v := validationOf(set)
		c.Run(v)
		_, changed := v.Changed()
		require.Equal(t, !same, changed, v.Failure().Get())
		require.Equal(t, same, v.PassedAt() == testSpec.TS)
		require.Zero(t, c.Answers)
	})
}

// start starts the validation of a set, whose requests get no response.
func start(s *ReadSet) (root, *coretest.Runner) {
	v := validationOf(s)
	r := coretest.NewRunner(v)
	r.Feed(ports.Event{Kind: ports.EventStart})
	return v, r
}

func TestValidationKeepsTheContractAndEndsOnCancel(t *testing.T) {
	var s ReadSet
	s.Key([]byte("a"), 1, Value([]byte("v")))
	s.End(s.Scan(ports.KeyRange{Start: []byte("x")}, false, false, buffer.View{}))
	v, r := start(&s)
	require.Equal(t, 2, r.Pending())
	require.Contains(t, v.String(), "serial.Validation reading: 1 keys, 1 ranges; read.BatchGet working")
	smtest.Contract(t, v.Validation)

	r.Feed(ports.Event{Kind: ports.EventCancel})
	require.True(t, v.Done())
	require.Equal(t, sm.FailCancelled, v.Failure().Get().Code)
	require.Empty(t, r.Effects)
}

func TestContradictedReadFailsWithoutARequest(t *testing.T) {
	var s ReadSet
	s.Key([]byte("a"), 1, Existence(true))
	s.Key([]byte("a"), 2, Existence(false))
	v, r := start(&s)
	change, changed := v.Changed()
	require.True(t, changed)
	require.Equal(t, Change{Key: []byte("a")}, change)
	require.Zero(t, r.Pending())
}

func TestLargeValidationBoundsThePairsInFlight(t *testing.T) {
	var s ReadSet
	for i := range maxLoad/minPairLoad + 1 {
		s.Key(fmt.Appendf(nil, "a%05d", i), 1, Existence(false))
	}
	v, r := start(&s)
	require.Equal(t, maxLoad/maxBatchLoad, r.Pending())
	for n := 1; n <= r.Pending(); n++ {
		r.Respond(n, coretest.Reply(&ports.BatchGetReply{}))
	}
	require.Equal(t, maxLoad/maxBatchLoad+1, r.Pending())
	require.Equal(t, testSpec.TS, v.PassedAt())
}

func TestLargeValidationBoundsTheBytesInFlight(t *testing.T) {
	value := make([]byte, 1<<20)
	var keys, ranges ReadSet
	for i := range 20 {
		k := fmt.Appendf(nil, "a%02d", i)
		keys.Key(k, 1, Value(value))
		id := ranges.Scan(ports.KeyRange{Start: k}, false, false, buffer.View{})
		ranges.Pair(id, k, value)
	}
	v, _ := start(&keys)
	require.Equal(t, 16, v.nextKey)
	_, r := start(&ranges)
	require.Equal(t, 16, r.Pending())
}

func TestOwnWritesEnlargeOnlyThePagesOfTheirRange(t *testing.T) {
	var own buffer.Buffer
	for i := range 2000 {
		own.Delete(fmt.Appendf(nil, "b%04d", i))
	}
	var s ReadSet
	for range 40 {
		s.End(s.Scan(ports.KeyRange{Start: []byte("a"), End: []byte("b0003")}, false, false, own.View()))
	}
	_, r := start(&s)
	require.Equal(t, 40, r.Pending(), "one round")
}
