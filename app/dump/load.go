package dump

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/tikvx/tikvx/app"
)

// LoadOptions configure [Load]. The zero value loads into a range that has no other data.
type LoadOptions struct {
	// Name names the input in errors, usually by its path.
	Name string
	// Raw loads raw keys. A dump states its kind of keys, and needs no option; with a dump of transactional keys the
	// option causes [ErrKind]. Other input is transactional by default.
	Raw bool
	// RawOptions configure the writes of raw keys. Pass [app.Atomic] if other clients use compare-and-swap on these
	// keys. A write whose response is lost is then not retried, and ends the load. With transactional input they
	// cause [app.ErrMisuse].
	RawOptions []app.RawOption
	// Overwrite allows other data in the range. The input's keys get the input's values, and other keys stay.
	Overwrite bool
	// MixKinds loads although the cluster has keys of the other kind, such as deleted transactional keys that garbage
	// collection has not removed yet. Keys of the two kinds can corrupt each other.
	MixKinds bool
	// Atomic writes all pairs in one [app.Pipelined] transaction, so that all or none of them are loaded. It is not
	// available for raw keys.
	Atomic bool
	// DryRun verifies the input and checks the range. It splits no region and writes no key.
	DryRun bool
	// Edited accepts a dump whose rows were changed, added or removed. It still needs its first and its last line, and
	// keeps its kind of keys. Its count and checksum are ignored, and its rows load like those of other input.
	Edited bool
	// AnyValueSize exempts a dump from the limits on values that the client has from [app.WithLimits]. The default
	// limits never apply to a dump.
	AnyValueSize bool
	// CSV describes CSV and TSV input.
	CSV CSVOptions
	// Parallel is the number of batches in flight, at most 256. The default is 32. An Atomic load ignores it.
	Parallel int
	// RegionSize is the size in bytes of the keys and values between two split keys. The default is 4 MiB; it doubles as
	// often as necessary to keep the number of splits at 1,024 or less. A negative size splits no regions.
	RegionSize int64
	// TempDir is the directory for the temporary file. The default is [os.TempDir].
	TempDir string
	// OnProgress, if not nil, is called on the caller's goroutine when a phase begins, and as the input is read.
	OnProgress func(LoadReport)

	// runSize and chunkSize replace defaultRunSize and defaultChunkSize in tests.
	runSize, chunkSize int
}

// Phase is a step of a load.
type Phase uint8

// The phases, in their order. A load skips those that it does not need.
const (
	// Verifying reads the whole input, and sorts it if necessary.
	Verifying Phase = iota
	// Comparing compares the keys that are already in the range with the input.
	Comparing
	// Splitting splits and scatters regions.
	Splitting
	// Writing writes the pairs.
	Writing
)

// String returns the name of the phase in lower case.
func (p Phase) String() string {
	if names := [...]string{"verifying", "comparing", "splitting", "writing"}; int(p) < len(names) {
		return names[p]
	}
	return "invalid"
}

// LoadReport describes a load, or its progress. After a successful load, Keys is the sum of Written, Existing and
// Expired.
type LoadReport struct {
	// Header is the first line of a dump, or nil for other input.
	Header *Header
	// Raw is set for raw keys.
	Raw bool
	// Range is the range of the input: that of a dump, and otherwise the least range that contains all keys.
	Range app.KeyRange
	// Keys is the number of distinct keys in the input, and Bytes the size of their pairs. Both are 0 until the input
	// has been read to its end.
	Keys, Bytes int64
	// Duplicates is the number of pairs that are ignored because a later line has the same key.
	Duplicates int64
	// Written is the number of pairs that were written. InDoubt is the number of pairs whose outcome is unknown; it is 0
	// after a successful load.
	Written, InDoubt int64
	// Existing is the number of keys that already had the input's value, and Expired the number of raw pairs whose time
	// of expiry has passed. Neither are written.
	Existing, Expired int64
	// Splits is the number of keys at which regions were split.
	Splits int
	// Warnings are failures that did not stop the load, such as a scatter that PD rejected, and lines of a CSV or TSV
	// file that were skipped or may have been meant otherwise.
	Warnings []error
	// Phase is the current or last phase, and Read the number of pairs that this phase has read.
	Phase Phase
	Read  int64
}

const (
	defaultWriters = 32
	maxWriters     = 256
)

// Load writes the pairs of r into the cluster. It deletes nothing. r may hold a dump, JSON Lines as "tikvx scan --json"
// prints them, CSV or TSV; in UTF-8 or UTF-16; and compressed with gzip or not. Empty input is an error, since a dump
// that failed early leaves it. Every error is a [*LoadError], and the report is valid with it.
//
// # Verification
//
// Load reads the whole input before the first write, and fails with a [*FormatError] for a wrong count or checksum, a
// missing last line, a malformed line, or a pair that the client would reject. It then splits the regions of the range;
// a failed split or scatter is a warning.
//
// A dump may have pairs that only other clients write: an empty transactional value, the empty raw key, or a pair above
// the default [app.Limits]. Load writes them. Only limits that were set with [app.WithLimits] apply to a dump.
//
// A dump that can be read only once, such as one from a pipe, is written as it arrives, without splits. A defect may
// then end the load after a part was written. The checksum is in the last line, so after [ErrChecksum] the written
// keys and values may be wrong: delete the range, and load an intact dump.
//
// Other input that can be read only once, or whose keys are not ascending, is sorted first. Beyond 32 MiB this needs a
// temporary file of about the input's uncompressed size. If a key occurs more than once, its last line wins.
//
// # Existing keys and interrupted loads
//
// Without Overwrite, every key that exists in the input's range must have the value that the input gives it. Otherwise
// Load fails with a [*NotEmptyError] before the first write. An interrupted load leaves only such keys, even if its
// process was killed, so repeating the call finishes it. Load keeps no state of its own, in the cluster or elsewhere.
//
// A transactional key that another client creates during the load is not overwritten either: the load ends with a
// NotEmptyError. Raw writes are unconditional, and have no such protection. Only values are compared, so without
// Overwrite an existing raw key keeps its TTL.
//
// Outside keyspaces, raw and transactional keys corrupt each other. Load therefore fails with [ErrKind] if [HasKeys]
// finds the other kind there, unless MixKinds is set.
//
// # Writes
//
// Unless the load is Atomic, each batch of about 16 KiB is a transaction of its own, and readers see a partial load.
// A batch is attempted up to three times, each under the client's default timeout. If the outcome of a commit is
// unknown, Load resolves it; if that fails too, the batch counts as InDoubt. A raw pair keeps its time of expiry, by
// PD's clock, and is skipped if that time has passed.
//
// Only ctx limits the call's duration. It does not interrupt a blocked read of r.
func Load(ctx context.Context, db *app.Client, r io.Reader, opts LoadOptions) (LoadReport, error) {
	l := loader{db: db, opts: opts, sorter: sorter{dir: opts.TempDir, runSize: cmp.Or(opts.runSize, defaultRunSize)}}
	defer l.sorter.close()
	err := l.load(ctx, r)
	report := l.currentReport()
	if err != nil {
		return report, &LoadError{
			Name: opts.Name, Written: report.Written, InDoubt: report.InDoubt, Err: err, atomic: opts.Atomic,
		}
	}
	return report, nil
}

// loader is one call of Load.
type loader struct {
	db   *app.Client
	opts LoadOptions
	// raw is nil for transactional keys.
	raw    *app.Raw
	limits app.Limits
	// txnRules lets a transaction write every pair that the input has accepted.
	txnRules app.TxnOption
	clock    clusterClock
	sorter   sorter
	// reopen returns the pairs from the start, in key order. It is nil for a dump that can be read only once.
	reopen func() (source, error)
	// lastExisting is the greatest key of the input that the comparison has found in the cluster and that the writers
	// will meet. It is nil if there is none, and not nil for the empty key.
	lastExisting []byte

	// report belongs to the caller's goroutine, and lacks the counters that the writers share.
	report                              LoadReport
	written, inDoubt, existing, expired atomic.Int64
}

func (l *loader) load(ctx context.Context, r io.Reader) error {
	switch {
	case ctx == nil || l.db == nil || r == nil:
		return misuse("load", "argument", "nil")
	case l.opts.Parallel < 0 || l.opts.Parallel > maxWriters:
		return misuse("load", "Parallel", "not between 1 and 256")
	}
	rewind := rewinder(r)
	in, err := openInput(r, &l.opts, l.rulesOf)
	if err != nil {
		return err
	}
	if err := l.prepare(ctx, in); err != nil {
		return err
	}
	if in.header != nil && rewind == nil {
		return l.loadStream(ctx, in)
	}
	splits, err := l.verify(ctx, in, r, rewind)
	if err != nil {
		return err
	}
	if in.header == nil && l.report.Keys == 0 {
		return nil // no keys, and therefore no range
	}
	src, err := l.reopen()
	if err != nil {
		return err
	}
	isEmpty, err := l.checkRange(ctx, src, func(p pair, exists bool) error {
		if exists {
			l.lastExisting = append(slices.Grow(l.lastExisting[:0], 1), p.key...)
		}
		if exists && l.opts.DryRun {
			l.existing.Add(1)
		}
		return nil
	})
	if err != nil || l.opts.DryRun {
		return err
	}
	if err := l.split(ctx, splits, isEmpty); err != nil {
		return err
	}
	if src, err = l.reopen(); err != nil {
		return err
	}
	return l.write(ctx, src)
}

// rulesOf is the loader's rulesFunc. The pairs of a dump were in a cluster, so only explicit limits restrict them.
func (l *loader) rulesOf(raw, isDump bool) pairRules {
	access := accessOf(l.db)
	switch {
	case !isDump && raw:
		return pairRules{limits: l.db.Raw().Limits(), emptyValues: true}
	case !isDump:
		return pairRules{limits: l.db.Limits(), emptyValues: access.AllowsEmptyValues()}
	}
	given := access.GivenLimits()
	if l.opts.AnyValueSize {
		given = app.Limits{Key: given.Key}
	}
	return pairRules{emptyKey: raw, emptyValues: true, limits: app.Limits{
		Key: cmp.Or(given.Key, maxKeySize), Entry: cmp.Or(given.Entry, maxPairSize), Txn: cmp.Or(given.Txn, maxPairSize),
		Value: cmp.Or(given.Value, maxPairSize),
	}}
}

// prepare sets the loader up for the input's kind of keys.
func (l *loader) prepare(ctx context.Context, in *input) error {
	l.report.Header, l.report.Raw, l.limits = in.header, in.raw, in.limits
	l.txnRules = accessOf(l.db).ForeignTxn(in.limits)
	if in.header != nil {
		l.report.Range = in.header.Range
	}
	switch {
	case in.raw && l.opts.Atomic:
		return misuse("load", "Atomic", "the input has raw keys, which have no transactions")
	case !in.raw && len(l.opts.RawOptions) > 0:
		return misuse("load", "RawOptions", "the input has transactional keys")
	case in.raw:
		now, err := l.db.Timestamp(ctx)
		if err != nil {
			return err
		}
		l.raw, l.clock = accessOf(l.db).ForeignRaw(l.opts.RawOptions...), newClock(now)
	}
	if l.opts.MixKinds || inKeyspace(l.db) || !HasKeys(ctx, l.db, !in.raw) {
		return nil
	}
	return fmt.Errorf("%w: the cluster has %s keys, which the input's %s keys can corrupt",
		ErrKind, kindName(!in.raw), kindName(in.raw))
}

// loadStream loads a dump that can be read only once. While the range has further keys, the pairs that it lacks wait in
// the sorter, so that nothing is written before the range is checked. After an interrupted load they are few.
func (l *loader) loadStream(ctx context.Context, in *input) error {
	src := &surveyor{src: in, report: &l.report, splits: splitKeys{stride: -1}}
	_, err := l.checkRange(ctx, src, func(p pair, exists bool) error {
		if exists {
			l.existing.Add(1)
		}
		if exists || l.opts.DryRun {
			return nil
		}
		return l.sorter.add(p)
	})
	if err != nil {
		return err
	}
	if l.opts.DryRun {
		defer l.warnOf(in)
		return drain(l.begin(ctx, Verifying, src), nil)
	}
	missing, err := l.sorter.sorted()
	if err != nil {
		return err
	}
	return l.write(ctx, &chain{missing, src})
}

// chain returns the pairs of its sources one source after the other.
type chain []source

func (c *chain) next() (pair, error) {
	for ; len(*c) > 0; *c = (*c)[1:] {
		if p, err := (*c)[0].next(); !errors.Is(err, io.EOF) {
			return p, err
		}
	}
	return pair{}, io.EOF
}

// drain reads src to its end. It passes each pair to fn, unless fn is nil.
func drain(src source, fn func(pair) error) error {
	for {
		p, err := src.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && fn != nil {
			err = fn(p)
		}
		if err != nil {
			return err
		}
	}
}

// begin starts a phase. The returned source reads src, reports the progress, and fails once ctx is done.
func (l *loader) begin(ctx context.Context, phase Phase, src source) source {
	l.report.Phase, l.report.Read = phase, 0
	l.progress()
	return &progressSource{ctx: ctx, loader: l, src: src}
}

func (l *loader) progress() {
	if l.opts.OnProgress != nil {
		l.opts.OnProgress(l.currentReport())
	}
}

func (l *loader) currentReport() LoadReport {
	r := l.report
	r.Written, r.InDoubt, r.Existing, r.Expired = l.written.Load(), l.inDoubt.Load(), l.existing.Load(), l.expired.Load()
	return r
}

// progressSource is the source of a phase.
type progressSource struct {
	ctx    context.Context
	loader *loader
	src    source
	// unreported is the size of the pairs since the last report.
	unreported int
}

func (s *progressSource) next() (pair, error) {
	p, err := s.src.next()
	if err != nil {
		return pair{}, err
	}
	s.loader.report.Read++
	if s.unreported += p.size() + pairOverhead; s.unreported < s.loader.chunkSize() {
		return p, nil
	}
	s.unreported = 0
	s.loader.progress()
	return p, contextError(s.ctx, "load")
}
