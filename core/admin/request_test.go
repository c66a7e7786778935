package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A request is retried while PD does not respond. It finishes with PD's response or with a failure.
func TestRequestRetriesUntilResponse(t *testing.T) {
	done := ports.Event{Kind: ports.EventPlaced, Admin: &ports.AdminReply{New: 7}}
	cancel, timer := ports.Event{Kind: ports.EventCancel}, ports.Event{Kind: ports.EventTimer}
	for name, c := range map[string]struct {
		script string
		last   ports.Event
		code   sm.FailureCode
		asked  int
	}{
		"answered":                  {"start", done, 0, 1},
		"answered when asked again": {"start\nrefused #1 timeout\ntimer #2", done, 0, 2},
		"refused for good":          {"start", textFailure(ports.CauseRejected), sm.FailRejected, 1},
		"unknown in both forms": {
			"start\nrefused #1 unimplemented", textFailure(ports.CauseUnimplemented), sm.FailRejected, 2,
		},
		"cancelled":            {"start\nrefused #1 connection", cancel, sm.FailCancelled, 1},
		"late":                 {"start\nadvance 10s", textFailure(ports.CauseTimeout), sm.FailDeadline, 1},
		"late while it pauses": {"start\nadvance 9900ms\nrefused #1 timeout\nadvance 10s", timer, sm.FailDeadline, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := &admin.Request{}
			m.Init(ports.AdminRequest{
				Kind: ports.AdminSetBarrier, Name: "b", TS: 5, TTL: time.Hour, Regions: []ports.RegionID{1}, Group: "g",
			}, ports.Instant(10*time.Second))
			r := smtest.NewRunner(m)
			smtest.Contract(t, m)
			r.Play(c.script)
			smtest.Contract(t, m)
			require.False(t, m.Done())
			sent, _ := r.Sent(r.Pending())
			c.last.Tok = sent.Tok
			r.Feed(c.last)
			require.True(t, m.Done(), m.String())
			require.Equal(t, c.code, m.Failure().Code)
			require.Equal(t, c.code == 0, m.Reply() != nil)
			smtest.Contract(t, m)
			asked := 0
			for n := 1; n <= r.Pending(); n++ {
				if s, _ := r.Sent(n); s.Kind == sm.EffectAdminister {
					asked++
				}
			}
			require.Equal(t, c.asked, asked)
			before := r.Pending()
			r.Feed(c.last)
			require.Equal(t, before, r.Pending(), "a machine that is done does nothing")
		})
	}
}

// A CreateKeyspace attempt has a longer timeout, because PD may wait for the keyspace's regions.
func TestCreateKeyspaceHasLongerTimeout(t *testing.T) {
	for kind, want := range map[ports.AdminKind]time.Duration{
		ports.AdminKeyspace: 3 * time.Second, ports.AdminCreateKeyspace: 33 * time.Second,
	} {
		m := &admin.Request{}
		m.Init(ports.AdminRequest{Kind: kind, Name: "app"}, ports.Instant(time.Minute))
		r := smtest.NewRunner(m)
		r.Play("start")
		require.Equal(t, want, r.Effects[0].At.Sub(r.Now))
	}
}

func textFailure(kind ports.CauseKind) ports.Event {
	return ports.Event{Kind: ports.EventRefused, Cause: ports.Cause{Kind: kind}}
}

// Queries are retried like administrative requests, and return regions or stores.
func TestQueryRetriesUntilResponse(t *testing.T) {
	for _, q := range []ports.Query{
		{Kind: ports.QueryStores}, {Kind: ports.QueryRegions, Key: []byte("a"), End: []byte("b"), Limit: 3, Fresh: true},
	} {
		m := &admin.Request{}
		m.InitQuery(q, ports.Instant(10*time.Second))
		r := smtest.NewRunner(m)
		smtest.Contract(t, m)
		r.Play("start\nrefused #1 timeout\ntimer #2")
		smtest.Contract(t, m)
		sent, _ := r.Sent(r.Pending())
		require.Equal(t, sm.EffectQuery, sent.Kind)
		r.Feed(ports.Event{
			Kind: ports.EventPlaced, Tok: sent.Tok, Regions: make([]ports.Region, 2), Stores: make([]ports.Store, 1),
		})
		require.True(t, m.Done())
		require.Len(t, m.Regions(), 2)
		require.Len(t, m.Stores(), 1)
		require.Zero(t, m.Failure().Code)
		smtest.Contract(t, m)
	}
}
