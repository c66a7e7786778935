package main

import (
	"go/parser"
	"go/token"
	"testing"

	"github.com/stretchr/testify/require"
)

// A call counts only for the type of its receiver, whether the receiver is a parameter, a variable or a call's result.
func TestCallsAreAttributedToReceiverType(t *testing.T) {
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
	recordCalls(file, called)
	for _, name := range []string{"Admin.GC", "Admin.Raw", "Admin.Regions", "Raw.With", "Raw.Put", "Raw.Get"} {
		require.True(t, called[name], name)
	}
	require.False(t, called["Raw.Delete"])
	require.ErrorContains(t, uncalledError(called), "no example calls Raw.Delete")
	require.NotContains(t, uncalledError(called).Error(), "Raw.Put\n")
}
