package backup

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/app/internal/feedfind"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
	"github.com/tikvx/tikvx/ports"
)

// Each segment lists the feeds of package app/feed, as a base does, so that the export of any moment can list them.

const (
	// feedsTimeout limits how long the search for feeds delays a segment. feedsBackoff is the pause after a failure.
	feedsTimeout = 5 * time.Second
	feedsBackoff = time.Minute
)

// listedFeeds has the feeds that the next segment lists.
type listedFeeds struct {
	feeds []feedrecord.Feed
	// retryAt is the earliest time of the next search.
	retryAt time.Time
}

// listFeeds finds the feeds as of a timestamp. A feed's key may lie in an unavailable region outside the backup's
// range, which must not stop the backup. After a failure, segments therefore repeat the previous list.
func (r *runner) listFeeds(ctx context.Context, at ports.Timestamp) {
	if time.Now().Before(r.listed.retryAt) {
		return
	}
	feeds, err := feedfind.Touching(ctx, r.db, at, r.keys, feedsTimeout)
	if err == nil {
		r.listed.feeds = feeds
	} else if ctx.Err() == nil {
		r.listed.retryAt = time.Now().Add(feedsBackoff)
		r.log.Warn("the feeds cannot be read, so a restore elsewhere may not check the newest ones", "error", err)
	}
}

// feedsAt returns the feeds that the folder's segment with a timestamp lists.
func (f *folder) feedsAt(ctx context.Context, at ports.Timestamp) (feeds []feedrecord.Feed, err error) {
	for _, s := range f.segments {
		if s.has(at) {
			err = f.read(ctx, s, func(r *fileReader) error {
				feeds = r.feeds
				return nil
			})
			break
		}
	}
	return feeds, err
}
