package pessimistic

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// lastInTime is the last timestamp that a limit of a millisecond allows a transaction that starts at 10.
const lastInTime ports.Timestamp = 2<<ports.LogicalBits - 1

// finishAt performs the actions of a call. PD returns ts, and keys are locked at ts.
func finishAt(s *Session, a Action, ts ports.Timestamp) Verdict {
	for a.Kind != Done {
		a = s.Next(&Result{TS: ts, Found: []txn.Held{{TS: ts}}})
	}
	return a.Verdict
}

func lockKey(s *Session, key string) Action {
	return s.Lock([][]byte{[]byte(key)}, LockOptions{Values: true}, new(buffer.Buffer))
}

// limited returns a session with a limit of a millisecond, which has locked "a".
func limited(t *testing.T) *Session {
	s := new(Session)
	s.Init(Config{StartTS: 10})
	s.Limit(time.Millisecond, 0)
	require.Equal(t, OK, finishAt(s, lockKey(s, "a"), 10))
	return s
}

func TestCallFailsIfItsOwnTimestampIsBeyondTheLimit(t *testing.T) {
	for name, call := range map[string]func(*Session) Action{
		"lock":    func(s *Session) Action { return lockKey(s, "b") },
		"advance": (*Session).Advance,
		"rerun of a statement": func(s *Session) Action {
			require.Equal(t, OK, finishAt(s, s.BeginStatement(), 11))
			s.NoteScan()
			require.Equal(t, Rerun, finishAt(s, lockKey(s, "b"), 12))
			return s.EndStatement(false)
		},
	} {
		s := limited(t)
		require.Contains(t, []Verdict{OK, Rerun}, finishAt(s, call(s), lastInTime), name)

		s = limited(t)
		require.Equal(t, TooOld, finishAt(s, call(s), lastInTime+1), name)
		require.EqualValues(t, 10, s.ReadTS(), name)
		require.Equal(t, 1, s.Len(), name)
	}
}

func TestLockSendsNoRequestIfTheDriverHasSeenTheLimitPass(t *testing.T) {
	s := limited(t)
	s.Limit(time.Millisecond, lastInTime+1)
	a := lockKey(s, "b")
	require.Equal(t, Done, a.Kind)
	require.Equal(t, TooOld, a.Verdict)
}

func TestExistingKeyIsNotReportedBeyondTheLimit(t *testing.T) {
	for ts, want := range map[ports.Timestamp]Verdict{lastInTime: Failed, lastInTime + 1: TooOld} {
		s := limited(t)
		require.Equal(t, Acquire, lockKey(s, "b").Kind)
		require.Equal(t, want, s.Next(&Result{Failed: true, KeyExists: true, TS: ts}).Verdict)
	}
}
