package serve_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Over gRPC, a Get is charged according to PD's unit costs. Its time in the store's read queue is not charged.
func TestTimeInTheQueueIsNotCharged(t *testing.T) {
	const wait = 30 * time.Millisecond
	c, _ := start(t, sim.Config{Quotas: sim.QuotaByRequests, StoreTimes: true})
	c.Do(func(w *sim.World) {
		w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 1000, BurstLimit: 1000})
		w.SetUnitCosts(ports.UnitCosts{Read: 2, ReadCPU: 1})
	})
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithResourceGroup("g"))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	get := func() (cost tikvx.Cost) {
		snap, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		_, err = snap.With(tikvx.ReportCost(&cost)).Get(t.Context(), []byte("k"))
		require.ErrorIs(t, err, tikvx.ErrNotFound)
		return cost
	}
	cost := get()
	require.Positive(t, cost.Store)
	require.InDelta(t, 2+cost.Store.Seconds()*1000, cost.RequestUnits, 1e-6)

	c.Do(func(w *sim.World) {
		for id := range ports.StoreID(3) {
			w.QueueReads(id+1, wait)
		}
	})
	cost = get()
	require.GreaterOrEqual(t, cost.Queued, wait)
	require.InDelta(t, 2, cost.RequestUnits, 1e-6)
}

// countedStream counts the streams that are read to a normal end.
type countedStream struct {
	grpc.ClientStream
	ended *atomic.Int64
}

func (s countedStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if errors.Is(err, io.EOF) {
		s.ended.Add(1)
	}
	return err
}

// A client cancels none of its streams for tokens, including the last one, with which Close returns its share.
func TestTokenStreamsEndInOrder(t *testing.T) {
	c, _ := start(t, sim.Config{})
	c.Do(func(w *sim.World) {
		w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 1000, BurstLimit: 1000})
	})
	var opened, ended atomic.Int64
	count := grpc.WithChainStreamInterceptor(func(
		ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, next grpc.Streamer,
		opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		s, err := next(ctx, d, cc, method, opts...)
		if err != nil || !strings.HasSuffix(method, "/AcquireTokenBuckets") {
			return s, err
		}
		opened.Add(1)
		return countedStream{s, &ended}, nil
	})
	db, err := tikvx.Open(t.Context(), []string{c.PD()},
		tikvx.WithResourceGroup("g"), app.WithDialOptions(app.DialOptions{PD: []grpc.DialOption{count}}))
	require.NoError(t, err)
	require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
		return tx.Put([]byte("k"), []byte("v"))
	}))
	require.NoError(t, db.Close(t.Context()))
	require.NotZero(t, opened.Load())
	require.Equal(t, opened.Load(), ended.Load(), "the other streams were cancelled")
}
