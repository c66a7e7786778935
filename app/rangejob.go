package app

import (
	"bytes"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// KeyRange is the keys from Start on and before End. An empty Start is the first key,
// an empty End means no upper bound.
type KeyRange = ports.KeyRange

// PrefixRange returns the range of the keys that begin with prefix.
func PrefixRange(prefix []byte) KeyRange {
	return KeyRange{Start: bytes.Clone(prefix), End: key.PrefixEnd(prefix)}
}

// RangeReport says how far a job over a range has come. After an error, the same call
// on each range of Rest goes on.
type RangeReport struct {
	// Regions is the number of regions in which the job is done; a region that was split
	// or merged meanwhile may count more than once. Items is the number of keys on which
	// the job has surely taken effect.
	Regions, Items int
	// Rest is what is left to do: nil exactly when the job is done.
	Rest []KeyRange
}

// RangeOption shapes a job over a range; see [Client.DeleteRange]. [HighPriority] and
// [LowPriority] are among them.
type RangeOption interface{ applyRange(*rangeSettings) }

type rangeSettings struct {
	progress   func(RangeReport)
	attributes ports.Attributes
	// cost is where the job reports its cost; nil if it does not.
	cost *costTargets
	// parallel is the number of regions at a time; 0 is the default.
	parallel int
	save     func(FlashbackJob) error
}

// OnProgress calls fn after each step of a job that took effect, on the goroutine that
// runs the job. What fn is given may be kept. To stop the job, cancel its context.
func OnProgress(fn func(RangeReport)) RangeOption { return progressOption(fn) }

type progressOption func(RangeReport)

func (o progressOption) applyRange(s *rangeSettings) { s.progress = o }

// Parallel sets in how many regions a job works at a time. The default is 8; 64 is the most. The calls of [Admin] heed
// it, [Client.DeleteRange] does not.
func Parallel(n int) RangeOption { return parallelOption(n) }

type parallelOption int

func (o parallelOption) applyRange(s *rangeSettings) { s.parallel = int(o) }

// DeleteOnFullDisk is [AllowDiskFull] for the transactions of [Client.DeleteRange]. They need space for their
// tombstones, and free none before garbage is collected.
func DeleteOnFullDisk() RangeOption { return deleteOnFullDisk{} }

type deleteOnFullDisk struct{}

func (deleteOnFullDisk) applyRange(s *rangeSettings) { s.attributes.AllowedOnAlmostFull = true }

const (
	defaultParallel = 8
	maxParallel     = 64
)

// check refuses a range or a setting that makes no sense, and fills in the defaults.
func (s *rangeSettings) check(op string, r KeyRange) error {
	if s.parallel == 0 {
		s.parallel = defaultParallel
	}
	switch {
	case len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0:
		return misuse(op, "range", "end before start")
	case s.parallel < 0 || s.parallel > maxParallel:
		return misuse(op, "Parallel", "not between 1 and 64")
	}
	return nil
}

// cloneRange returns a range with memory of its own.
func cloneRange(r KeyRange) KeyRange {
	return KeyRange{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End)}
}

func (o priorityOption) applyRange(s *rangeSettings) { s.attributes.Priority = ports.Priority(o) }

// rangeSettingsOf applies the options of a job.
func (c *Client) rangeSettingsOf(opts []RangeOption) rangeSettings {
	s := rangeSettings{attributes: c.settings.attributes}
	for _, o := range opts {
		if o != nil {
			o.applyRange(&s)
		}
	}
	return s
}
