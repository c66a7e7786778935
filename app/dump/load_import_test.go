package dump

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func TestCheckImportSeesEachPairBeforeTheFirstWrite(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		errRejected := errors.New("rejected")
		opts := LoadOptions{CheckImport: func(key, value []byte) error {
			if string(key) == "b" && string(value) == "2" {
				return errRejected
			}
			return nil
		}}
		for _, text := range []string{"key,value\na,1\nb,2\n", "key,value\nc,3\na,1\nb,2\n", `{"key":"b","value":"2"}`} {
			for _, open := range []func(string) io.Reader{file, pipe} {
				_, err := Load(w.Context(), db, open(text), opts)
				require.ErrorIs(w, err, errRejected)
				require.Empty(w, contents(w, db, false))
			}
		}

		opts.CheckImport = func(_, _ []byte) error { return errRejected }
		_, err := Load(w.Context(), db, file(dumpText(numbered(3), false)), opts)
		require.NoError(w, err, "a dump is no import")
	})
}
