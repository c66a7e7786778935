package clientgo_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/txnkv"
)

// visit is a function of a program for client-go. It counts a visit, and returns the total.
func visit(ctx context.Context, c *txnkv.Client) (int, error) {
	txn, err := c.Begin()
	if err != nil {
		return 0, err
	}
	value, err := get(ctx, txn, "visits")
	if tikverr.IsErrNotFound(err) {
		value = "0"
	} else if err != nil {
		return 0, err
	}
	n, err := strconv.Atoi(value)
	if err != nil {
		return 0, err
	}
	if err := txn.Set([]byte("visits"), fmt.Append(nil, n+1)); err != nil {
		return 0, err
	}
	return n + 1, txn.Commit(ctx)
}

func TestOldCodeUnderFaults(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
		testutils.Simulate(w)
		client, err := txnkv.NewClient(nil) // the endpoints are ignored
		w.NoErr(err)
		counted, unknown := 0, 0
		for i := range 3 {
			w.Go(fmt.Sprint("visitor-", i), func(ctx context.Context) error {
				for range 5 {
					call, cancel := context.WithTimeout(ctx, time.Second)
					_, err := visit(call, client)
					cancel()
					if err == nil {
						counted++
					} else if tikverr.IsErrorUndetermined(err) {
						unknown++
					}
				}
				return nil
			})
		}
		w.Wait()
		n, err := visit(w.Context(), client)
		w.NoErr(err)
		if n < counted+1 || n > counted+unknown+1 {
			w.Errorf("%d visits, of which %d were counted and %d are unknown", n-1, counted, unknown)
		}
	})
}
