package backup

import (
	"context"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/rawprefix"
)

// Outside keyspaces, a write of a key that begins with "r" ends the change feed of its whole region. If each scan that
// would resume the feed meets another such write, the position stands still until these keys get their own region.

const (
	// splitTimeout limits a split, and splitBackoff is the time after it in which stalls are ignored.
	splitTimeout = 20 * time.Second
	splitBackoff = 15 * time.Second

	splitDone = `writes of keys that begin with "r" stalled the backup, so it has split their region at "r" and "s"; ` +
		"PD may merge the regions again"
	splitFailed = `writes of keys that begin with "r" stall the backup, and it cannot split their region`
)

// startSplitter returns a context for watches. Until ctx ends, a task splits the region whenever writes of keys that
// begin with "r" stall one of these watches.
func (r *runner) startSplitter(ctx context.Context, tasks *sync.WaitGroup) context.Context {
	ctx, stalls := rawprefix.WithStalls(ctx)
	clientaccess.Of(r.db).Driver().Go(tasks, func() {
		var next time.Time
		for {
			select {
			case <-ctx.Done():
				return
			case <-stalls:
			}
			if time.Now().After(next) {
				r.splitRawPrefix(ctx)
				next = time.Now().Add(splitBackoff)
			}
		}
	})
	return ctx
}

func (r *runner) splitRawPrefix(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, splitTimeout)
	defer cancel()
	_, err := r.db.Admin().SplitRegions(limited, [][]byte{[]byte("r"), []byte("s")})
	if err == nil {
		r.log.Info(splitDone)
	} else if ctx.Err() == nil {
		r.log.Warn(splitFailed, "run", "tikvx split r s", "error", err)
	}
}
