package dump

import (
	"context"
	"encoding/json"
	"fmt"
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

func TestEncodingsOfANotEmptyErrorHaveNoKey(t *testing.T) {
	encode := func(key string) (all []string) {
		e := &NotEmptyError{Key: []byte(key)}
		for _, v := range []any{e, *e, LoadError{Err: e}} {
			encoded, err := json.Marshal(v)
			require.NoError(t, err)
			all = append(all, string(encoded), fmt.Sprintf("%+v %#v", v, v))
		}
		return all
	}
	require.Equal(t, encode("alice"), encode("bob"))
}
