package dump

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/raw"
)

// A raw request without a response can arrive at any later time, and undo newer writes. It names the version of its
// region, which a store checks when it proposes the write and when it applies it (tikv: components/raftstore
// store/fsm/apply.rs: exec_raft_cmd). Each split and merge raises that version. Once the region of the request's keys
// has a higher version, the request is fenced: it has been applied already, or never will be.

// PD learns of a region's version with a delay, at the latest with the heartbeat of each minute.
const (
	versionPollInterval = 200 * time.Millisecond
	maxVersionPolls     = 500
)

var (
	errNoSplitKey    = errors.New("it has room for only one key")
	errVersionBehind = errors.New("PD does not know its current version")
)

// fence returns nil once none of the requests can take effect any more. If ctx ends, it goes on for cleanupTimeout,
// because a late request would also outlast a repetition of the load.
func (l *loader) fence(ctx context.Context, late []raw.LateWrite) error {
	fenceAll := func(ctx context.Context) (err error) {
		for failures := 0; len(late) > 0 && failures < maxAttempts; {
			switch err = l.raiseVersion(ctx, late[0]); {
			case err == nil:
				late = late[1:]
			case ctx.Err() != nil || !errors.Is(err, app.ErrUnavailable):
				return err
			default:
				failures++
			}
		}
		return err
	}
	if err := fenceAll(ctx); err == nil || ctx.Err() == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return fenceAll(ctx)
}

// raiseVersion splits the region of a request, unless it has changed since. The split key depends only on the region,
// so all requests that were lost in it cause one split.
func (l *loader) raiseVersion(ctx context.Context, late raw.LateWrite) error {
	for range maxVersionPolls {
		region, err := l.regionOf(ctx, late.Key)
		if err != nil || region.Epoch.Version > late.Version {
			return err
		}
		if region.Epoch.Version == late.Version {
			at, ok := splitKeyOf(region.Range)
			if !ok {
				return errNoSplitKey
			}
			parts, err := l.admin().SplitRegions(ctx, [][]byte{at})
			if err != nil || len(parts) > 0 && parts[0].Epoch.Version > late.Version {
				return err
			}
		}
		if err := clientaccess.Of(l.db).Driver().Sleep(ctx, versionPollInterval); err != nil {
			return cmp.Or(callerr.ContextError(ctx, "load"), err)
		}
	}
	return errVersionBehind
}

// regionOf returns the region of a key, as far as PD knows it.
func (l *loader) regionOf(ctx context.Context, k []byte) (app.Region, error) {
	for region, err := range l.admin().Regions(ctx, app.KeyRange{Start: k, End: key.Next(k)}) {
		return region, err
	}
	return app.Region{}, nil
}

// splitKeyOf returns a key strictly inside a range, if there is one. It halves the range at the first byte that allows
// it, so that both parts can be split again. Such a key also does not extend the range's start: if that looks like an
// encoded key, TiKV would take the rest for a timestamp and drop it (coprocessor/split_observer.rs).
func splitKeyOf(r app.KeyRange) (at []byte, ok bool) {
	for i, bounded := 0, len(r.End) > 0; ; i++ {
		low, high := 0, 256
		if i < len(r.Start) {
			low = int(r.Start[i])
		}
		if bounded && i == len(r.End) { // the end is the start followed by zeros
			return key.Next(r.Start), len(r.End) > len(r.Start)+1
		}
		if bounded {
			high = int(r.End[i])
		}
		if high-low > 1 {
			return append(at, byte((low+high)/2)), true
		}
		at, bounded = append(at, byte(low)), bounded && high == low
	}
}
