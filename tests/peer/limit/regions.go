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

// patience is how long an operation waits for a region that its store refuses, pause the time between two attempts.
const (
	patience = 10 * time.Second
	pause    = 10 * time.Millisecond
)

// region is a region with the connection to its leader.
type region struct {
	// end is the first key behind the region, nil when it is the last.
	end    []byte
	header *kvrpcpb.Context
	leader *loop
}

// regions knows where all keys are. The table is replaced as a whole when a store refuses a region, because it
// was split or its leader has moved.
type regions struct {
	client pd.Client
	table  atomic.Pointer[[]region]

	mu    sync.Mutex
	loops map[string]*loop
}

// try calls attempt with the region of a key until a store does not refuse the region.
func (r *regions) try(ctx context.Context, key []byte, attempt func(*region) (*errorpb.Error, error)) error {
	var end time.Time
	for {
		table := r.table.Load()
		refusal, err := attempt(find(*table, key))
		switch {
		case err != nil || refusal == nil:
			return err
		case !end.IsZero() && time.Now().After(end):
			return fmt.Errorf("refused: %v", refusal)
		}
		if end.IsZero() {
			end = time.Now().Add(patience)
		} else {
			time.Sleep(pause) // PD hears of a new region a moment later than its clients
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

// reload asks PD for the regions, unless that has been done since the caller took the table.
func (r *regions) reload(ctx context.Context, old *[]region) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.table.Load() != old {
		return nil
	}
	var table []region
	for next := encode(nil); next != nil; {
		found, err := r.client.GetRegion(ctx, next)
		if err != nil {
			return err
		}
		if found == nil || found.Leader == nil {
			return fmt.Errorf("PD knows no leader for %x", next)
		}
		leader, err := r.connect(ctx, found.Leader.GetStoreId())
		if err != nil {
			return err
		}
		next = found.Meta.EndKey
		if len(next) == 0 {
			next = nil
		}
		table = append(table, region{end: decode(next), leader: leader, header: &kvrpcpb.Context{
			RegionId: found.Meta.Id, RegionEpoch: found.Meta.RegionEpoch, Peer: found.Leader,
		}})
	}
	r.table.Store(&table)
	return nil
}

// connect returns the connection to a store, which all regions share that it leads.
func (r *regions) connect(ctx context.Context, id uint64) (*loop, error) {
	store, err := r.client.GetStore(ctx, id)
	if err != nil {
		return nil, err
	}
	address := store.GetAddress()
	if r.loops[address] == nil {
		l, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		r.loops[address] = l
	}
	return r.loops[address], nil
}

// groupSize is that of the groups in which a memcomparable key is written.
const groupSize = 8

// encode is the memcomparable form in which PD keeps keys: groups of eight bytes, each followed by 0xFF minus the
// number of padding bytes.
func encode(key []byte) []byte {
	var out []byte
	for {
		var group [groupSize + 1]byte
		n := copy(group[:groupSize], key)
		group[groupSize] = 0xFF - byte(groupSize-n)
		out = append(out, group[:]...)
		if n < groupSize {
			return out
		}
		key = key[groupSize:]
	}
}

// decode is the reverse of encode; nil stays nil.
func decode(encoded []byte) []byte {
	var key []byte
	for len(encoded) > groupSize {
		n := max(0, groupSize-int(0xFF-encoded[groupSize]))
		key = append(key, encoded[:n]...)
		encoded = encoded[groupSize+1:]
	}
	return key
}
