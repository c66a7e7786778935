package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// The test steps through the states, and checks cloning and fingerprints in each.
func TestTxnResolverTransitions(t *testing.T) {
	currentTS := func(at int64) ports.Event { return ports.Event{Kind: ports.EventTimestamp, TS: ms(at)} }
	status := func(s ports.CheckTxnStatusReply) ports.Event { return ports.Event{Kind: ports.EventReply, Reply: &s} }
	removed := ports.Event{Kind: ports.EventReply, Reply: &ports.ResolveLockReply{}}
	for name, c := range map[string]struct {
		events []ports.Event
		states []txnResolverState
	}{
		"committed": {
			[]ports.Event{currentTS(50), status(ports.CheckTxnStatusReply{CommitTS: ms(20)}), removed},
			[]txnResolverState{txnResolverResolving, txnResolverResolving, txnResolverFinished},
		},
		"alive, then rolled back": {
			[]ports.Event{
				currentTS(50), status(ports.CheckTxnStatusReply{TTL: 3000}), {Kind: ports.EventTimer}, currentTS(4000),
				status(ports.CheckTxnStatusReply{Action: ports.ActionTTLExpireRollback}), removed,
			},
			[]txnResolverState{
				txnResolverResolving, txnResolverWaiting, txnResolverResolving, txnResolverResolving, txnResolverResolving,
				txnResolverFinished,
			},
		},
		"alive, and the client is closed": {
			[]ports.Event{currentTS(50), status(ports.CheckTxnStatusReply{TTL: 3000}), {Kind: ports.EventCancel}},
			[]txnResolverState{txnResolverResolving, txnResolverWaiting, txnResolverFinished},
		},
		"no timestamp": {
			[]ports.Event{{Kind: ports.EventCancel}}, []txnResolverState{txnResolverFinished},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := &TxnResolver{}
			m.Init(TxnResolverParams{
				StartTS: ms(10), Primary: []byte("a"), Keys: [][]byte{[]byte("a"), []byte("b")},
				Deadline: ports.Instant(30 * time.Second),
			})
			r := newRunner(m)
			r.Play("start")
			for i, ev := range c.events {
				smtest.Contract(t, m)
				r.RespondLast(ev)
				require.Equal(t, c.states[i], m.state, "event %d: %s", i, m)
			}
			smtest.Contract(t, m)
			require.Equal(t, m.state == txnResolverFinished, m.Done())
		})
	}
}

// No lock is removed if GC may have removed the transaction's commit record.
func TestTxnResolverStopsBelowSafePoint(t *testing.T) {
	for _, c := range []struct {
		safePoint ports.Timestamp
		state     txnResolverState
	}{{ms(10), txnResolverResolving}, {ms(11), txnResolverFinished}} {
		m := &TxnResolver{}
		m.Init(TxnResolverParams{
			StartTS: ms(10), Primary: []byte("a"), Keys: [][]byte{[]byte("a")}, Deadline: ports.Instant(30 * time.Second),
		})
		r := newRunner(m)
		r.Env.SafePoint = sm.SafePoint{Checked: true}
		r.Play("start")
		require.Equal(t, txnResolverChecking, m.state)
		smtest.Contract(t, m)
		r.Env.SafePoint.TS = c.safePoint
		r.RespondLast(ports.Event{Kind: ports.EventTell})
		require.Equal(t, c.state, m.state)
	}
}
