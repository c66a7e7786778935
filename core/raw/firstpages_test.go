package raw

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

func newFirstPages() (*FirstPages, *coretest.Runner) {
	m := &FirstPages{}
	m.Init([]ports.KeyRange{
		{Start: []byte("x"), End: []byte("y")}, {Start: []byte("a"), End: []byte("c")},
	}, 2, false, false, Options{}, deadline)
	return m, newRunner(m)
}

// All ranges are requested at once, and the replies may arrive in any order.
func TestFirstPagesReadsRangesConcurrently(t *testing.T) {
	m, r := newFirstPages()
	smtest.Contract(t, m)
	r.Script(t, "start")
	smtest.Contract(t, m)
	require.Equal(t, "raw.FirstPages routed: raw.ScanPage routed: route.Call sending, region 2:1.1, attempt 1 at store 2",
		m.String())
	r.Script(t, "scanned #2 a=1 b=2")
	require.False(t, m.Done())
	r.Script(t, "scanned #1 x=3")
	require.True(t, m.Done())
	require.Equal(t, []ports.KV{{Key: []byte("x"), Value: []byte("3")}}, m.Page(0).Pairs())
	_, more := m.Page(0).Next()
	require.False(t, more)
	rest, more := m.Page(1).Next()
	require.True(t, more)
	require.Equal(t, ports.KeyRange{Start: []byte("b\x00"), End: []byte("c")}, rest)
	smtest.Contract(t, m)
}

// A failure in one range does not affect the others.
func TestFirstPagesFailIndependently(t *testing.T) {
	m, r := newFirstPages()
	r.Script(t, "start\nscanned #2 a! b=2")
	require.False(t, m.Done())
	r.Script(t, "scanned #1 x=3")
	require.True(t, m.Done())
	require.Equal(t, sm.FailRejected, m.Page(1).Failure().Code)
	require.Len(t, m.Page(0).Pairs(), 1)
	m, r = newFirstPages()
	r.Script(t, "start\ncancel")
	require.True(t, m.Done())
	require.Equal(t, sm.FailCancelled, m.Page(0).Failure().Code)
}
