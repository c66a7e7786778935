package guide

import (
	"context"
	"strconv"
	"sync"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/feed"
)

var (
	files     = tikvx.PrefixRange([]byte("file/"))
	totalSize = []byte("total-size")
)

// keepTotalSize keeps the total size of all files in one key, until ctx ends or the feed fails.
func keepTotalSize(ctx context.Context, db *tikvx.Client) error {
	apply := func(ctx context.Context, tx *tikvx.Txn, changes []tikvx.Change) error {
		total, err := parseCounter(tx.Get(ctx, totalSize)) // 0 for an absent key
		if err != nil {
			return err
		}
		for _, c := range changes {
			total += len(c.Value) - len(c.Previous)
		}
		return tx.Put(totalSize, []byte(strconv.Itoa(total)))
	}
	return feed.Run(ctx, db, []byte("feed/total-size"), files, apply, feed.Options{Existing: true})
}

// searchIndex stands for a system outside the cluster, such as a search engine.
type searchIndex struct {
	mu sync.Mutex
	// latest has the newest change of each key. It keeps deletes too, or a late repeat would bring their keys back.
	latest map[string]tikvx.Change
}

// apply is a feed's function. It ignores a change unless that is newer than the key's last one.
func (s *searchIndex) apply(_ context.Context, _ *tikvx.Txn, changes []tikvx.Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range changes {
		if c.CommitTS > s.latest[string(c.Key)].CommitTS {
			s.latest[string(c.Key)] = c
		}
	}
	return nil
}
