package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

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
	tm.startTS, tm.within = ms(1000)+7, time.Second
	require.Equal(t, sm.FailNone, checkCommitTS(testEnv(sm.Clock{}), &tm, ms(2001)-1).Code)
	require.Equal(t, sm.FailTxnTooOld, checkCommitTS(testEnv(sm.Clock{}), &tm, ms(2001)).Code)
	hour := time.Hour.Milliseconds()
	for least, want := range map[ports.Timestamp]sm.FailureCode{
		ms(2000): sm.FailNone, ms(1000 + hour): sm.FailNone, ms(1001 + hour): sm.FailRejected,
	} {
		f := checkMinCommitTS(&ports.KeyError{Kind: ports.KeyCommitTSExpired, MinCommitTS: least}, ms(1000))
		require.Equal(t, want, f.Code, least)
	}
}
