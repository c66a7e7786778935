package main

import (
	"go/parser"
	"go/token"
	"testing"

	"github.com/stretchr/testify/require"
)

// A method counts as called only if it is one of the type, however the value was come by.
func TestCallsOfExamples(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "example.go", `package p
func f(r *tikvx.Raw) {
	db.Admin().GC(ctx)
	admin, raw := db.Admin().Raw(), db.Raw(tikvx.Atomic()).With(x)
	admin.Regions(ctx)
	raw.Put(ctx)
	r.Get(ctx)
	tx.Delete(ctx)
}`, 0)
	require.NoError(t, err)
	called := map[string]bool{}
	calls(file, called)
	for _, name := range []string{"Admin.GC", "Admin.Raw", "Admin.Regions", "Raw.With", "Raw.Put", "Raw.Get"} {
		require.True(t, called[name], name)
	}
	require.False(t, called["Raw.Delete"])
	require.ErrorContains(t, uncalled(called), "no example calls Raw.Delete")
	require.NotContains(t, uncalled(called).Error(), "Raw.Put\n")
}
