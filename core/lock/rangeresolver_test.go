package lock

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// rangeStore responds to a range resolver's requests from a list of locks, in which several may share a key.
type rangeStore struct {
	t     *rapid.T
	locks []ports.Lock
	// alive holds the transactions that the store does not roll back yet.
	alive map[ports.Timestamp]bool
	// gcRaces is the number of ResolveLock requests that fail because another GC worker has already resolved the locks and
	// the record of the outcome is gone.
	gcRaces int
}

// run responds to all effects until the machine is done. The live transactions end when the machine waits for them.
func (s *rangeStore) run(c *coretest.Cluster, m *RangeResolver) {
	for c.Start(m); !m.Done(); {
		require.NotEmpty(s.t, m.String())
		e := c.Pick()
		if e.Kind == sm.EffectArm {
			clear(s.alive)
		}
		c.Feed(c.Perform(e))
	}
}

func (s *rangeStore) serve(_ ports.KeyRange, e *sm.Effect) ports.Reply {
	switch r := e.Request.(type) {
	case *ports.ScanLockRequest:
		reply, limit := &ports.ScanLockReply{}, int(r.Limit)
		for i, l := range s.locks {
			if !r.Range.Contains(l.Key) || l.StartTS > r.MaxTS || limit == 0 {
				continue
			}
			limit-- // each shared lock counts separately
			last := len(reply.Locks) - 1
			switch {
			case !s.shared(i):
				reply.Locks = append(reply.Locks, l)
			case last >= 0 && bytes.Equal(reply.Locks[last].Key, l.Key):
				reply.Locks[last].Shared = append(reply.Locks[last].Shared, l)
			default:
				reply.Locks = append(reply.Locks, ports.Lock{Key: l.Key, Shared: []ports.Lock{l}})
			}
		}
		return reply
	case *ports.CheckTxnStatusRequest:
		if s.alive[r.LockTS] {
			return &ports.CheckTxnStatusReply{TTL: 1}
		}
		s.locks = slices.DeleteFunc(s.locks, func(l ports.Lock) bool {
			return l.StartTS == r.LockTS && bytes.Equal(l.Key, r.Primary) && l.Pessimistic() == r.ResolvingPessimisticLock
		})
		return &ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}
	case *ports.PessimisticRollbackRequest:
		s.locks = slices.DeleteFunc(s.locks, func(l ports.Lock) bool {
			named := slices.ContainsFunc(r.Keys, func(k []byte) bool { return bytes.Equal(k, l.Key) })
			return l.StartTS == r.StartTS && named && l.Pessimistic() && l.ForUpdateTS <= r.ForUpdateTS
		})
		return &ports.PessimisticRollbackReply{}
	case *ports.ResolveLockRequest:
		s.locks = slices.DeleteFunc(s.locks, func(l ports.Lock) bool {
			named := slices.ContainsFunc(r.Keys, func(k []byte) bool { return bytes.Equal(k, l.Key) })
			return l.StartTS == r.StartTS && !l.Pessimistic() && (named || len(r.Keys) == 0)
		})
		if s.gcRaces > 0 {
			s.gcRaces--
			return &ports.ResolveLockReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "Committed"}}
		}
		return &ports.ResolveLockReply{}
	}
	s.t.Fatalf("unexpected request %T", e.Request)
	return nil
}

// shared reports whether another transaction also locks the key of lock i. The locks are sorted by key.
func (s *rangeStore) shared(i int) bool {
	same := func(j int) bool { return j >= 0 && j < len(s.locks) && bytes.Equal(s.locks[j].Key, s.locks[i].Key) }
	return same(i-1) || same(i+1)
}

// For any order of responses, every lock in the range is processed, and no other lock.
func TestRangeResolverProcessesExactlyItsRange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, m := &rangeStore{t: t, alive: map[ports.Timestamp]bool{}}, &RangeResolver{}
		c := coretest.NewCluster(t, []string{"d", "h", "l", "p", "t"}[:rapid.IntRange(0, 5).Draw(t, "splits")]...)
		c.LastTS, c.Frozen, c.Serve = ms(200), true, s.serve
		sharing := rapid.SampledFrom([]int{1, 1, 3, 7}).Draw(t, "transactions with a lock")
		for i := range rapid.SampledFrom([]int{0, 3, 40, 3000}).Draw(t, "locks") {
			start, n := ms(int64(10+i%7)), i/sharing
			s.locks = append(s.locks, ports.Lock{
				Key: fmt.Appendf(nil, "%c%05d", 'a'+n%26, n), Primary: []byte("p"), StartTS: start, TTL: 1, TxnSize: 1,
			})
			if l := &s.locks[i]; i%5 == 0 && rapid.Bool().Draw(t, "pessimistic") {
				l.Kind, l.ForUpdateTS, l.Primary = ports.KindPessimisticLock, start, l.Key
			}
			s.alive[start] = i%3 == 0 && rapid.Bool().Draw(t, "living")
		}
		slices.SortStableFunc(s.locks, func(a, b ports.Lock) int { return bytes.Compare(a.Key, b.Key) })
		spec := RangeSpec{
			Range: ports.KeyRange{Start: []byte("c")}, MaxTS: ms(14), Workers: rapid.IntRange(1, 4).Draw(t, "workers"),
			All: rapid.Bool().Draw(t, "all"), Count: rapid.Bool().Draw(t, "count"),
			Regions: rapid.IntRange(0, 2).Draw(t, "limit"), Patience: time.Minute, Deadline: ports.Never,
		}
		s.gcRaces = rapid.IntRange(0, 2).Draw(t, "others")
		before, alone := len(s.locks), s.gcRaces == 0
		locks, living := 0, 0
		for rest := []ports.KeyRange{spec.Range}; len(rest) > 0; rest = m.Rest() {
			require.Len(t, rest, 1)
			spec.Range = rest[0]
			m.Init(spec)
			s.run(c, m)
			require.False(t, m.Failure().Failed(), "%+v", m.Failure())
			done, found, stay := m.Count()
			require.Positive(t, done)
			locks, living = locks+found, living+stay
		}
		left := 0
		for _, l := range s.locks {
			if spec.Range.End == nil && string(l.Key) >= "c" && l.StartTS <= spec.MaxTS {
				left++
			}
		}
		if spec.Count {
			require.Equal(t, before, len(s.locks))
			require.Equal(t, left, locks)
			return
		}
		require.Equal(t, living, left)
		if alone {
			require.Equal(t, before-len(s.locks), locks)
		}
		require.True(t, !spec.All || left == 0)
	})
}

// A failure or a cancellation stops the job, and Rest returns the unfinished ranges.
func TestRangeResolverStopsOnFailureOrCancel(t *testing.T) {
	m := &RangeResolver{}
	m.Init(RangeSpec{MaxTS: ms(100), Workers: 2, Patience: time.Minute, Deadline: ports.Never})
	r := newRunner(m)
	require.Contains(t, m.String(), "idle")
	r.Play("start")
	smtest.Contract(t, m)
	whole := []ports.KeyRange{{End: []byte("m")}, {Start: []byte("m")}}
	require.Equal(t, whole, m.Rest())
	r.Respond(1, coretest.Reply(&ports.ScanLockReply{
		Locks: []ports.Lock{{Key: []byte("a"), Primary: []byte("p"), StartTS: ms(5), TTL: 1}},
	}))
	smtest.Contract(t, m)
	require.Contains(t, m.String(), "lock.Resolver")
	clone := &RangeResolver{}
	m.CloneInto(clone)
	other := newRunner(clone)
	other.Play("cancel")
	require.True(t, clone.Done())
	require.Equal(t, sm.FailCancelled, clone.Failure().Code)
	require.Equal(t, whole, clone.Rest())

	r.Respond(2, coretest.Reply(&ports.ScanLockReply{
		Err: &ports.KeyError{Kind: ports.KeyErrorOther},
	}))
	require.True(t, m.Done())
	require.Equal(t, sm.FailRejected, m.Failure().Code)
	require.Equal(t, whole, m.Rest())
	smtest.Contract(t, m)

	m.Init(RangeSpec{Range: ports.KeyRange{Start: []byte("b"), End: []byte("a")}, Workers: 1})
	newRunner(m).Play("start")
	require.True(t, m.Done(), "an empty range")
	require.Empty(t, m.Rest())
}
