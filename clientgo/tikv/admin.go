package tikv

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/convert"
)

// DeleteRange destroys all versions and locks in [start, end) outside any transaction, in up to concurrency regions at
// a time. It returns the number of regions that it has finished. See [tikvx.Admin.DeleteRange].
//
// As in client-go, the call ignores locks outside the range; see [tikvx.SkipLockScan]. If a transaction had keys both
// inside and outside the range, and some are still locked, its committed writes outside the range can be lost. For such
// a range, call [tikvx.Admin.DeleteRange] instead.
//
// An empty end means no upper bound. Two empty bounds outside a keyspace are an error, and so is a concurrency below 1.
// In client-go, a call with such arguments does not complete either. On a mock store two empty bounds delete every key,
// as in client-go.
func (s *KVStore) DeleteRange(
	ctx context.Context, start, end []byte, concurrency int,
) (completedRegions int, err error) {
	switch {
	case convert.EmptyRange(start, end):
		return 0, nil
	case len(start) == 0 && len(end) == 0 && s.client.DB.Keyspace() == "" && s.mock == nil:
		return 0, errNoBounds
	case concurrency < 1:
		return 0, errNoConcurrency
	}
	const maxParallel = 64
	report, err := s.client.DB.Admin().DeleteRange(ctx, tikvx.KeyRange{Start: start, End: end},
		tikvx.Parallel(min(concurrency, maxParallel)), tikvx.SkipLockScan())
	return report.Regions, convert.Error(ctx, err)
}

var (
	errNoBounds      = errors.New("both bounds of the range are empty; nothing was deleted")
	errNoConcurrency = errors.New("the concurrency is below 1; nothing was deleted")
)

// UnsafeDestroyRange has the effect of [KVStore.DeleteRange], and the same danger for keys outside the range. Unlike in
// client-go, it goes through Raft, so a store that is down does not keep the keys.
func (s *KVStore) UnsafeDestroyRange(ctx context.Context, start, end []byte) error {
	const concurrency = 8
	_, err := s.DeleteRange(ctx, start, end, concurrency)
	return err
}

// GCOpt is an option of [KVStore.GC].
type GCOpt func()

// WithConcurrency is ignored. GC resolves the locks of eight regions at a time, which is client-go's default.
func WithConcurrency(regions int) GCOpt { return func() {} }

// GC lets the stores drop the versions that no snapshot at or after safePoint can see, and returns the new safe point.
//
// Unlike in client-go, GC first gives readers time to learn of the new safe point, so that an older read fails instead
// of missing versions. The call therefore takes at least 100 s if the safe point moves. GC does not move the safe point
// past a GC barrier, and fails in a cluster in which TiDB runs GC. See [tikvx.Admin.GC].
//
// On the mock store of package testutils, GC returns at once and drops no version, as in client-go.
func (s *KVStore) GC(ctx context.Context, safePoint uint64, opts ...GCOpt) (newSafePoint uint64, err error) {
	ctx, release := s.client.UntilClose(ctx)
	defer release()
	state, err := s.client.DB.Admin().GCState(ctx)
	if recorder, isMock := s.mock.(safePointRecorder); isMock && err == nil {
		return recorder.UpdateGCSafePoint(ctx, safePoint)
	}
	if err != nil || safePoint <= uint64(state.SafePoint) {
		return uint64(state.SafePoint), convert.Error(ctx, err)
	}
	report, err := s.client.DB.Admin().GC(ctx, 0, tikvx.UpTo(tikvx.Timestamp(safePoint)))
	return uint64(report.SafePoint), convert.Error(ctx, err)
}
