package backup

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

const (
	// listEvery is the interval between two listings of the store.
	listEvery = time.Hour
	// maxUploadBackoff limits the interval between the attempts of a base that segments overtake. Each reads it whole.
	maxUploadBackoff = 5 * time.Minute

	copyFailing = "the copy is not advancing"
	baseFailing = "the upload of a full snapshot keeps failing"
)

// copier uploads a run's files to its store.
//
// Invariant: the copy is at every instant a valid, shorter backup. Files are uploaded by their last timestamp, and a
// segment only if a chain of objects leads to its start. A defective object counts for that, since it may be repaired.
// A base whose timestamp the copy already restores adds no moment, so it is left to a background task, and later
// segments overtake it. That task also deletes expired objects.
//
// The fields belong to the goroutine of run.
type copier struct {
	*CopyOptions
	r   *runner
	log *slog.Logger
	// settings are for the notes that the folder lacks.
	settings settings
	// isRecorded is set if the folder has recorded an upload to this store.
	isRecorded bool
	// resumed is the folder's position at the start of the run, and started the time of that start.
	resumed ports.Timestamp
	started time.Time
	// rollbacks await their comparison, which is not tried before retryComparison.
	rollbacks       []rollback
	retryComparison time.Time
	// records has the subfolder's revisions of the record of defects.
	records map[ports.Timestamp]Object
	// subfolder is fixed by the first listing.
	subfolder subfolder
	// objects has the job's objects in the last listing, and the uploads since then. It is nil before the first listing.
	objects objectSet
	copyHealth
	// listed is the time of that listing.
	listed     time.Time
	isPruneDue bool
	// nextRound and nextReport space out the work that grows with the number of files.
	nextRound, nextReport time.Time
	// lastErr is the error of the previous round.
	lastErr error
	// damaged has the files that are skipped until the next listing. escalated is when the run was last told of them.
	damaged   map[entry]bool
	escalated time.Time
	// unreadable has the time of the first failed read of each file that cannot be read.
	unreadable map[entry]time.Time
	// background is nil if no task runs. Otherwise it delivers a function that applies the task's result.
	background chan func()
	// baseErr is the error of the last background upload. No other starts before retryBase.
	baseErr           error
	retryBase         time.Time
	baseBackoff       time.Duration
	failures, baseLog retrylog.Loop
}

func newCopier(r *runner) *copier {
	c := &copier{CopyOptions: r.opts.Copy, r: r, settings: r.settings, unreadable: map[entry]time.Time{}}
	c.resumed = r.position
	c.started = time.Now()
	c.sizes, c.verified, c.suspects = map[entry]int64{}, map[entry]int64{}, map[entry]error{}
	c.log = r.log.With("store", c.Name)
	c.failures.Logger, c.baseLog.Logger = c.log, c.log
	recorded, isRecorded := readDestination(r.disk)
	c.isRecorded = isRecorded && recorded == c.destination()
	return c
}

// run copies until ctx ends, or until it has made one more attempt after last was closed. It fails only if the store
// refuses the first upload.
func (c *copier) run(ctx context.Context, last <-chan struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	defer c.awaitBackground()
	defer cancel()
	for backoff, isLast := minBackoff, false; ; {
		err := c.round(ctx)
		c.lastErr = err
		if !c.isRecorded && isRefusal(err) {
			return err
		}
		if isLast || ctx.Err() != nil {
			if err != nil {
				c.log.Warn("the copy lacks the newest files; the next run uploads them", "error", err)
			} else {
				c.awaitBackground()
			}
			return nil
		}
		wait, published := retrylog.Interval, c.r.published
		if err != nil {
			c.failures.Failed(ctx, copyFailing, err)
			wait, published, backoff = backoff, nil, min(2*backoff, maxBackoff)
		} else {
			c.failures.Succeeded()
			backoff = minBackoff
			if pause := time.Until(c.nextRound); pause > 0 {
				wait, published = min(wait, pause), nil
			}
		}
		if c.baseErr != nil {
			c.baseLog.Failed(ctx, baseFailing, c.baseErr)
		}
		select {
		case apply := <-c.background:
			c.background = nil
			apply()
		case <-published:
		case <-time.After(wait):
		case <-last:
			isLast = true
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *copier) awaitBackground() {
	if c.background != nil {
		(<-c.background)()
		c.background = nil
		c.report()
	}
}

// start runs a task in the background. The function that the task returns is called on the goroutine of run.
func (c *copier) start(task func() (apply func())) {
	done := make(chan func(), 1)
	c.background = done
	go func() { done <- task() }()
}

// round uploads what the copy lacks of the folder, and starts the next background task.
func (c *copier) round(ctx context.Context) error {
	if c.objects == nil || time.Since(c.listed) >= listEvery {
		if err := c.list(ctx); err != nil {
			return err
		}
	}
	defer c.warnOfGaps()
	defer c.report()
	local, err := c.listFolder()
	if err != nil {
		return err
	}
	if c.background == nil && c.isComparisonDue() {
		c.startComparison(ctx)
	}
	if c.subfolder.since != 0 && len(c.objects)+len(local.bases) == 0 {
		return errAwaitingBase
	}
	if err := c.uploadRecord(ctx); err != nil {
		return err
	}
	c.retryRepaired()
	overtaken, err := c.uploadInOrder(ctx, local)
	if err == nil {
		err = c.uploadRecord(ctx) // with what the uploads have found
	}
	c.escalate()
	c.requestBase(local)
	switch {
	case err != nil || c.background != nil:
	case c.isPruneDue:
		c.startPrune(ctx, local)
	case len(overtaken) == 0:
		c.baseErr = nil
	case !time.Now().Before(c.retryBase):
		c.startBase(ctx, overtaken[0])
	}
	return err
}

// list replaces what the copier knows of the store. The first listing also has the other jobs.
func (c *copier) list(ctx context.Context) error {
	isFirst, prefix := c.objects == nil, ""
	if !isFirst {
		prefix = c.subfolder.name + "/"
	}
	stop := c.failures.Pending(ctx, copyFailing, c.lastErr)
	list, err := listObjects(ctx, c.Store, prefix)
	stop()
	if err != nil {
		return storeError(ctx, err)
	}
	folders := groupObjects(list)
	if isFirst {
		err = c.chooseSubfolder(ctx, folders)
	} else {
		err = c.checkEncryption(folders, c.subfolder.name)
	}
	if err != nil {
		return err
	}
	local, err := c.listFolder()
	if err != nil {
		return err
	}
	own, err := c.r.openOwn()
	if err != nil {
		return err
	}
	before := c.objects
	c.objects, c.damaged, c.listed, c.isPruneDue = objectSet{}, map[entry]bool{}, time.Now(), c.Keep > 0
	maps.Copy(c.objects, folders[c.subfolder.name])
	c.warnOfLosses(before, local)
	c.reviewRecord(list, own.catalog)
	c.survey(ctx, local)
	c.report()
	if !isFirst {
		return nil
	}
	for _, other := range slices.Sorted(maps.Keys(folders)) {
		switch {
		case other == c.subfolder.name:
		case c.subfolder.since != 0:
			c.log.Info("the bucket also contains another subfolder, of this job or of another one", "subfolder", other)
		default:
			c.log.Info("the bucket also contains the backup of another job, which is left unchanged", "job", other)
		}
	}
	if _, plain := c.objects.count(); plain > 0 && c.Encrypt != nil {
		c.log.Warn("the copy has earlier objects that are not encrypted", "objects", plain)
	}
	return nil
}

// durable returns an inventory that has only the bounds of the folder's durable files.
func (c *copier) durable() *inventory {
	v := &c.r.inventory
	defer v.lock()()
	return &inventory{lastBase: v.lastBase, lastSegment: v.lastSegment}
}

// listFolder returns the folder's durable files that belong in the subfolder. It takes their bounds before the listing,
// which can miss a file that is published meanwhile and yet have a later one.
func (c *copier) listFolder() (catalog, error) {
	durable, began := c.durable(), time.Now()
	f, err := c.r.openOwn()
	if err != nil {
		return catalog{}, err
	}
	if len(f.segments) > largeFolder {
		c.nextRound = time.Now().Add(listingShare * time.Since(began))
	}
	return c.subfolder.filter(durable.usable(f.catalog)), nil
}

// uploadOrder returns the files of the folder and of the copy by their last timestamp, and within one timestamp as
// segment, marker, note, base. Each base of the folder has a note.
func uploadOrder(local catalog, copied []entry) []entry {
	files := slices.Concat(local.segments, local.markers, local.bases, copied)
	for _, base := range local.bases {
		files = append(files, noteAt(base.through))
	}
	rank := [...]int{segmentKind: 0, markerKind: 1, noteKind: 2, baseKind: 3}
	slices.SortFunc(files, func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.through, b.through), rank[a.kind]-rank[b.kind], cmp.Compare(a.after, b.after))
	})
	return slices.Compact(files)
}

// uploadInOrder uploads the files that the copy lacks, except for the bases that segments overtake, which it returns.
func (c *copier) uploadInOrder(ctx context.Context, local catalog) (overtaken []entry, _ error) {
	// A chain of objects ends at each timestamp in linked, and a chain of sound objects at each one in restored.
	linked, restored := map[ports.Timestamp]bool{}, map[ports.Timestamp]bool{}
	newest, reached := local.newest().through, ports.Timestamp(0)
	for _, e := range uploadOrder(local, c.recent) {
		switch {
		case e.kind == segmentKind && !linked[e.after]:
			continue
		case c.objects[e] != nil || c.damaged[e]:
		case e.kind == baseKind && restored[e.through]:
			overtaken = append(overtaken, e)
		default:
			if e.kind == baseKind && reached != 0 {
				c.recordGap(reached, e, newest)
			}
			stop := c.failures.Pending(ctx, copyFailing, c.lastErr)
			o, err := c.upload(ctx, e)
			stop()
			if err := c.settle(ctx, e, o, err); err != nil {
				return nil, err
			}
			if time.Now().After(c.nextReport) {
				c.report()
			}
		}
		if c.objects[e] == nil || e.kind != baseKind && e.kind != segmentKind {
			continue
		}
		linked[e.through] = true
		if c.isSound(e) && (e.kind == baseKind || restored[e.after]) {
			restored[e.through], reached = true, e.through
		}
	}
	if newest != 0 && !restored[newest] {
		return nil, errUnlinked
	}
	return overtaken, nil
}

var errUnlinked = errscope.New("uploads wait for the next full snapshot, since a file is damaged or missing")

func (c *copier) startBase(ctx context.Context, base entry) {
	c.start(func() func() {
		o, err := c.upload(ctx, base)
		return func() {
			if c.baseErr = c.settle(ctx, base, o, err); c.baseErr == nil {
				c.baseLog.Succeeded()
				c.baseBackoff = 0
				return
			}
			c.baseBackoff = min(max(2*c.baseBackoff, time.Second), maxUploadBackoff)
			c.retryBase = time.Now().Add(c.baseBackoff)
		}
	})
}

// settle records the result of an upload. It returns the error if the upload must be retried.
func (c *copier) settle(ctx context.Context, e entry, o Object, err error) error {
	var defect *FileError
	switch {
	case err == nil:
		c.addObject(ctx, e, o)
		c.failures.Succeeded()
		c.lastErr = nil
		delete(c.unreadable, e)
		if !c.isRecorded { // after a failure the next upload tries again
			c.isRecorded = c.r.publishJSON(destinationName, c.destination().members()) == nil
		}
		return nil
	case !errors.As(err, &defect):
		return err
	case errors.Is(err, fs.ErrNotExist): // retention has deleted the file
		return nil
	case defect.isReadError:
		c.unreadable[e] = cmp.Or(c.unreadable[e], time.Now())
		if time.Since(c.unreadable[e]) < rereadTimeout {
			return err
		}
	}
	c.damaged[e] = true
	c.r.recordDamage(defect)
	c.log.Warn("a damaged file is not uploaded, nor are the changes that depend on it", "error", err)
	return nil
}

// escalate tells the run of damaged files, so that it takes a base if its position needs one of them. It does so at
// most hourly, or a disk that damages every file would fill up with bases.
func (c *copier) escalate() {
	if len(c.damaged) == 0 || time.Since(c.escalated) < listEvery {
		return
	}
	v := &c.r.inventory
	defer v.lock()()
	for e := range c.damaged {
		if !slices.Contains(v.damaged, e) {
			v.damaged, c.escalated = append(v.damaged, e), time.Now()
		}
	}
}
