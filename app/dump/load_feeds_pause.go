package dump

import (
	"context"
	"errors"
	"sync"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/app/internal/feedfind"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
)

// A load writes a feed's position and its effects in different transactions, so a step of the feed between them would
// count changes twice. The load therefore first replaces the record by [feedrecord.Restoring], and writes the dump's
// record last. If the load fails, the feed cannot run until another load succeeds.

// pausedFeeds maps the key of each paused feed to the record with which it resumes. Safe for concurrent use.
type pausedFeeds struct {
	// keys does not change while pairs are written.
	keys    map[string]bool
	mu      sync.Mutex
	records map[string][]byte
}

// holdBack reports whether p is the record of a paused feed, and keeps it if so.
func (f *pausedFeeds) holdBack(p *dumpfile.Pair) bool {
	if !f.keys[string(p.Key)] || p.Expires == dumpfile.Gone {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.records[string(p.Key)] = append([]byte(nil), p.Value...)
	return true
}

// withPausedFeeds calls write while the feeds are paused that the load restores.
func (l *loader) withPausedFeeds(ctx context.Context, in *input, write func() error) error {
	f := &l.paused
	f.keys, f.records = map[string]bool{}, map[string][]byte{}
	overwrites := (l.opts.Replace || l.opts.Overwrite) && !l.opts.Atomic && in.header != nil
	for _, feed := range in.feeds {
		if overwrites && feed.Home == feedfind.HomeOf(l.db) && l.report.Range.Contains([]byte(feed.Key)) {
			f.keys[string(feed.Key)] = true
		}
	}
	for key := range f.keys {
		if err := l.updateFeed(ctx, key, f.pause); err != nil {
			return err
		}
	}
	if err := write(); err != nil {
		return err
	}
	for key := range f.records {
		if err := l.updateFeed(ctx, key, f.resume); err != nil {
			return err
		}
	}
	return nil
}

// pause keeps the stored record, since a load does not write one that it has found equal to the dump's.
func (f *pausedFeeds) pause(key string, stored []byte) []byte {
	if _, isRecord := feedrecord.Decode(stored); isRecord {
		f.records[key] = stored
	}
	return []byte(feedrecord.Restoring)
}

func (f *pausedFeeds) resume(key string, _ []byte) []byte { return f.records[key] }

// updateFeed replaces the value of a feed's key, which is nil if the key is absent. It waits for a step in progress.
func (l *loader) updateFeed(ctx context.Context, key string, next func(key string, stored []byte) []byte) error {
	return l.commit(ctx, maxAttempts, func(bool) (putCount, error) {
		return putCount{}, l.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			stored, err := tx.GetForUpdate(ctx, []byte(key))
			if err != nil && !errors.Is(err, app.ErrNotFound) {
				return err
			}
			return tx.Put([]byte(key), next(key, stored))
		}, app.Pessimistic())
	})
}
