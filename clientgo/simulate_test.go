package clientgo_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestSimulateConnectsEachConstructorToItsOwnRun(t *testing.T) {
	for name, open := range map[string]func(*simtest.World) *tikvx.Client{
		"txnkv": func(w *simtest.World) *tikvx.Client {
			c, err := txnkv.NewClient(nil)
			w.NoErr(err)
			return txnkv.Unwrap(c)
		},
		"tikv": func(w *simtest.World) *tikvx.Client {
			c, err := tikv.NewTxnClient(nil)
			w.NoErr(err)
			return tikv.Unwrap(c)
		},
		"rawkv with TLS": func(w *simtest.World) *tikvx.Client {
			c, err := rawkv.NewClient(w.Context(), nil, config.Security{ClusterSSLCA: "missing.pem"})
			w.NoErr(err)
			return rawkv.Unwrap(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *tikvx.Client) {
				testutils.Simulate(w)
				w.NoErr(db.Raw().Put(w.Context(), []byte("run"), []byte(name)))
				got, err := open(w).Raw().Get(w.Context(), []byte("run"))
				w.NoErr(err)
				require.Equal(w, name, string(got))
			})
		})
	}
}

func TestRequireSerializableDoesNotPassUnseenReads(t *testing.T) {
	r := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		w.RequireSerializable()
	})
	require.Contains(t, r.Transcript.Failure.Text, "cannot see the reads of client-go")
}

func TestSimulateEndsWithItsRun(t *testing.T) {
	var late error
	require.Empty(t, simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		context.AfterFunc(w.Context(), func() { _, late = txnkv.NewClient(nil) })
	}).Failures)
	require.ErrorIs(t, late, tikvx.ErrClosed)
	_, err := txnkv.NewClient(nil)
	require.ErrorIs(t, err, tikvx.ErrMisuse, "a real client needs endpoints")
}

func TestSimulatedProcessOpensItsKeyspace(t *testing.T) {
	simtest.Check(t, sim.Config{API: sim.APIV2}, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		w.Process("writer", func(ctx context.Context, _ *tikvx.Client) error {
			c, err := rawkv.NewClientWithOpts(ctx, nil, rawkv.WithAPIVersion(kvrpcpb.APIVersion_V2))
			w.NoErr(err)
			defer c.Close()
			for c.Put(ctx, []byte("k"), []byte("v")) != nil {
			}
			return nil
		})
		w.Wait()
		_, err := w.Client("reader", tikvx.WithKeyspace("DEFAULT")).Raw().Get(w.Context(), []byte("k"))
		w.NoErr(err)
	})
}

// appendRow counts the rows with an iterator, and writes the next row and the new count. It returns that count.
func appendRow(ctx context.Context, c *txnkv.Client, pessimistic bool) (rows int, _ error) {
	txn, err := c.Begin()
	if err != nil {
		return 0, err
	}
	defer txn.Rollback()
	txn.SetPessimistic(pessimistic)
	txn.SetEnable1PC(true)
	txn.GetSnapshot().SetScanBatchSize(2)
	it, err := txn.Iter([]byte("row/"), []byte("row0"))
	if err != nil {
		return 0, err
	}
	defer it.Close()
	for rows = 1; it.Valid(); rows++ {
		if err := it.Next(); err != nil {
			return 0, err
		}
	}
	if err := txn.LockKeys(ctx, &kv.LockCtx{ForUpdateTS: txn.StartTS()}, []byte("count")); err != nil {
		return 0, err
	}
	err = errors.Join(txn.Set(fmt.Append(nil, "row/", rows), []byte("v")), txn.Set([]byte("count"), fmt.Append(nil, rows)))
	if err != nil {
		return 0, err
	}
	return rows, txn.Commit(ctx)
}

func TestSimulatedProcessIsKilledWithItsClient(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		w.Always("the count is right", func(data map[string][]byte) error {
			if len(data) > 0 && string(data["count"]) != fmt.Sprint(len(data)-1) {
				return fmt.Errorf("%q", data)
			}
			return nil
		})
		for _, mode := range []string{"optimistic", "pessimistic"} {
			w.Process(mode, func(ctx context.Context, _ *tikvx.Client) error {
				c, err := txnkv.NewClient(nil)
				w.NoErr(err)
				defer c.Close()
				returned := false
				defer func() {
					if txn, err := c.Begin(); !returned && err == nil {
						_ = txn.Set([]byte("after the kill"), []byte("v"))
						_ = txn.Commit(context.Background())
					}
				}()
				for !returned {
					rows, err := appendRow(ctx, c, mode == "pessimistic")
					returned = err == nil && rows >= 5
				}
				return nil
			})
		}
		w.Wait()
		var kills uint64
		w.Do(func(c *sim.World) { kills = c.Counts()[sim.FaultKill] })
		w.Sometimes("a process is killed", kills > 0)
	})
}

// A goroutine that stalls with the transaction's mutex must not stop the virtual time.
func TestSimulatedGoroutinesShareATransaction(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		w.Process("program", func(ctx context.Context, _ *tikvx.Client) error {
			c, err := txnkv.NewClient(nil)
			w.NoErr(err)
			txn, err := c.Begin()
			for err != nil {
				txn, err = c.Begin()
			}
			var users sync.WaitGroup
			for range 3 {
				users.Go(func() {
					w.NoErr(txn.Set([]byte("own"), []byte("v")))
					_, err := get(ctx, txn, "missing")
					require.Error(w, err)
					if it, err := txn.Iter(nil, nil); err == nil {
						require.Equal(w, "own", string(it.Key()))
					}
				})
			}
			users.Wait()
			return nil
		})
	})
}
