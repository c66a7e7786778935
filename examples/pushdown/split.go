package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tikvx/tikvx"
)

// splitter splits regions of the table, to show that a query survives splits. An engine needs no such type.
type splitter struct {
	// admin belongs to a second client, so that the region cache of the queries does not learn of the splits.
	admin *tikvx.Admin
	rows  int64
	// bySize is true for stores that do not split on request, such as unistore.
	bySize bool
}

// split returns once the table has more regions.
func (s splitter) split(ctx context.Context) error {
	if s.bySize {
		return s.awaitSplit(ctx)
	}
	keys := make([][]byte, 4)
	for i := range keys {
		keys[i] = table.Key(rand.Int64N(s.rows))
	}
	_, err := s.admin.SplitRegions(ctx, keys)
	return err
}

func (s splitter) awaitSplit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	before, err := s.countRegions(ctx)
	for now := before; err == nil && now <= before; now, err = s.countRegions(ctx) {
		time.Sleep(100 * time.Millisecond)
	}
	if err != nil {
		return fmt.Errorf("wait for a split: %w", err)
	}
	return nil
}

func (s splitter) countRegions(ctx context.Context) (n int, _ error) {
	for _, err := range s.admin.Regions(ctx, table.Range()) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}
