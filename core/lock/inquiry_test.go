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
func TestInquiryFindsOutcome(t *testing.T) {
	currentTS := func(at int64) ports.Event { return ports.Event{Kind: ports.EventTimestamp, TS: ms(at)} }
	status := func(s ports.CheckTxnStatusReply) ports.Event { return ports.Event{Kind: ports.EventReply, Reply: &s} }
	for name, c := range map[string]struct {
		events []ports.Event
		states []string
		commit ports.Timestamp
		code   sm.FailureCode
	}{
		"committed": {
			[]ports.Event{currentTS(50), status(ports.CheckTxnStatusReply{CommitTS: ms(20)})},
			[]string{"asking", "finished"}, ms(20), 0,
		},
		"rolled back": {
			[]ports.Event{currentTS(50), status(ports.CheckTxnStatusReply{Action: ports.ActionLockNotExistRollback})},
			[]string{"asking", "finished"}, 0, 0,
		},
		"alive, then committed": {
			[]ports.Event{
				currentTS(50), status(ports.CheckTxnStatusReply{TTL: 3000}), {Kind: ports.EventTimer}, currentTS(80),
				status(ports.CheckTxnStatusReply{CommitTS: ms(70)}),
			},
			[]string{"asking", "waiting", "fetching", "asking", "finished"}, ms(70), 0,
		},
		"alive, and the caller leaves": {
			[]ports.Event{currentTS(50), status(ports.CheckTxnStatusReply{TTL: 3000}), {Kind: ports.EventCancel}},
			[]string{"asking", "waiting", "finished"}, 0, sm.FailCancelled,
		},
		"shared locks on the primary": {
			[]ports.Event{
				currentTS(50), status(ports.CheckTxnStatusReply{Err: &ports.KeyError{
					Kind: ports.KeyPrimaryMismatch, Lock: ports.Lock{Key: []byte("p"), Shared: []ports.Lock{
						{StartTS: ms(5), Primary: []byte("q"), Kind: ports.KindSharedPessimisticLock},
					}},
				}}), {Kind: ports.EventCancel},
			},
			[]string{"asking", "waiting", "finished"}, 0, sm.FailCancelled,
		},
		"not begun": {[]ports.Event{currentTS(5)}, []string{"finished"}, 0, sm.FailMisuse},
	} {
		t.Run(name, func(t *testing.T) {
			q := &Inquiry{}
			q.Init(ms(10), []byte("p"), ports.Instant(10*time.Second))
			r := newRunner(q)
			r.Play("start")
			for i, ev := range c.events {
				smtest.Contract(t, q)
				r.RespondLast(ev)
				require.Contains(t, q.String(), "lock.Inquiry "+c.states[i])
			}
			smtest.Contract(t, q)
			require.True(t, q.Done())
			require.Equal(t, c.commit, q.CommitTS())
			require.Equal(t, c.code, q.Failure().Code)
		})
	}
}
