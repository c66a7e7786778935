package main

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// A write whose outcome is unknown can arrive late, so only two successful runs promise that no session is left.
func TestTwoRunsLeaveNoSession(t *testing.T) {
	simtest.Check(t, sim.Config{RawKeys: true, API: sim.APIV1TTL}, func(w *simtest.World, db *tikvx.Client) {
		var errs [2]error
		for i := range errs {
			w.Go(fmt.Sprint("run-", i), func(ctx context.Context) error {
				errs[i] = run(ctx, db.Raw(), io.Discard)
				return nil
			})
		}
		w.Wait()
		left, err := db.Raw().BatchGet(w.Context(), [][]byte{ada, bob})
		w.NoErr(err)
		succeeded := errs == [2]error{}
		w.Sometimes("both runs succeed", succeeded)
		if succeeded {
			require.Empty(w, left)
		}
	})
}
