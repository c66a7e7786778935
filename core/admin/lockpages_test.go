package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func TestLockPagesEndAtTheFirstFailure(t *testing.T) {
	type response struct {
		request int
		event   ports.Event
	}
	first, second := coretest.Reply(locksOf("b")), coretest.Reply(locksOf("n"))
	broken := coretest.Reply(&ports.ScanLockReply{Err: &ports.KeyError{Text: "broken"}})
	for want, responses := range map[string][]response{
		"b n ":      {{2, second}, {1, first}},
		"b failed ": {{2, broken}, {1, first}},
		"failed ":   {{2, second}, {1, ports.Event{Kind: ports.EventCancel}}},
	} {
		m := &admin.LockPages{}
		m.Init(admin.InspectSpec{
			Verb: ports.VerbScanLock, Range: ports.KeyRange{Start: []byte("a"), End: []byte("o")}, MaxTS: 9, Limit: 3,
			Deadline: ports.Instant(time.Minute),
		}, 8)
		r := coretest.NewRunner(m)
		require.Contains(t, r.Play("start"), `Range:["m","o")`)
		for _, x := range responses {
			require.False(t, m.Done())
			r.Respond(x.request, x.event)
			smtest.Contract(t, m)
		}
		require.True(t, m.Done())
		got := ""
		for _, p := range m.Pages() {
			if p.Failure().Failed() {
				got += "failed "
			} else {
				got += string(p.Locks()[0].Key) + " "
			}
		}
		require.Equal(t, want, got)
		_, more := m.Rest()
		require.False(t, more)
	}
}
