package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// locksOf builds a ScanLock reply from a list of keys. "s*2" is a key with two shared locks.
func locksOf(keys string) *ports.ScanLockReply {
	reply := &ports.ScanLockReply{}
	for k := range strings.FieldsSeq(keys) {
		name, members, _ := strings.Cut(k, "*")
		l := ports.Lock{Key: []byte(name)}
		if members != "" {
			l.Shared = make([]ports.Lock, members[0]-'0')
		}
		reply.Locks = append(reply.Locks, l)
	}
	return reply
}

// The next page starts after the last lock, or at the last lock's key if that key's shared locks may be incomplete.
func TestInspectPagesThroughLocks(t *testing.T) {
	for locks, want := range map[string]string{
		"":        `[] [m,z)`,
		"a b":     `[a b] [m,z)`,
		"a b c":   "[a b c] [c\x00,z)",
		"a b*2":   `[a] [b,z)`,
		"a*3":     "[a] [a\x00,z)",
		"a*2 b*2": `[a] [b,z)`,
	} {
		m := &admin.Inspect{}
		m.Init(admin.InspectSpec{
			Verb: ports.VerbScanLock, Range: ports.KeyRange{Start: []byte("a"), End: []byte("z")}, MaxTS: 9, Limit: 3,
			Deadline: ports.Instant(time.Minute),
		})
		r := coretest.NewRunner(m)
		smtest.Contract(t, m)
		require.Contains(t, r.Play("start"), `Range:["a","m") MaxTS:9 Limit:3`)
		r.Respond(1, coretest.Reply(locksOf(locks)))
		require.True(t, m.Done())
		smtest.Contract(t, m)
		var keys []string
		for _, l := range m.Locks() {
			keys = append(keys, string(l.Key))
		}
		rest, more := m.Rest()
		require.True(t, more)
		require.Equal(t, want, "["+strings.Join(keys, " ")+"] ["+string(rest.Start)+","+string(rest.End)+")")
	}
}

func TestInspectFailsOnErrorReply(t *testing.T) {
	text := "broken"
	for reply, verb := range map[ports.Reply]ports.Verb{
		&ports.ScanLockReply{Err: &ports.KeyError{Text: text}}: ports.VerbScanLock,
		&ports.GetReply{Err: &ports.KeyError{Text: text}}:      ports.VerbGet,
		&ports.MvccGetByKeyReply{Text: text}:                   ports.VerbMvccGetByKey,
		&ports.GetReply{}:                                      ports.VerbMvccGetByKey,
	} {
		m := &admin.Inspect{}
		m.Init(admin.InspectSpec{Verb: verb, Deadline: ports.Instant(time.Minute)})
		r := coretest.NewRunner(m)
		r.Play("start")
		r.Respond(1, coretest.Reply(reply))
		require.True(t, m.Failure().Failed())
	}
}

// Each store gets one request, and the result counts the stores that failed.
func TestStoresSendsOnceAndCountsFailures(t *testing.T) {
	done := ports.Event{Kind: ports.EventReply, Reply: &ports.RangeReply{Of: ports.VerbUnsafeDestroyRange}}
	refused := ports.Event{Kind: ports.EventReply, Reply: &ports.RangeReply{Text: "broken"}}
	lost := ports.Event{Kind: ports.EventLost, Cause: ports.Cause{Kind: ports.CauseTimeout}}
	unsent := ports.Event{Kind: ports.EventUnsent, Cause: ports.Cause{Kind: ports.CauseConnection}}
	odd := ports.Event{Kind: ports.EventReply, Reply: &ports.GetReply{}}
	for name, c := range map[string]struct {
		answers []ports.Event
		failed  int
		changed bool
	}{
		"all":              {[]ports.Event{done, done}, 0, true},
		"one":              {[]ports.Event{unsent, done}, 1, true},
		"none":             {[]ports.Event{unsent, unsent}, 2, false},
		"maybe":            {[]ports.Event{lost, unsent}, 2, true},
		"refused":          {[]ports.Event{refused, done}, 1, true},
		"something else":   {[]ports.Event{odd, done}, 1, true},
		"cancelled midway": {[]ports.Event{done, {Kind: ports.EventCancel}}, 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			m := &admin.Stores{}
			m.Init(admin.StoresSpec{
				Stores: []ports.Endpoint{{Store: 1, Address: "one"}, {Store: 2, Address: "two"}},
				Verb:   ports.VerbUnsafeDestroyRange, Range: ports.KeyRange{Start: []byte("a"), End: []byte("b")},
				Deadline: ports.Instant(time.Minute),
			})
			r := coretest.NewRunner(m)
			smtest.Contract(t, m)
			r.Play("start")
			smtest.Contract(t, m)
			require.Equal(t, 2, r.Pending())
			for i, ev := range c.answers {
				require.False(t, m.Done())
				r.Respond(i+1, ev)
			}
			require.True(t, m.Done())
			smtest.Contract(t, m)
			failed, f := m.Failed()
			require.Equal(t, c.failed, failed)
			require.Equal(t, failed > 0, f.Failed())
			require.Equal(t, c.changed, m.Changed())
			require.Equal(t, 2, r.Pending(), "nothing is sent twice")
		})
	}
	m := &admin.Stores{}
	m.Init(admin.StoresSpec{Verb: ports.VerbLockWaitInfo})
	coretest.NewRunner(m).Play("start")
	require.True(t, m.Done(), "there are no stores")
}
