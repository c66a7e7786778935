package dump

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func TestErrorsHaveTheirPrefixOnce(t *testing.T) {
	db, _, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(t.Context())) }()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()

	csv := CSVOptions{NoHeader: true, Columns: []string{"id", "name"}}
	_, misuse := Load(t.Context(), db, file("a,b\n"), LoadOptions{CSV: csv})
	_, interrupted := Load(cancelled, db, file("key,value\na,b\n"), LoadOptions{Name: "a.csv"})
	r, w := io.Pipe()
	r.CloseWithError(misuse)
	_, piped := Write(t.Context(), db, w, WriteOptions{})
	for want, err := range map[string]error{
		"tikvx: load: misuse": misuse, "tikvx: load a.csv: cancel": interrupted, "tikvx: dump: load: misuse": piped,
	} {
		require.ErrorContains(t, err, want)
		require.Equal(t, 1, strings.Count(err.Error(), "tikvx: "), err)
	}
}
