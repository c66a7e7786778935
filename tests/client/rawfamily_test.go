package client_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// rawWrites are all kinds of raw writes.
func rawWrites() map[string]func(context.Context, *tikvx.Raw) error {
	return map[string]func(context.Context, *tikvx.Raw) error{
		"put":    func(ctx context.Context, r *tikvx.Raw) error { return r.Put(ctx, b("k"), b("v")) },
		"delete": func(ctx context.Context, r *tikvx.Raw) error { return r.Delete(ctx, b("k")) },
		"batch put": func(ctx context.Context, r *tikvx.Raw) error {
			return r.BatchPut(ctx, []tikvx.KV{{Key: b("k"), Value: b("v")}})
		},
		"batch delete": func(ctx context.Context, r *tikvx.Raw) error { return r.BatchDelete(ctx, [][]byte{b("k")}) },
		"delete range": func(ctx context.Context, r *tikvx.Raw) error { return r.DeleteRange(ctx, b("a"), b("z")) },
		"swap": func(ctx context.Context, r *tikvx.Raw) error {
			_, err := r.With(tikvx.Atomic()).PutIfAbsent(ctx, b("k"), b("v"))
			return err
		},
	}
}

func TestFirstWriteToAFamilyOfTransactionsIsLogged(t *testing.T) {
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, _ *tikvx.Client) {
		for name, write := range rawWrites() {
			for family, warnings := range map[string]int{"default": 0, "write": 1, "lock": 1} {
				var log bytes.Buffer
				db := w.Client(name+family, tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
				_, err := db.Raw(tikvx.ColumnFamily(family)).Get(w.Context(), b("absent"))
				require.ErrorIs(w, err, tikvx.ErrNotFound)
				require.Empty(w, log.String())
				for range 2 {
					require.NoError(w, write(w.Context(), db.Raw(tikvx.ColumnFamily(family))))
				}
				require.Equal(w, warnings, strings.Count(log.String(), "can end the process of a TiKV"), name, family)
			}
		}
	})
}

func TestStrictSimulatorReportsWritesToFamiliesOfTransactions(t *testing.T) {
	cfg := sim.Config{RawKeys: true, StrictColumnFamilies: true}
	for name, write := range rawWrites() {
		for family, reported := range map[string]bool{"default": false, "write": true, "lock": true} {
			result := simtest.Try(t, cfg, 0, func(w *simtest.World, db *tikvx.Client) {
				w.NoErr(write(w.Context(), db.Raw(tikvx.ColumnFamily(family))))
			})
			require.Equal(t, reported, result.Failed(), name, family)
			if reported {
				require.Contains(t, result.Failures[0].Text, "column family of transactions")
			}
		}
	}
}

// The first TTL of a client finds out by a swap whether the stores have TTLs.
func TestReadOfATTLWritesToNoFamilyOfTransactions(t *testing.T) {
	run(t, sim.Config{RawKeys: true, StrictColumnFamilies: true}, func(w *simtest.World, db *tikvx.Client) {
		_, err := db.Raw(tikvx.ColumnFamily("lock")).TTL(w.Context(), b("k"))
		require.ErrorIs(w, err, tikvx.ErrNotFound)
	})
}
