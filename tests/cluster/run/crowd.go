package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"
)

// The counter key and the seats' prefix of [runCrowd]. They lie in different regions of an empty unistore.
const crowdCount, crowdSeats = "crowd/count", "x/crowd/"

// runCrowd checks that contending serializable writers all commit within the default timeout. The writers start at
// once. Each counts the seats, takes one, and writes the count to a common key in another region. If onTiKV is set,
// there are more writers, and runCrowd first splits the region between the count and the seats.
func runCrowd(ctx context.Context, client *tikvx.Client, onTiKV bool) error {
	writers := 8
	if onTiKV {
		writers = 50
		if _, err := client.Admin().SplitRegions(ctx, [][]byte{[]byte(crowdSeats)}); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, tikvx.DefaultTimeout)
	defer cancel()
	var all sync.WaitGroup
	var runs atomic.Int64
	errs, began := make([]error, writers), time.Now()
	for i := range writers {
		all.Go(func() {
			errs[i] = client.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				runs.Add(1)
				seats, err := listSeats(tx.Scan(ctx, tikvx.Prefix([]byte(crowdSeats)), tikvx.KeysOnly()))
				if err != nil {
					return err
				}
				return errors.Join(tx.Put([]byte(crowdCount), fmt.Append(nil, len(seats)+1)),
					tx.Put(fmt.Append([]byte(crowdSeats), i), []byte("taken")))
			}, tikvx.Serializable())
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("writers of a common key: %w", err)
	}
	logf("  %d writers of a common key: all commit in %v, with %d runs", writers,
		time.Since(began).Round(time.Millisecond), runs.Load())
	count, err := client.Get(ctx, []byte(crowdCount))
	if err == nil && string(count) != strconv.Itoa(writers) {
		return fmt.Errorf("%d writers of a common key have counted %s seats", writers, count)
	}
	return err
}
