//go:build overlay

package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestShop(t *testing.T) { simtest.Check(t, sim.Config{}, twoReplicas) }

func twoReplicas(w *simtest.World, db *tikvx.Client) {
	w.Host("shop-1", func(ctx context.Context) error { return serve(ctx, "--listen=:8080", "--peer=shop-2:8080") })
	w.Host("shop-2", func(ctx context.Context) error { return serve(ctx, "--listen=:8080", "--peer=shop-1:8080") })
	call := func(method string, replica int, path string) string {
		for attempt := 1; ; attempt++ {
			answer, err := request(w.Context(), method, fmt.Sprintf("http://shop-%d:8080%s", replica, path))
			w.Sometimes("a request succeeds at once", err == nil && attempt == 1)
			if err == nil {
				return answer
			}
			time.Sleep(time.Second)
		}
	}
	receipts := make([]string, 12)
	for buyer := range 4 {
		w.Go("buyer", func(context.Context) error {
			for i := buyer; i < len(receipts); i += 4 {
				receipts[i] = call("POST", 1+i/8, fmt.Sprint("/orders/", i))
			}
			return nil
		})
	}
	w.Go("inspector", func(context.Context) error {
		for _, item := range []string{"kettle", "lamp", "stove"} {
			require.Equal(w, "available", call("GET", 2, "/items/"+item))
			call("POST", 1, "/recalls/"+item)
			require.Equal(w, "recalled", call("GET", 2, "/items/"+item))
		}
		return nil
	})
	w.Wait()
	sold, err := db.Get(w.Context(), []byte(soldKey))
	w.NoErr(err)
	require.Equal(w, "12", string(sold), "items sold")
	for i, receipt := range receipts {
		require.NotContains(w, receipts[:i], receipt, "two orders have one receipt")
	}
}
