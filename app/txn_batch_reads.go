package app

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/internal/drive"
)

// sharedReads caches what the runs of a round have read from its snapshot, and lets them share a read in flight. Safe
// for concurrent use.
type sharedReads struct {
	mu   sync.Mutex
	keys map[string]*sharedRead
	// size is the total size of the known values.
	size int
	// waiters has all runs that have waited for a read. None waits once isImpatient is set.
	waiters     []drive.Waiter
	isImpatient bool
}

// sharedRead is the read of one key. A known value is nil if the key is absent.
type sharedRead struct {
	isInFlight, isKnown bool
	value               []byte
	waiters             []drive.Waiter
}

// maxSharedReadBytes limits the values that a round caches.
const maxSharedReadBytes = 16 << 20

// read returns copies of the stored pairs of sorted keys. It requests the keys that no other run is reading, and then
// waits for the rest. If that wait fails, it requests those too.
func (s *sharedReads) read(ctx context.Context, op string, from *Snapshot, sorted [][]byte) (pairs Pairs, _ error) {
	for mayWait := true; len(sorted) > 0; mayWait = false {
		cached, missing, awaited := s.claim(sorted, mayWait)
		fetched, err := s.fetch(ctx, op, from, missing)
		if err != nil {
			return nil, err
		}
		for _, k := range awaited {
			s.await(ctx, from.client.driver, k)
		}
		pairs, sorted = mergePairs(pairs, mergePairs(cached, fetched)), awaited
	}
	return pairs, nil
}

// claim returns the cached pairs of keys, the keys that the caller must fetch, and those that it may wait for.
func (s *sharedReads) claim(keys [][]byte, mayWait bool) (cached Pairs, missing, awaited [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys == nil {
		s.keys = map[string]*sharedRead{}
	}
	for _, k := range keys {
		switch read := s.keys[string(k)]; {
		case read == nil:
			s.keys[string(k)], missing = &sharedRead{isInFlight: true}, append(missing, k)
		case read.value != nil:
			cached = append(cached, KV{Key: bytes.Clone(k), Value: bytes.Clone(read.value)})
		case read.isKnown:
		case read.isInFlight && mayWait:
			awaited = append(awaited, k)
		default:
			missing = append(missing, k)
		}
	}
	return cached, missing, awaited
}

// fetch requests sorted keys from the stores. A single key is a get, which can share a request with those of other
// runs.
func (s *sharedReads) fetch(ctx context.Context, op string, from *Snapshot, keys [][]byte) (pairs Pairs, err error) {
	if len(keys) == 0 {
		return nil, nil
	}
	err = errUnwound
	defer func() { s.publish(keys, pairs, err == nil) }()
	if len(keys) > 1 {
		return from.batchGet(ctx, op, slices.Clone(keys))
	}
	switch value, err := from.get(ctx, op, keys[0]); {
	case err == nil:
		return Pairs{{Key: bytes.Clone(keys[0]), Value: value}}, nil
	case !errors.Is(err, ErrNotFound):
		return nil, err
	}
	return nil, nil
}

// publish stores the result of a fetch, and wakes the runs that wait for it.
func (s *sharedReads) publish(keys [][]byte, pairs Pairs, succeeded bool) {
	var waiters []drive.Waiter
	s.mu.Lock()
	for _, k := range keys {
		read := s.keys[string(k)]
		waiters, read.waiters, read.isInFlight = append(waiters, read.waiters...), nil, false
		if value, err := pairs.Get(k); succeeded && !read.isKnown && s.size+len(value) <= maxSharedReadBytes {
			read.isKnown, s.size = true, s.size+len(value)
			if err == nil {
				read.value = nonNil(bytes.Clone(value))
			}
		}
	}
	s.mu.Unlock()
	for _, w := range waiters {
		w.Wake()
	}
}

// await waits while another run is reading a key, until ctx is done or stopWaiting is called.
func (s *sharedReads) await(ctx context.Context, d *drive.Driver, key []byte) {
	var w drive.Waiter
	for ctx.Err() == nil {
		s.mu.Lock()
		read := s.keys[string(key)]
		waits := read.isInFlight && !s.isImpatient
		if waits && w == nil {
			w = d.NewWaiter()
			read.waiters, s.waiters = append(read.waiters, w), append(s.waiters, w)
		}
		s.mu.Unlock()
		if !waits {
			return
		}
		w.Wait(ctx)
	}
}

// stopWaiting makes each run request the keys by itself that are not known yet.
func (s *sharedReads) stopWaiting() {
	s.mu.Lock()
	waiters := s.waiters
	s.waiters, s.isImpatient = nil, true
	s.mu.Unlock()
	for _, w := range waiters {
		w.Wake()
	}
}

// known removes the keys from a list that are not cached.
func (s *sharedReads) known(keys [][]byte) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(keys, func(k []byte) bool {
		read := s.keys[string(k)]
		return read == nil || !read.isKnown
	})
}
