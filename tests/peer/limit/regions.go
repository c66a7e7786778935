package main

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	pd "github.com/tikv/pd/client"
)

// retryTimeout limits how long an operation retries region errors. retryBackoff is the delay between attempts.
const (
	retryTimeout = 10 * time.Second
	retryBackoff = 10 * time.Millisecond
)

// region is a region with the connection to its leader.
type region struct {
	// end is the region's exclusive end key, or nil for the last region.
	end    []byte
	header *kvrpcpb.Context
	leader *batchStream
}

// regionCache holds all regions. It is reloaded as a whole after a region error, such as one caused by a split or a
// leader transfer.
type regionCache struct {
	client pd.Client
	// raw is set for raw keys, which PD stores without an encoding.
	raw   bool
	table atomic.Pointer[[]region]

	mu      sync.Mutex
	streams map[string]*batchStream
}

// try calls attempt with the region of key. It retries region errors for up to retryTimeout.
func (r *regionCache) try(ctx context.Context, key []byte, attempt func(*region) (*errorpb.Error, error)) error {
	var deadline time.Time
	for {
		table := r.table.Load()
		regionErr, err := attempt(find(*table, key))
		switch {
		case err != nil || regionErr == nil:
			return err
		case !deadline.IsZero() && time.Now().After(deadline):
			return fmt.Errorf("refused: %v", regionErr)
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(retryTimeout)
		} else {
			time.Sleep(retryBackoff) // PD learns of a new region slightly later than clients do
		}
		if err := r.reload(ctx, table); err != nil {
			return err
		}
	}
}

// find returns the region of a key.
func find(table []region, key []byte) *region {
	i, found := slices.BinarySearchFunc(table, key, func(at region, key []byte) int {
		if at.end == nil {
			return 1
		}
		return bytes.Compare(at.end, key)
	})
	if found {
		i++
	}
	return &table[i]
}

// reload loads all regions from PD, unless another caller has already replaced old.
func (r *regionCache) reload(ctx context.Context, old *[]region) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.table.Load() != old {
		return nil
	}
	var table []region
	deadline := time.Now().Add(retryTimeout)
	for next := []byte{}; next != nil; {
		found, err := r.client.GetRegion(ctx, next)
		if err != nil {
			return err
		}
		if found == nil || found.Leader == nil { // the two halves of a split report to PD separately
			if time.Now().After(deadline) {
				return fmt.Errorf("PD knows no leader for %x", next)
			}
			time.Sleep(retryBackoff)
			continue
		}
		leader, err := r.connect(ctx, found.Leader.GetStoreId())
		if err != nil {
			return err
		}
		next = found.Meta.EndKey
		if len(next) == 0 {
			next = nil
		}
		end := next
		if !r.raw {
			end = decode(next)
		}
		table = append(table, region{end: end, leader: leader, header: &kvrpcpb.Context{
			RegionId: found.Meta.Id, RegionEpoch: found.Meta.RegionEpoch, Peer: found.Leader,
		}})
	}
	r.table.Store(&table)
	return nil
}

// connect returns the stream to a store. All regions led by that store share it.
func (r *regionCache) connect(ctx context.Context, id uint64) (*batchStream, error) {
	store, err := r.client.GetStore(ctx, id)
	if err != nil {
		return nil, err
	}
	address := store.GetAddress()
	if r.streams[address] == nil {
		l, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		r.streams[address] = l
	}
	return r.streams[address], nil
}

// groupSize is the number of key bytes in each group of the memcomparable encoding.
const groupSize = 8

// decode returns the key of a region bound. PD stores it in memcomparable form: groups of eight bytes, each followed by
// 0xFF minus the number of padding bytes. nil stays nil.
func decode(encoded []byte) []byte {
	var key []byte
	for len(encoded) > groupSize {
		n := max(0, groupSize-int(0xFF-encoded[groupSize]))
		key = append(key, encoded[:n]...)
		encoded = encoded[groupSize+1:]
	}
	return key
}
