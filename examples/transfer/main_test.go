package main

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// Two runs on one cluster make the same transfers, and each run deletes all its keys.
func TestRunIsRepeatable(t *testing.T) {
	defer goleak.VerifyNone(t)
	db, err := open(t.Context(), "")
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	for range 2 {
		var out bytes.Buffer
		require.NoError(t, run(t.Context(), db, &out))
		require.Equal(t, "30 from ada to bob: done\n50 from ada to bob: done\n"+
			"40 from ada to bob: not enough money\nada has 20, bob has 80\n", out.String())

		left, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		for kv, err := range left.Scan(t.Context()) {
			require.NoError(t, err)
			require.Failf(t, "a key is left", "%s", kv.Key)
		}
	}
}
