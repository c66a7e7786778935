package guide

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/tuple"
)

const (
	// maxDowntime is the age of a position at which its GC barrier expires. While a feed is stopped or failing, the whole
	// cluster keeps its old versions for that long.
	maxDowntime = 24 * time.Hour
	// feedStep is the number of changes after which a feed starts a new transaction.
	feedStep = 100
)

var (
	positions = tuple.Of1[string](tuple.New("feed")) // name → position

	errOvertaken   = errors.New("another process has moved the feed's position")
	errOwnPosition = errors.New("the feed's range contains its own position")
)

// feed applies each change of a range exactly once and in commit order, from its first run on.
//
// To start a feed anew or to retire it, stop it, and delete its key in positions and its barrier.
type feed struct {
	db *tikvx.Client
	// name also names the GC barrier, so it must be unique in the cluster, across all keyspaces.
	name    string
	watched tikvx.KeyRange
	// options configure the watch. A commit whose old and new values exceed 64 MiB needs a larger tikvx.WatchBuffer.
	options []tikvx.WatchOption
	// apply writes the effect of a change with tx, outside the watched range. It can be called again for the same change,
	// so it must have no other effects. All changes of one commit are applied in one transaction, and must fit into it.
	// An error stops the feed before that transaction, so return nil for a change that should be skipped.
	apply func(ctx context.Context, tx *tikvx.Txn, c tikvx.Change) error
}

// run applies changes until ctx ends or a call fails. After an error, wait a moment and call it again. If it keeps
// failing with ErrTooOld, GC has passed the position, and changes are lost.
//
// Concurrent runs are safe, but make each other fail with errOvertaken. Use a lease to run one at a time.
func (f feed) run(ctx context.Context) error {
	position, err := f.start(ctx)
	if err != nil {
		return err
	}
	if err := f.protect(ctx, position); err != nil {
		return err
	}
	protected := position
	for batch, err := range f.db.Watch(ctx, f.watched, position, f.options...) {
		if err != nil {
			return err
		}
		// The position and the barrier also advance while the range is idle, or they would hold back GC.
		isDue := batch.Through.Time().Sub(protected.Time()) >= time.Minute
		if len(batch.Changes) == 0 && !isDue {
			continue
		}
		if err := f.applyBatch(ctx, position, batch); err != nil {
			return err
		}
		position = batch.Through
		if isDue {
			if err := f.protect(ctx, position); err != nil {
				return err
			}
			protected = position
		}
	}
	return nil
}

// start returns the stored position. The first run stores the current time.
func (f feed) start(ctx context.Context) (position tikvx.Timestamp, err error) {
	if f.watched.Contains(positions.Key(f.name)) {
		return 0, errOwnPosition
	}
	err = f.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) (err error) {
		position, err = f.lockPosition(ctx, tx)
		if !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		position = tx.StartTS()
		return f.savePosition(tx, position)
	}, tikvx.Pessimistic())
	return position, err
}

// protect keeps GC from passing a position. Store the position first, so that the barrier is never ahead of it.
func (f feed) protect(ctx context.Context, position tikvx.Timestamp) error {
	now, err := f.db.Timestamp(ctx)
	ttl := position.Time().Add(maxDowntime).Sub(now.Time())
	if err != nil || ttl < time.Second {
		return err
	}
	return f.db.Admin().SetBarrier(ctx, tikvx.Barrier{Name: "feed-" + f.name, TS: position, TTL: ttl})
}

// applyBatch applies a batch in steps, because the backlog after a restart can be too large for one transaction. A
// position is a timestamp, so a step never ends between two changes that have the same commit timestamp. If a step with
// several commits fails, it may have been too large or too slow, so the rest is applied one commit at a time.
func (f feed) applyBatch(ctx context.Context, from tikvx.Timestamp, batch tikvx.WatchBatch) error {
	changes, step := batch.Changes, feedStep
	for {
		n, to := min(step, len(changes)), batch.Through
		for n < len(changes) && changes[n].CommitTS == changes[n-1].CommitTS {
			n++
		}
		if n < len(changes) {
			to = changes[n-1].CommitTS
		}
		switch err := f.advance(ctx, from, to, changes[:n]); {
		case err != nil && n > 0 && changes[0].CommitTS != changes[n-1].CommitTS:
			step = 1
		case err != nil || n == len(changes):
			return err
		default:
			from, changes = to, changes[n:]
		}
	}
}

// advance commits the effects of changes together with the new position.
func (f feed) advance(ctx context.Context, from, to tikvx.Timestamp, changes []tikvx.Change) error {
	return f.db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if stored, err := f.lockPosition(ctx, tx); err != nil {
			return err
		} else if stored != from {
			return errOvertaken
		}
		for _, c := range changes {
			if err := f.apply(ctx, tx, c); err != nil {
				return err
			}
		}
		return f.savePosition(tx, to)
	}, tikvx.Pessimistic())
}

func (f feed) lockPosition(ctx context.Context, tx *tikvx.Txn) (tikvx.Timestamp, error) {
	value, err := tx.GetForUpdate(ctx, positions.Key(f.name))
	if err != nil {
		return 0, err
	}
	position, err := strconv.ParseUint(string(value), 10, 64)
	return tikvx.Timestamp(position), err
}

func (f feed) savePosition(tx *tikvx.Txn, position tikvx.Timestamp) error {
	return tx.Put(positions.Key(f.name), strconv.AppendUint(nil, uint64(position), 10))
}
