package calls

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
)

// change changes all keys, and returns a timestamp before that commit and one after it.
func (t *Target) change(ctx context.Context) (before, after ports.Timestamp, err error) {
	if before, err = t.db.Timestamp(ctx); err != nil {
		return 0, 0, err
	}
	if err = t.fill(ctx, changed); err != nil {
		return 0, 0, err
	}
	after, err = t.db.Timestamp(ctx)
	return before, after, err
}

// watchable reports whether a watch accepts r. Outside keyspaces, it rejects the keys that begin with "r".
func (t *Target) watchable(r app.KeyRange) bool {
	return t.Keyspace || !r.Overlaps(app.PrefixRange([]byte("r")))
}

// expectChanges checks that the batches up to the timestamp through change each key of r once.
func (t *Target) expectChanges(
	r app.KeyRange, batches iter.Seq2[app.WatchBatch, error], through ports.Timestamp,
) error {
	var keys []string
	for batch, err := range batches {
		if !t.watchable(r) {
			return expectError(err, app.ErrMisuse)
		}
		if err != nil {
			return err
		}
		for _, c := range batch.Changes {
			keys = append(keys, string(c.Key))
		}
		if batch.Through >= through {
			break
		}
	}
	slices.Sort(keys)
	return t.expectKeys(r, keys)
}

func watch(ctx context.Context, t *Target, r app.KeyRange) error {
	before, after, err := t.change(ctx)
	return then(err, func() error { return t.expectChanges(r, t.db.Watch(ctx, r, before), after) })
}

func follow(ctx context.Context, t *Target, r app.KeyRange) error {
	_, after, err := t.change(ctx)
	return then(err, func() error { return t.expectChanges(r, t.db.Follow(ctx, r, 0), after) })
}

// quietWait is how long WaitForChange waits in a range without keys.
const quietWait = time.Second

func waitForChange(ctx context.Context, t *Target, r app.KeyRange) error {
	before, after, err := t.change(ctx)
	if err != nil {
		return err
	}
	quiet := len(t.keysIn(r)) == 0
	if quiet {
		var cancel context.CancelFunc
		ctx, cancel = t.WithTimeout(ctx, quietWait)
		defer cancel()
	}
	ts, err := t.db.WaitForChange(ctx, r, before)
	switch {
	case !t.watchable(r) || r.Empty():
		return expectError(err, app.ErrMisuse)
	case quiet:
		return expectError(err, context.DeadlineExceeded)
	case ts <= before || ts > after:
		return errors.Join(fmt.Errorf("the change at %d is not between %d and %d", ts, before, after), err)
	}
	return err
}

// runFeed runs a feed until it has applied the existing pairs. Its key lies outside r, unless r has both candidates.
func runFeed(ctx context.Context, t *Target, r app.KeyRange) error {
	key := []byte("\x00\x01")
	if r.Contains(key) {
		key = []byte("\xff\x01")
	}
	err := feed.Start(ctx, t.db, key, r, feed.Options{Existing: true})
	if !t.watchable(r) || r.Empty() || r.Contains(key) {
		err = expectError(err, app.ErrMisuse)
	}
	if err != nil {
		return err
	}
	keys := map[string]bool{}
	apply := func(_ context.Context, _ *app.Txn, changes []app.Change) error {
		for _, c := range changes {
			keys[string(c.Key)] = true
		}
		return nil
	}
	for wait, position := quietWait/10, ports.Timestamp(0); position == 0; wait *= 2 {
		limited, cancel := t.WithTimeout(ctx, wait)
		err := feed.Run(limited, t.db, key, r, apply, feed.Options{Existing: true})
		cancel()
		if !t.watchable(r) || r.Empty() || r.Contains(key) {
			return expectError(err, app.ErrMisuse)
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		err = t.db.View(ctx, func(ctx context.Context, s *app.Snapshot) (err error) {
			position, err = feed.Position(ctx, s, key)
			return err
		})
		if err != nil && !errors.Is(err, app.ErrNotFound) {
			return err
		}
	}
	return errors.Join(t.expectKeys(r, slices.Sorted(maps.Keys(keys))), feed.Retire(ctx, t.db, key))
}
