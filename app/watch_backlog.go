package app

import (
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app/internal/pairsort"
	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

// SortOnDisk lets a watch sort a large backlog in a temporary file, so that it reads any backlog with a few scans of
// each region. dir is the file's directory, or "" for [os.TempDir]. The watch yields the same changes in the same
// order. Without the option, the stores send a backlog of 100 buffers about 50 times, and with it about twice.
//
// A watch sorts only if it has yielded a full [WatchBuffer], and is still 30 seconds behind. It then writes all changes
// up to the present to the file, which is encrypted. Meanwhile it yields nothing, and reports a stall if that takes
// long. It closes its feeds before it yields the changes. If the file cannot be written, or is so slow that sorting
// does not pay, the watch logs a warning, and does without sorting for five minutes.
//
// Sorting can take twice the buffer, one message from each store, and 1 KiB for each sorted run. A run has an eighth
// of the buffer, and at most 8 MiB.
//
// # The file
//
// The file needs room for the keys, values and previous values, and about 42 bytes more for each change.
//
// A write to the file that takes over two seconds interrupts the stores' scans. The watch repeats an interrupted scan,
// with fewer regions at a time, and writes its changes again. If the scan of one region is interrupted three times, the
// watch also warns, and does without the file for five minutes. Sorting does not pay if the disk is so slow that
// scanning again for each buffer catches up sooner.
func SortOnDisk(dir string) WatchOption { return sortOnDisk(dir) }

type sortOnDisk string

func (o sortOnDisk) applyWatch(s *watchSettings) { s.Spills, s.tempDir = true, string(o) }

// SortOnDisk returns an option like [SortOnDisk], with its own lag in place of 30 seconds, and its own logger.
func (access) SortOnDisk(dir string, lag time.Duration, logger *slog.Logger) WatchOption {
	return tunedSort{sortOnDisk(dir), lag, logger}
}

type tunedSort struct {
	dir    sortOnDisk
	lag    time.Duration
	logger *slog.Logger
}

func (o tunedSort) applyWatch(s *watchSettings) {
	o.dir.applyWatch(s)
	s.SpillLag, s.sortLogger = o.lag, o.logger
}

// These are the reasons for a [watch.Batch].LosesGround, for the log.
var (
	errSlowDisk  = errors.New("writing the temporary file is slower than scanning again")
	errLostScans = errors.New("a region's scan keeps breaking off, as when writes to the temporary file take seconds")
)

// sortBacklog performs a [watch.Spill] or a [watch.Read].
func (w *watcher) sortBacklog(batch watch.Batch) (d watch.Demand) {
	b := &w.backlog
	var err error
	switch {
	case batch.Action == watch.Read:
		d.Sorted, d.Last, err = b.read(batch.Through)
		if d.Last && batch.LosesGround {
			err = errLostScans
		}
	case batch.LosesGround:
		err = errSlowDisk
	default:
		if !b.isUsed && b.logger != nil {
			b.logger.InfoContext(w.ctx, "a watch sorts its backlog on disk", "watch", w.id, "after", batch.Through.Time())
		}
		err = b.add(batch.Changes)
	}
	d.Failed = err != nil && !d.Last
	if d.Failed || d.Last {
		b.discard()
	}
	if err != nil && b.logger != nil {
		b.logger.WarnContext(w.ctx,
			"the backlog cannot be sorted; for five minutes, TiKV will resend it each time the buffer fills",
			"watch", w.id, "error", err)
	}
	return d
}

// backlog stores and sorts the changes of a watch's catch-up. A pair's key consists of the commit timestamp, the start
// timestamp and the change's key. Its value consists of a varint, Previous and Value. The varint is the length of
// Previous, or the complement of that for a delete.
type backlog struct {
	logger *slog.Logger
	sorter pairsort.Sorter
	isUsed bool
	// sorted is set by the first read.
	sorted *pairsort.Merger
}

const (
	// timestampsLen is the length of the two timestamps in a pair's key.
	timestampsLen = 16
	// readsPerMerge divides the sorter's memory into the size of one read.
	readsPerMerge = 16
	// runsPerMerge divides it into the size of one run. The feeds wait while a run is written, and are closed if that
	// takes over two seconds.
	runsPerMerge = 4
)

func newBacklog(s *watchSettings) backlog {
	return emptyBacklog(s.sortLogger, s.tempDir, min(s.Buffer/2, pairsort.DefaultRunSize))
}

func emptyBacklog(logger *slog.Logger, dir string, memory int) backlog {
	return backlog{logger: logger, sorter: pairsort.Sorter{Dir: dir, RunSize: memory / runsPerMerge, MergeSize: memory}}
}

// discard removes the changes, and their file.
func (b *backlog) discard() {
	b.sorter.Close()
	*b = emptyBacklog(b.logger, b.sorter.Dir, b.sorter.MergeSize)
}

func (b *backlog) add(changes []Change) error {
	b.isUsed = true
	var p pairsort.Pair
	for _, c := range changes {
		p.Key = binary.BigEndian.AppendUint64(p.Key[:0], uint64(c.CommitTS))
		p.Key = append(binary.BigEndian.AppendUint64(p.Key, uint64(c.StartTS)), c.Key...)
		length := int64(len(c.Previous))
		if c.Deleted {
			length = ^length
		}
		p.Value = binary.AppendVarint(p.Value[:0], length)
		p.Value = append(append(p.Value, c.Previous...), c.Value...)
		if err := b.sorter.Add(p); err != nil {
			return err
		}
	}
	return nil
}

// read returns the next changes up to a commit timestamp, and whether they are the last.
func (b *backlog) read(through ports.Timestamp) (changes []Change, isLast bool, err error) {
	if b.sorted == nil {
		if b.sorted, err = b.sorter.Sorted(); err != nil {
			return nil, false, err
		}
	}
	for size := 0; size <= b.sorter.MergeSize/readsPerMerge; {
		p, err := b.sorted.Next()
		if errors.Is(err, io.EOF) {
			return changes, true, nil
		} else if err != nil {
			return nil, false, err
		}
		c := changeOf(&p)
		if c.CommitTS > through {
			return changes, true, nil
		}
		changes = append(changes, c)
		size += watch.SizeOf(&c)
	}
	return changes, false, nil
}

// changeOf copies a pair of a [backlog], in one allocation.
func changeOf(p *pairsort.Pair) Change {
	length, n := binary.Varint(p.Value)
	memory := slices.Clip(slices.Concat(p.Key[timestampsLen:], p.Value[n:]))
	keyEnd := len(p.Key) - timestampsLen
	previousEnd := keyEnd + int(max(length, ^length))
	c := Change{
		Key: memory[:keyEnd:keyEnd], Deleted: length < 0, CommitTS: ports.Timestamp(binary.BigEndian.Uint64(p.Key)),
		StartTS: ports.Timestamp(binary.BigEndian.Uint64(p.Key[8:])),
	}
	if previousEnd > keyEnd {
		c.Previous = memory[keyEnd:previousEnd:previousEnd]
	}
	if !c.Deleted {
		c.Value = memory[previousEnd:]
	}
	return c
}
