package sm_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

type (
	quotaView struct{ left int }
	pathView  struct{ open bool }
)

// Each view type is stored separately, and publishing a view does not change earlier snapshots.
func TestViewOf(t *testing.T) {
	var v sm.Views
	var before, after sm.Env
	before.SetViews(&v)
	require.Nil(t, sm.ViewOf[*quotaView](&before), "no such table")
	sm.SetView(&v, &quotaView{1})
	sm.SetView(&v, &pathView{true})
	before.SetViews(&v)
	sm.SetView(&v, &quotaView{2})
	v.Trouble = ports.Cause{Kind: ports.CauseHung}
	after.SetViews(&v)
	require.Equal(t, &quotaView{1}, sm.ViewOf[*quotaView](&before))
	require.Equal(t, &quotaView{2}, sm.ViewOf[*quotaView](&after))
	require.Equal(t, &pathView{true}, sm.ViewOf[*pathView](&after))
	require.Equal(t, v.Trouble, after.Trouble)
	require.Zero(t, testing.AllocsPerRun(100, func() { sm.ViewOf[*pathView](&after) }))
}
