//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestDivergenceShowsTheHostsWrite(t *testing.T) {
	if *process < 0 {
		out := runChild(t, "0", "-sim.check", "-sim.seed=0")
		require.Regexp(t, `first run:  t=\S+ front → simtest: .*X-Request-Id: 1.*\n.*second run: .*X-Request-Id: 2`, out)
		return
	}
	requests := 0
	simtest.Run(t, sim.Config{}, testOf(func(w *simtest.World) {
		w.Host("front", func(context.Context) error {
			return http.ListenAndServe(":80", http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
				requests++
				rw.Header().Set("X-Request-Id", fmt.Sprint(requests))
			}))
		})
		requireGet(w, "http://front", "")
	}))
}
