package clientgo_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestRawWritesSurviveTheCrashOfAStoreInBothModes(t *testing.T) {
	key, keys := []byte("key"), [][]byte{[]byte("key")}
	for verb, call := range map[string]func(*simtest.World, *rawkv.Client) error{
		"RawPut":         func(w *simtest.World, c *rawkv.Client) error { return c.Put(w.Context(), key, key) },
		"RawDelete":      func(w *simtest.World, c *rawkv.Client) error { return c.Delete(w.Context(), key) },
		"RawBatchPut":    func(w *simtest.World, c *rawkv.Client) error { return c.BatchPut(w.Context(), keys, keys) },
		"RawBatchDelete": func(w *simtest.World, c *rawkv.Client) error { return c.BatchDelete(w.Context(), keys) },
	} {
		for _, atomic := range []bool{false, true} {
			runRaw(t, sim.Config{Stores: 3}, func(w *simtest.World, c *rawkv.Client) {
				w.Script("crash verb=" + verb)
				require.NoError(w, call(w, c.SetAtomicForCAS(atomic)), "%s, atomic: %t", verb, atomic)
				w.Do(func(world *sim.World) { require.EqualValues(w, 1, world.Counts()[sim.FaultCrash], verb) })
			})
		}
	}
}

// The module does not add tikvx's second to a TTL, takes the latch only in atomic mode, and writes to any family.
func TestRawRequestsAreThoseOfClientGo(t *testing.T) {
	key := []byte("key")
	for _, atomic := range []bool{false, true} {
		runRaw(t, sim.Config{}, func(w *simtest.World, c *rawkv.Client) {
			var sent []ports.RawPutRequest
			w.Intercept(ports.VerbRawPut, func(x *sim.Exchange) {
				r := x.Request.(*ports.RawPutRequest)
				sent = append(sent, ports.RawPutRequest{TTL: r.TTL, CF: r.CF, ForCAS: r.ForCAS})
			})
			w.NoErr(c.SetAtomicForCAS(atomic).PutWithTTL(w.Context(), key, key, 10))
			require.EqualValues(w, 10, *must(c.GetKeyTTL(w.Context(), key)))
			w.NoErr(c.Put(w.Context(), key, key, rawkv.SetColumnFamily("write")))
			require.Equal(w, []ports.RawPutRequest{{TTL: 10, ForCAS: atomic}, {CF: "write", ForCAS: atomic}}, sent)
			require.Equal(w, atomic, c.Put(w.Context(), make([]byte, 9000), key) == nil, "no request tests the key's size")
		})
	}
}

func TestRawWriteThatCanCrashAStoreIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	simtest.Run(t, sim.Config{RawKeys: true}, func(w *simtest.World, _ *tikvx.Client) {
		log.Reset()
		c := rawkv.Wrap(w.Client("logged", tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))))
		for range 2 {
			w.NoErr(c.Delete(w.Context(), []byte("key"), rawkv.SetColumnFamily("write")))
		}
		require.Equal(w, 1, strings.Count(log.String(), "can crash a store"))
	})
}

// A second copy would find the first one's value, and report that it has not swapped.
func TestCompareAndSwapIsNotSentAgain(t *testing.T) {
	runRaw(t, sim.Config{Stores: 3}, func(w *simtest.World, c *rawkv.Client) {
		w.Script("crash verb=RawCompareAndSwap")
		_, _, err := c.SetAtomicForCAS(true).CompareAndSwap(w.Context(), []byte("key"), nil, []byte("value"))
		require.ErrorIs(w, err, tikverr.ErrResultUndetermined)
	})
}

// client-go returns 0, which means that the key never expires.
func TestDeletedKeyOfAKeyspaceHasNoTTL(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, txns *txnkv.Client) {
		c, key := rawkv.Wrap(txnkv.Unwrap(txns)), []byte("key")
		w.NoErr(c.Put(w.Context(), key, key))
		require.Zero(w, *must(c.GetKeyTTL(w.Context(), key)))
		w.NoErr(c.Delete(w.Context(), key))
		require.Nil(w, must(c.GetKeyTTL(w.Context(), key)))
	}, tikvx.WithKeyspace("DEFAULT"))
}
