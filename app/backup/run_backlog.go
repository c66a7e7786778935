package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

// A watch keeps only the oldest changes that fit into its buffer, and the stores then send all later ones again. The
// cost of one watch thus grows with the square of its backlog. This file reads a large backlog in parts of the range
// instead, and sorts the changes on disk. A part that still exceeds the buffer is divided again, so each change is sent
// once for each level of division.

const (
	// backlogAge is the lag above which a watch that has filled its buffer is replaced by watches of parts. It exceeds the
	// time that those take to start, so that a busy source does not keep the backup reading in parts.
	backlogAge = 30 * time.Second
	// fanOut is the number of parts into which a range is divided by its regions or its stored keys. hotFanOut is the
	// number into which it is also divided by the keys of its recent changes.
	fanOut, hotFanOut = 16, 4
)

// watch yields the same batches as [app.Client.Watch].
func (r *runner) watch(ctx context.Context, keys app.KeyRange, after ports.Timestamp) iter.Seq2[app.WatchBatch, error] {
	return func(yield func(app.WatchBatch, error) bool) {
		isOpen := true
		forward := func(batch app.WatchBatch, err error) bool {
			after = max(after, batch.Through)
			isOpen = yield(batch, err) && err == nil
			return isOpen
		}
		var divisions divisions
		// Up to undivided, the range is read by one watch, whatever the backlog.
		for undivided := after; isOpen; {
			b := backlog{runner: r, changes: dumpfile.Sorter{Dir: r.opts.TempDir, RunSize: r.watchBuffer / 2}}
			var seen traffic
			start := after
			for batch, err := range r.watchWhole(ctx, keys, after) {
				seen.add(batch.Changes) // the follower takes the batch over, and clears it
				if !forward(batch, err) {
					return
				}
				if !seen.fills(r.watchBuffer) {
					continue
				}
				if now, err := r.db.Timestamp(ctx); err == nil && after >= undivided && after < shift(now, -r.backlogAge) {
					b.through = now
					break
				}
				seen, start = traffic{}, after
			}
			if needed := divisions.add(start, after, b.through, seen.size); needed > r.watchBuffer {
				r.log.Warn("the backup does not catch up, because its buffer is too small", "needed_buffer_mib", needed>>20+1)
			}
			r.log.Info("the backup reads its backlog in parts", "after", describe(after))
			err := b.readParts(ctx, keys, after, &seen)
			if err == nil {
				err = b.merge(forward)
			}
			b.changes.Close()
			if err != nil && isOpen && ctx.Err() == nil {
				r.log.Warn("the backlog cannot be read in parts; TiKV will resend it each time the buffer fills", "error", err)
			}
			undivided = b.through
		}
	}
}

func (r *runner) watchWhole(
	ctx context.Context, keys app.KeyRange, after ports.Timestamp,
) iter.Seq2[app.WatchBatch, error] {
	return r.db.Watch(ctx, keys, after, app.WithoutPrevious(), app.WatchBuffer(r.watchBuffer))
}

// divisions detects a backup that reads one backlog in parts after another, without gaining on its source.
type divisions struct {
	// through is the end of the previous backlog, and length is the time that it has covered.
	through ports.Timestamp
	length  time.Duration
}

// add records a backlog from start to through, whose changes up to seenThrough have the given size. If it directly
// follows the previous backlog and is hardly shorter, add returns the buffer that would hold it, and otherwise 0.
func (d *divisions) add(start, seenThrough, through ports.Timestamp, size int) (needed int) {
	previous := *d
	*d = divisions{through: through, length: through.Time().Sub(start.Time())}
	if start != previous.through || d.length < previous.length/4*3 {
		return 0
	}
	rate := float64(size) / max(seenThrough.Time().Sub(start.Time()), time.Millisecond).Seconds()
	return int(min(rate*d.length.Seconds(), math.MaxInt/2))
}

// traffic summarizes the changes that a watch has yielded.
type traffic struct {
	keys                 keySample
	size, count, deletes int
}

func (t *traffic) add(changes []app.Change) {
	for i := range changes {
		t.keys.add(changes[i].Key)
		t.size += watch.SizeOf(&changes[i])
		t.count++
		if changes[i].Deleted {
			t.deletes++
		}
	}
}

// fills reports whether the changes nearly fill a buffer, so that the watch has probably dropped later ones.
func (t *traffic) fills(buffer int) bool { return t.size >= buffer/4*3 }

// keySample keeps evenly spaced keys of a sequence of any length.
type keySample struct {
	keys [][]byte
	// The sample has each key whose index is a multiple of 1<<halvings.
	count, halvings int
}

func (s *keySample) add(key []byte) {
	if s.count%(1<<s.halvings) == 0 {
		s.keys = append(s.keys, bytes.Clone(key))
	}
	s.count++
	if len(s.keys) < 16*fanOut {
		return
	}
	for i := range len(s.keys) / 2 {
		s.keys[i] = s.keys[2*i]
	}
	s.keys = s.keys[:len(s.keys)/2]
	s.halvings++
}

// quantiles returns the keys that divide the sample into n equal parts.
func (s *keySample) quantiles(n int) (keys [][]byte) {
	sorted := slices.SortedFunc(slices.Values(s.keys), bytes.Compare)
	for i := 1; i < n && len(sorted) > 0; i++ {
		keys = append(keys, sorted[i*len(sorted)/n])
	}
	return keys
}

// backlog collects the changes of a range up to a timestamp.
type backlog struct {
	*runner
	through ports.Timestamp
	// changes has the commit timestamp, in big-endian order, before each key.
	changes dumpfile.Sorter
}

const timestampLen = 8

// readParts divides a range whose watch has yielded seen, and collects the changes of each part after a timestamp.
func (b *backlog) readParts(ctx context.Context, keys app.KeyRange, after ports.Timestamp, seen *traffic) error {
	parts := b.split(ctx, keys, after, seen)
	if len(parts) == 1 {
		b.log.Warn("the backlog of one key exceeds the watch's buffer; TiKV will resend it each time the buffer fills")
	}
	for _, part := range parts {
		if err := b.read(ctx, part, after, len(parts) > 1); err != nil {
			return err
		}
	}
	return nil
}

// read collects the changes of one part. It ends the backlog before a commit that exceeds the watch's buffer.
func (b *backlog) read(ctx context.Context, keys app.KeyRange, after ports.Timestamp, mayDivide bool) error {
	var seen traffic
	for batch, err := range b.watchWhole(ctx, keys, after) {
		if e := (*app.Error)(nil); errors.As(err, &e) && e.Code == app.ErrTooLarge && e.CommitTS > after {
			b.through = min(b.through, e.CommitTS-1)
			return nil
		} else if err != nil {
			return err
		}
		for _, c := range batch.Changes {
			p := dumpfile.Pair{Key: append(binary.BigEndian.AppendUint64(nil, uint64(c.CommitTS)), c.Key...), Value: c.Value}
			if c.Deleted {
				p.Expires = dumpfile.Gone
			}
			if err := b.changes.Add(p); err != nil {
				return err
			}
		}
		after = batch.Through
		if after >= b.through {
			return nil
		}
		if seen.add(batch.Changes); mayDivide && seen.fills(b.watchBuffer) {
			break
		}
	}
	return b.readParts(ctx, keys, after, &seen)
}

// split divides a range at its regions, or if these are few, at its stored keys. The bounds affect only the cost, so
// split uses what it has found before an error.
func (b *backlog) split(ctx context.Context, keys app.KeyRange, after ports.Timestamp, seen *traffic) []app.KeyRange {
	var sample keySample
	for region, err := range b.db.Admin().Regions(ctx, keys) {
		if err == nil {
			sample.add(region.Range.Start)
		}
	}
	if sample.count < fanOut {
		at := b.through
		if seen.deletes > seen.count/2 { // the keys of the backlog are probably gone at its end
			at = after
		}
		sample = keySample{}
		snapshot := b.db.SnapshotAt(at, app.NotFillCache())
		for kv, err := range snapshot.Scan(ctx, app.Range(keys.Start, keys.End), app.KeysOnly()) {
			if err == nil {
				sample.add(kv.Key)
			}
		}
	}
	bounds := slices.Concat(sample.quantiles(fanOut), seen.keys.quantiles(hotFanOut))
	slices.SortFunc(bounds, bytes.Compare)
	var parts []app.KeyRange
	for _, bound := range bounds {
		if keys.Contains(bound) && !bytes.Equal(bound, keys.Start) {
			parts = append(parts, app.KeyRange{Start: keys.Start, End: bound})
			keys.Start = bound
		}
	}
	return append(parts, keys)
}

// errStopMerge ends a merge before the last change.
var errStopMerge = errscope.New("the merge has ended")

// merge yields the collected changes in commit order. It stops before a commit that exceeds the watch's buffer, for
// which the next watch then fails.
func (b *backlog) merge(yield func(app.WatchBatch, error) bool) error {
	sorted, err := b.changes.Sorted()
	if err != nil {
		return err
	}
	// changes[complete:] belong to the last commit, which may have more.
	var changes []app.Change
	var complete, size, commitSize int
	isOpen := true
	err = dumpfile.Drain(sorted, func(p dumpfile.Pair) error {
		ts := ports.Timestamp(binary.BigEndian.Uint64(p.Key))
		if ts > b.through {
			return errStopMerge
		}
		if len(changes) > 0 && ts > changes[complete].CommitTS {
			if size >= b.watchBuffer/16 {
				if isOpen = yield(app.WatchBatch{Changes: changes, Through: ts - 1}, nil); !isOpen {
					return errStopMerge
				}
				changes, size = nil, 0
			}
			complete, commitSize = len(changes), 0
		}
		c := app.Change{
			Key: bytes.Clone(p.Key[timestampLen:]), Value: bytes.Clone(p.Value),
			Deleted: p.Expires == dumpfile.Gone, CommitTS: ts,
		}
		changes = append(changes, c)
		size += watch.SizeOf(&c)
		commitSize += watch.SizeOf(&c)
		if commitSize > b.watchBuffer {
			changes, b.through = changes[:complete], ts-1
			return errStopMerge
		}
		return nil
	})
	if err != nil && !errors.Is(err, errStopMerge) {
		return err
	}
	if isOpen {
		yield(app.WatchBatch{Changes: changes, Through: b.through}, nil)
	}
	return nil
}
