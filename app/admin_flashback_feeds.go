package app

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikvx/tikvx/app/internal/barriers"
	"github.com/tikvx/tikvx/app/internal/feedrecord"
	"github.com/tikvx/tikvx/core/key"
)

// IgnoreFeeds lets [Admin.Flashback] restore a feed's key without its effects, or its effects without its key. The feed
// must then be rebuilt; see docs/watches.md. [Admin.ResumeFlashback] needs the option again if the job has closed no
// region yet. Other calls ignore it.
func IgnoreFeeds() RangeOption { return ignoreFeeds{} }

type ignoreFeeds struct{}

func (ignoreFeeds) applyRange(s *rangeSettings) { s.ignoresFeeds = true }

// checkFeeds fails if the job would separate a feed from its effects, and otherwise sets the job's Splits.
//
// A flashback locks only the first key of each region until it commits, and a watch sees only the locks in its own
// range. A feed whose range begins within a region would therefore move past the commit timestamp, and miss the writes.
func (f *flashback) checkFeeds(ctx context.Context) error {
	feeds, err := f.findFeeds(ctx)
	for i := 0; i < len(feeds) && err == nil && !f.settings.ignoresFeeds; i++ {
		err = f.checkFeed(ctx, &feeds[i])
	}
	if e, ok := errors.AsType[*Error](err); ok && e.Code != ErrBlocked && e.Code != ErrTooOld {
		if f.settings.ignoresFeeds && ctx.Err() == nil { // a feed's key may lie in a region that is unavailable
			return nil
		}
		e.Op = f.op
		e.Text = cmp.Or(e.Text, e.Detail, "failed") + " (while checking for feeds, which IgnoreFeeds makes optional)"
	}
	var bounds [][]byte
	for _, feed := range feeds {
		bounds = append(bounds, []byte(feed.Start), []byte(feed.End))
	}
	f.job.Splits = append([][]byte(nil), slices.DeleteFunc(key.Sorted(bounds), func(k []byte) bool {
		return !f.job.Range.Contains(k) || bytes.Equal(k, f.job.Range.Start)
	})...)
	return err
}

// findFeeds returns the feeds of the keyspace that have a GC barrier.
func (f *flashback) findFeeds(ctx context.Context) ([]feedrecord.Feed, error) {
	c := f.admin.client
	if f.settings.ignoresFeeds { // the result is optional, so the search must leave time for the job
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, min(c.settings.timeout, c.deadline(ctx).Sub(c.driver.Now()))/4)
		defer cancel()
	}
	state, err := f.admin.gcState(ctx, f.op)
	keys := barriers.FeedKeys(c.Keyspace(), state.Barriers)
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	snapshot, err := c.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return feedrecord.Read(ctx, snapshot.BatchGet, keys, c.Limits().Key)
}

// checkFeed fails if effects have changed since the job's timestamp, and would not go back together with the position.
func (f *flashback) checkFeed(ctx context.Context, feed *feedrecord.Feed) error {
	separated, harm := key.Within(f.job.Range, feed.EffectRanges()...), "effects without its key"
	if f.job.Range.Contains([]byte(feed.Key)) {
		separated, harm = key.Outside(f.job.Range, feed.EffectRanges()...), "key without all its effects"
	}
	snapshot := f.admin.client.SnapshotAt(f.job.To, ReadCommittedChecked(), NotFillCache())
	for _, r := range separated {
		for _, err := range snapshot.Scan(ctx, rangeOption(r), KeysOnly()) {
			if errors.Is(err, ErrConflict) { // a later version; see findsVersion
				e := newError(f.op, ErrBlocked, "", "the flashback would restore a feed's "+harm+", so the feed would "+
					"apply changes twice or miss them; choose a range that has both, "+feedrecord.IgnoreAdvice)
				e.Key = []byte(feed.Key)
				return e
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// partAt returns the part of the job's range that contains k, and that none of the job's Splits divides.
func (job *FlashbackJob) partAt(k []byte) KeyRange {
	part := job.Range
	for _, split := range job.Splits {
		if bytes.Compare(split, k) > 0 {
			part.End = split
			break
		}
		part.Start = split
	}
	return part
}

// confineToPart shortens the first remaining range to one part of the job, which it returns. A region that was merged
// across the part's bounds is then split again before it is closed.
func (f *flashback) confineToPart() KeyRange {
	first := f.report.Rest[0]
	part := f.job.partAt(first.Start)
	if endsBefore(part.End, first.End) && !bytes.Equal(part.End, f.job.Range.End) {
		halves := []KeyRange{{Start: first.Start, End: part.End}, {Start: part.End, End: first.End}}
		f.report.Rest = append(halves, f.report.Rest[1:]...)
	}
	return part
}
