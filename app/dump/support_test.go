package dump

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/rangeread"
)

// simulate runs a test on a simulated cluster, in virtual time.
func simulate(t *testing.T, cfg sim.Config, seed uint64, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, cfg, seed, test).Failures {
		t.Fatalf("seed %d: %s\n%s", seed, f, f.Trace)
	}
}

// seeds returns the number of seeds of a test that has n of them, and half as many with -short.
func seeds(n uint64) uint64 {
	if testing.Short() {
		return n / 2
	}
	return n
}

// data maps keys to values.
type data map[string]string

// numbered returns n pairs with the keys k0000, k0001, and so on.
func numbered(n int) data {
	d := data{}
	for i := range n {
		d[fmt.Sprintf("k%04d", i)] = fmt.Sprint("value ", i)
	}
	return d
}

// scanOf returns the scan of the current raw or transactional keys.
func scanOf(w *simtest.World, db *app.Client, raw bool) rangeread.ScanFunc {
	if raw {
		return db.Raw().Scan
	}
	snapshot, err := db.Snapshot(w.Context())
	w.NoErr(err)
	return snapshot.Scan
}

// contents returns all pairs of a cluster.
func contents(w *simtest.World, db *app.Client, raw bool) data {
	d := data{}
	for kv, err := range scanOf(w, db, raw)(w.Context()) {
		w.NoErr(err)
		d[string(kv.Key)] = string(kv.Value)
	}
	return d
}

// store writes pairs without this package.
func store(w *simtest.World, db *app.Client, raw bool, d data) {
	if raw {
		var pairs []app.KV
		for k, v := range d {
			pairs = append(pairs, app.KV{Key: []byte(k), Value: []byte(v)})
		}
		w.NoErr(db.Raw().BatchPut(w.Context(), pairs))
		return
	}
	tx, err := db.Begin(w.Context())
	w.NoErr(err)
	for k, v := range d {
		w.NoErr(tx.Put([]byte(k), []byte(v)))
	}
	_, err = tx.Commit(w.Context())
	w.NoErr(err)
}

// dumpOf returns the dump that Write writes.
func dumpOf(w *simtest.World, db *app.Client, opts WriteOptions) string {
	var file strings.Builder
	_, err := Write(w.Context(), db, &file, opts)
	require.NoError(w, err)
	return file.String()
}

// pipe returns a reader that cannot seek.
func pipe(text string) io.Reader { return bytes.NewBufferString(text) }

// file returns a reader that can seek.
func file(text string) io.Reader { return strings.NewReader(text) }
