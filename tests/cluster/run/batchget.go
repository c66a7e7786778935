package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// runBatchGets runs BatchGet on a set of keys while transactions overwrite the whole set. Most reads meet locks. Each
// read must return the values of a single transaction.
func runBatchGets(ctx context.Context, client *tikvx.Client, length time.Duration, sum *result) error {
	keys := make([][]byte, 60)
	for i := range keys {
		// The first letter spreads the keys over all regions.
		keys[i] = fmt.Appendf(nil, "%c/batch/%02d", 'a'+i%26, i)
	}
	until := time.Now().Add(length)
	var running sync.WaitGroup
	var writes, reads atomic.Int64
	failures := make(chan error, 8)
	for writer := range 2 {
		running.Go(func() {
			for n := 0; time.Now().Before(until); n++ {
				value := []byte(strconv.Itoa(2*n + writer))
				err := client.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
					for _, key := range keys {
						if err := tx.Put(key, value); err != nil {
							return err
						}
					}
					return nil
				})
				if err != nil {
					failures <- fmt.Errorf("write: %w", err)
					return
				}
				writes.Add(1)
			}
		})
	}
	for range 4 {
		running.Go(func() {
			for time.Now().Before(until) {
				if err := readTogether(ctx, client, keys); err != nil {
					failures <- fmt.Errorf("batch get: %w", err)
					return
				}
				reads.Add(1)
			}
		})
	}
	running.Wait()
	close(failures)
	for err := range failures {
		sum.violations = append(sum.violations, err.Error())
	}
	logf("  batch gets: %d during %d transactions that write the same %d keys", reads.Load(), writes.Load(), len(keys))
	if reads.Load() == 0 || writes.Load() == 0 {
		return errors.New("no batch get succeeded concurrently with writers")
	}
	return nil
}

func readTogether(ctx context.Context, client *tikvx.Client, keys [][]byte) error {
	return client.View(ctx, func(ctx context.Context, snap *tikvx.Snapshot) error {
		pairs, err := snap.BatchGet(ctx, keys)
		if err != nil {
			return err
		}
		first, _ := pairs.Get(keys[0])
		for _, key := range keys {
			if value, _ := pairs.Get(key); !bytes.Equal(value, first) {
				return fmt.Errorf("%q is %q, but the first key is %q", key, value, first)
			}
		}
		return nil
	})
}
