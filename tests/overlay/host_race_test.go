//go:build overlay && race

package overlay

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestRaceDetectorFindsARaceInAHost(t *testing.T) {
	if *process < 0 {
		out, err := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-process=0").CombinedOutput()
		require.Error(t, err)
		require.Regexp(t, `DATA RACE\n.*\n.*TestRaceDetectorFindsARaceInAHost`, string(out))
		return
	}
	simtest.Check(t, sim.Config{}, testOf(func(w *simtest.World) {
		w.Host("shop", func(context.Context) error {
			db, err := tikvx.Open(context.Background(), nil)
			w.NoErr(err)
			visits := 0
			return http.ListenAndServe(":80", http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
				visits++
				fmt.Fprint(rw, errorOf(db.Get(r.Context(), []byte("k"))))
			}))
		})
		for range 3 {
			keepCalling(w, "http://shop")
		}
	}))
}
