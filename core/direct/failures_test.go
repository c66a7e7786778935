package direct

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

const deadline = ports.Instant(time.Minute)

// play runs a script on a machine that must then be done. The caches have version 1 of region 1, store 1, the removed
// store 2, and the TiFlash store 3. The command "other" answers with the reply of another verb.
func play(t *testing.T, m sm.Machine, script string) (transcript string) {
	r := smtest.NewRunner(m)
	stores := smtest.Up(1, 2, 3)
	stores[1].State, stores[2].Labels = ports.StoreTombstone, []ports.Label{{Key: "engine", Value: "tiflash"}}
	r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [,m) 1@1*")}, stores
	r.Status = m.String
	r.Commands = map[string]func([]string) (ports.Event, error){"other": func([]string) (ports.Event, error) {
		return ports.Event{Kind: ports.EventReply, Reply: new(ports.GetReply)}, nil
	}}
	transcript = r.Play(script)
	require.NotContains(t, transcript, "script error")
	require.True(t, m.Done(), transcript)
	return transcript
}

func TestStoreCallIsUnknownOnlyIfItsRequestCanHaveBeenExecuted(t *testing.T) {
	for _, c := range []struct {
		store   ports.StoreID
		script  string
		code    sm.FailureCode
		applied bool
	}{
		{1, "advance 1m\nstart", sm.FailDeadline, false},
		{2, "start", sm.FailRejected, false},
		{9, "start\ncancel", sm.FailCancelled, false},
		{9, "start\ntold #1 timeout", sm.FailDeadline, false},
		{9, "start\ntold #1 closed", sm.FailRejected, false},
		{1, "start\nunsent #1 timeout", sm.FailDeadline, false},
		{1, "start\nlost #1 unimplemented", sm.FailRejected, false},
		{1, "start\nlost #1 malformed", sm.FailProtocol, true},
		{1, "start\nother #1", sm.FailProtocol, true},
		{1, "start\ncancel", sm.FailCancelled, true},
	} {
		var m StoreCall
		m.Init(StoreSpec{Store: c.store, Method: "/a.B/C", Deadline: deadline})
		transcript := play(t, &m, c.script)
		require.Equal(t, c.code, m.Failure().Code, transcript)
		require.Equal(t, c.applied, m.MayBeApplied(), transcript)
	}
}

func TestWriteIsUnknownOnlyIfAnAttemptCanHaveBeenExecuted(t *testing.T) {
	for _, c := range []struct {
		version uint64
		script  string
		code    sm.FailureCode
		applied bool
	}{
		{2, "start\ncancel", sm.FailCancelled, false},
		{1, "start\nunsent #1 connection\ncancel", sm.FailCancelled, false},
		{1, "start\ntimer\ncancel", sm.FailCancelled, true},
		{1, "start\nlost #1 timeout", sm.FailLost, true},
		{1, "start\nlost #1 malformed", sm.FailProtocol, true},
		{1, "start\nother #1", sm.FailProtocol, true},
	} {
		var m Call
		region := smtest.Entry("2:1.1 [,m) 1@1*").RegionVersion
		region.Epoch.Version = c.version
		m.Init(CallSpec{Region: region, Deadline: deadline, Request: ports.OpaqueRequest{Of: ports.VerbOpaqueWrite}})
		transcript := play(t, &m, c.script)
		require.Equal(t, c.code, m.Failure().Code, transcript)
		require.Equal(t, c.applied, m.MayBeApplied(), transcript)
	}
}

func TestLocateFailsWithItsLookup(t *testing.T) {
	for script, code := range map[string]sm.FailureCode{
		"start\ncancel":          sm.FailCancelled,
		"start\ntold #1 timeout": sm.FailDeadline,
		"start\ntold #1 closed":  sm.FailRejected,
	} {
		var m Locate
		m.Init(LocateSpec{Ranges: []ports.KeyRange{{Start: []byte("x")}}, Deadline: deadline})
		transcript := play(t, &m, script)
		require.Equal(t, code, m.Failure().Code, transcript)
		require.Empty(t, m.Pieces())
	}
}

func TestCancelledSurveyFailsAndBlamesNoStore(t *testing.T) {
	var m Survey
	m.Init([]ports.StoreID{1, 3}, false, deadline)
	require.NotContains(t, play(t, &m, "start\nstart\ncancel"), "learn")
	require.Equal(t, sm.FailCancelled, m.Failure().Code)

	m.Init([]ports.StoreID{1, 3}, false, deadline)
	require.Contains(t, play(t, &m, "start\nlost #1 timeout"), "learn")
	require.False(t, m.Failure().Failed())
	require.Empty(t, m.Alive())
}
