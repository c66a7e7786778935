package main

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
)

func TestDefaultTimeoutIsNamedByItsFlag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{}, tikvx.WithDefaultTimeout(time.Second))
		require.NoError(t, err)
		defer func() { _ = db.Close(t.Context()) }() // the stores are down
		wall.Do(func(w *sim.World) {
			for _, store := range w.Stores() {
				w.Crash(store.ID)
			}
		})
		key := []byte("k")
		for _, fn := range []func(context.Context, *tikvx.Txn) error{
			func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(key, key) },
			func(ctx context.Context, tx *tikvx.Txn) error { return errors.Join(tx.Put(key, key), tx.Flush(ctx)) },
		} {
			err := db.Update(t.Context(), fn, tikvx.Pipelined())
			require.Contains(t, explain(err, "tikvx load"), "deadline passed (--timeout is 1s)")
		}
	})
}

func TestWatchBehindGCNamesFlagsInPlaceOfCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, _, err := embed.Open(sim.Config{Epoch: time.Now().UnixMilli()})
		require.NoError(t, err)
		defer func() { require.NoError(t, db.Close(t.Context())) }()
		time.Sleep(20 * time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		for _, err = range db.Watch(ctx, tikvx.SingleKey([]byte("k")), 0) {
		}
		require.ErrorContains(t, err, "Client.Timestamp")
		require.Equal(t, "watch: too old: garbage collection has passed the timestamp "+
			"(give a later --since, or add --snapshot to begin with the current pairs)", explain(err, "tikvx watch"))
	})
}

func TestStoreThatForcesDeflateIsNotTakenForDown(t *testing.T) {
	for _, op := range []string{"get", "ping"} {
		err := &tikvx.Error{Code: tikvx.ErrUnavailable, Op: op, Outcome: tikvx.NotApplied}
		require.Contains(t, explain(err, "tikvx "+op), "stores up")
		err.Detail = "set its server.grpc-compression-type to gzip or none"
		require.NotContains(t, explain(err, "tikvx "+op), "stores up")
	}
}

func TestRateLimitOfPDIsNotTakenForAnOutage(t *testing.T) {
	err := &tikvx.Error{Code: tikvx.ErrUnavailable, Op: "open", Outcome: tikvx.NotApplied}
	err.Detail = "PD: [PD:server:ErrRateLimitExceeded]rate limit exceeded"
	require.Contains(t, explain(err, "tikvx get"), "(PD limits the rate of requests")
}
