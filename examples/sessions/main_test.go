package main

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// Two runs on one cluster print the same output, and each run deletes all its keys.
func TestRunIsRepeatable(t *testing.T) {
	defer goleak.VerifyNone(t)
	db, err := open(t.Context(), "")
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	for range 2 {
		var out bytes.Buffer
		require.NoError(t, run(t.Context(), db.Raw(), &out))
		require.Equal(t, "example/sessions/1 is ada\nexample/sessions/2 is gone: true\n"+
			"one leads: true\ntwo leads: false\ntwo leads: true\n", out.String())
		for kv, err := range db.Raw().Scan(t.Context()) {
			require.NoError(t, err)
			require.Failf(t, "a key is left", "%s", kv.Key)
		}
	}
}
