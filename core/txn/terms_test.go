package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func testEnv(clock sm.Clock) *sm.Env {
	knobs := sm.DefaultKnobs()
	return &sm.Env{Knobs: &knobs, Clock: clock}
}

// A transaction's age counts from start_ts, even if the application supplied it or the host was suspended since.
func TestAgeCountsFromStartTS(t *testing.T) {
	second := ports.Instant(time.Second)
	for _, c := range []struct {
		name  string
		terms commonParams
		clock sm.Clock
		want  time.Duration
	}{
		{"by the local clock", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{}, 4 * time.Second},
		{"by the oracle", commonParams{startTS: ms(1000)}, sm.Clock{TS: ms(60000), At: 3 * second}, 61 * time.Second},
		{"whichever is greater", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{TS: ms(9000), At: 4 * second},
			9 * time.Second},
		{"an old sighting says little", commonParams{startTS: ms(1000), startedAt: second}, sm.Clock{TS: ms(900), At: second},
			4 * time.Second},
		{"a start in the future", commonParams{startTS: ms(9000)}, sm.Clock{TS: ms(1000), At: 5 * second}, 0},
		{"nothing is known", commonParams{startTS: ms(1000)}, sm.Clock{}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Equal(t, c.want, c.terms.age(testEnv(c.clock), 5*second))
		})
	}
}

// The TTL is 6 s per square root of the size in MiB, between 3 s and 20 s (client-go: txnLockTTL).
func TestLockTTLGrowsWithSize(t *testing.T) {
	for size, want := range map[int]time.Duration{
		0: 3 * time.Second, 16 << 10: 3 * time.Second, 1 << 18: 3 * time.Second, 1 << 20: 6 * time.Second,
		4 << 20: 12 * time.Second, 12 << 20: 20 * time.Second, 1 << 30: 20 * time.Second,
	} {
		tm := commonParams{size: size}
		require.Equal(t, want, tm.lockTTL(testEnv(sm.Clock{})), size)
	}
	tm := commonParams{startTS: ms(1000), startedAt: ports.Instant(time.Second)}
	require.Equal(t, uint64(5000), tm.wireTTL(testEnv(sm.Clock{}), ports.Instant(3*time.Second), 3*time.Second))
}

func TestInvalidOrOldStartTSIsRejected(t *testing.T) {
	now, day := ports.Instant(time.Second), 24*time.Hour
	deadline := now.Add(time.Second)
	for _, c := range []struct {
		name  string
		terms commonParams
		want  sm.FailureCode
	}{
		{"a young transaction", commonParams{startTS: ms(1000), startedAt: now, deadline: deadline}, sm.FailNone},
		{"no start", commonParams{deadline: deadline}, sm.FailMisuse},
		{"the newest version is no start", commonParams{startTS: ports.MaxTimestamp, deadline: deadline}, sm.FailMisuse},
		{"a reserved timestamp", commonParams{startTS: ports.MaxTimestamp - 1, deadline: deadline}, sm.FailMisuse},
		{"too late", commonParams{startTS: ms(1000), startedAt: now, deadline: now}, sm.FailDeadline},
		{"a day old", commonParams{startTS: ms(1000), startedAt: now.Add(-day), deadline: deadline}, sm.FailTxnTooOld},
		{"not quite a day old", commonParams{startTS: ms(1000), startedAt: now.Add(1 - day), deadline: deadline},
			sm.FailNone},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := checkStart(testEnv(sm.Clock{}), now, &c.terms)
			require.Equal(t, c.want, f.Code)
		})
	}
}

func TestCommitTSOutOfRangeIsRejected(t *testing.T) {
	day := (24 * time.Hour).Milliseconds()
	tm := commonParams{startTS: ms(1000)}
	for ts, want := range map[ports.Timestamp]sm.FailureCode{
		ms(999): sm.FailProtocol, ms(1000): sm.FailProtocol, ms(1000) + 1: sm.FailNone,
		ms(999 + day): sm.FailNone, ms(1000 + day): sm.FailTxnTooOld,
	} {
		f := checkCommitTS(testEnv(sm.Clock{}), &tm, ts)
		require.Equal(t, want, f.Code, ts)
	}
	hour := time.Hour.Milliseconds()
	for least, want := range map[ports.Timestamp]sm.FailureCode{
		ms(2000): sm.FailNone, ms(1000 + hour): sm.FailNone, ms(1001 + hour): sm.FailRejected,
	} {
		f := checkMinCommitTS(&ports.KeyError{Kind: ports.KeyCommitTSExpired, MinCommitTS: least}, ms(1000))
		require.Equal(t, want, f.Code, least)
	}
}

func TestKeyErrorsMapToFailureCodes(t *testing.T) {
	want := map[ports.KeyErrorKind]sm.FailureCode{
		ports.KeyErrorNone: sm.FailProtocol, ports.KeyErrorOther: sm.FailRejected, ports.KeyLocked: sm.FailProtocol,
		ports.KeyWriteConflict: sm.FailConflict, ports.KeyAlreadyExists: sm.FailKeyExists,
		ports.KeyRetryable: sm.FailTxnAborted, ports.KeyAbort: sm.FailRejected, ports.KeyDeadlock: sm.FailDeadlock,
		ports.KeyCommitTSExpired: sm.FailProtocol, ports.KeyTxnNotFound: sm.FailProtocol,
		ports.KeyCommitTSTooLarge: sm.FailProtocol, ports.KeyAssertionFailed: sm.FailAssertion,
		ports.KeyPrimaryMismatch: sm.FailProtocol, ports.KeyTxnLockNotFound: sm.FailTxnAborted,
		ports.KeyTxnLockNotFound + 1: sm.FailProtocol,
	}
	for kind, code := range want {
		key := []byte("k")
		e := &ports.KeyError{Kind: kind, Key: key}
		f := failureOf(e)
		require.Equal(t, code, f.Code, kind)
		key[0] = 'x' // the transport reuses the reply's memory
		require.Equal(t, "k", string(f.KeyError.Key))
		require.NotContains(t, f.Text, "k is")
	}
	f := failureOf(&ports.KeyError{Kind: ports.KeyWriteConflict, Reason: ports.ConflictSelfRolledBack})
	require.Equal(t, sm.FailTxnAborted, f.Code)
}
