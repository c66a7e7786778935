package txn

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A heartbeat finds no lock, and the primary is locked again with its original for_update_ts.
func TestPrimaryIsLockedAgain(t *testing.T) {
	for _, tt := range []struct {
		name, script string
		ends         bool
		lost         sm.FailureCode
		state        heartbeatState
	}{
		{name: "locked", script: "locked #3", state: heartbeatResting},
		{
			name: "held by another", script: "locked #3 error locked a<p@T1900\npresent #4 T2000\nstatus #5 alive 3000",
			state: heartbeatStopped,
		},
		{
			name: "and then free", state: heartbeatResting,
			script: "locked #3 error locked a<p@T1900\npresent #4 T2000\nstatus #5 alive 3000\ntimer #6\nlocked #7",
		},
		{
			name: "overwritten", script: "locked #3 error conflict a", ends: true, lost: sm.FailConflict,
			state: heartbeatStopped,
		},
		{name: "the transaction ends", script: "cancel\nlocked #3\nunlocked #4", ends: true, state: heartbeatStopped},
	} {
		t.Run(tt.name, func(t *testing.T) {
			k := &KeepAlive{}
			k.Init(KeepAliveParams{
				StartTS: ms(1000), Began: began, Locked: began, Primary: []byte("a"), ForUpdateTS: ms(1010),
			})
			r := newRunner(k)
			text := r.Script(t, "start\ntimer #1\nbeaten #2 notfound a")
			require.Contains(t, text, `Primary:"a" StartTS:T1000`)
			require.Contains(t, text, "ForUpdateTS:T1010")
			smtest.Contract(t, k)
			text = r.Script(t, tt.script)
			require.Equal(t, tt.ends, k.Done(), text)
			require.Equal(t, tt.state, k.heartbeat.state)
			if tt.lost == sm.FailNone {
				require.Nil(t, k.Lost())
			} else {
				require.Equal(t, tt.lost, k.Lost().Code)
			}
			smtest.Contract(t, k)
		})
	}
}

// KeepAlive sends heartbeats until it is cancelled. Release sends PessimisticRollback and continues after a cancel.
func TestKeepAliveAndRelease(t *testing.T) {
	k := &KeepAlive{}
	k.Init(KeepAliveParams{StartTS: ms(1000), Began: began, Locked: began, Primary: []byte("a")})
	r := newRunner(k)
	text := r.Script(t, "start\ntimer #1\nbeaten #2\ncancel")
	require.Contains(t, text, "answer")
	require.Contains(t, text, `TxnHeartBeatRequest{Primary:"a" StartTS:T1000`)
	require.True(t, k.Done())
	smtest.Contract(t, k)

	release := &Release{}
	release.Init(ReleaseParams{
		StartTS: ms(1000), Began: began, Keys: [][]byte{[]byte("a"), []byte("z")}, ForUpdateTS: ms(1010),
	})
	r = newRunner(release)
	text = r.Script(t, "start\nunlocked #1\ncancel")
	require.Contains(t, text, `PessimisticRollbackRequest{Keys:["a"] StartTS:T1000 ForUpdateTS:T1010}`)
	require.Equal(t, 1, strings.Count(text, "answer"), "a cancel answers the caller")
	smtest.Contract(t, release)
	require.False(t, release.Done())
	r.Play("unlocked #2")
	require.True(t, release.Done())
	require.Nil(t, release.Trouble())
}
