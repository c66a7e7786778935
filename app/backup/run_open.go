package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/dump"
	"github.com/tikvx/tikvx/app/internal/clientaccess"
	"github.com/tikvx/tikvx/app/internal/rangeread"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// open locks the folder, and creates or resumes the backup in it. It changes nothing before the folder and the source
// have passed their checks.
func (r *runner) open(ctx context.Context) (io.Closer, error) {
	access := clientaccess.Of(r.db)
	if err := access.CheckKeys(ctx, "backup", key.Txn); err != nil {
		return nil, err
	}
	r.identity = identity{cluster: r.db.Admin().ClusterID(), keyspace: ports.NullKeyspace, keys: r.opts.Range}
	if keyspace := access.Codec(key.Txn).Keyspace; keyspace != nil {
		r.keyspace, r.keyspaceName = keyspace.ID, keyspace.Name
	}
	f, err := r.checkFolder()
	if err == nil {
		err = r.checkCopy(ctx, f)
	}
	if err == nil && f == nil {
		err = r.retry(ctx, func() error { return r.checkKind(ctx) })
	}
	if err != nil {
		return nil, err
	}
	lock, err := r.disk.lock()
	if err != nil {
		return nil, err
	}
	if err := r.openLocked(ctx); err != nil {
		_ = lock.Close() // nothing was written to it
		return nil, err
	}
	return lock, nil
}

// checkFolder returns the backup in the folder, or nil if the folder is empty or absent.
func (r *runner) checkFolder() (*folder, error) {
	f, err := r.openFolder()
	switch {
	case r.opts.Existing && (errors.Is(err, ErrNoBackup) || errors.Is(err, fs.ErrNotExist)):
		return nil, fmt.Errorf("%w: it has no %s, and an existing backup is required", ErrNoBackup, identityName)
	case errors.Is(err, ErrNoBackup):
		list, err := fs.ReadDir(r.disk, ".")
		for _, item := range list {
			if name := item.Name(); name != "lost+found" && name != lockName && name != identityName+partialSuffix {
				return nil, fmt.Errorf("%w: it has no %s, but contains other files such as %q", ErrNoBackup, identityName, name)
			}
		}
		return nil, err
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	}
	f.findKeyspaceName()
	switch {
	case f.cluster != r.cluster:
		return nil, fmt.Errorf("%w: it backs up the cluster with the ID %d, but this cluster has the ID %d",
			ErrOtherSource, f.cluster, r.cluster)
	case f.keyspace != r.keyspace || f.keyspaceName != "" && f.keyspaceName != r.keyspaceName:
		return nil, fmt.Errorf("%w: it backs up another keyspace", ErrOtherSource)
	case !sameRange(f.keys, r.keys):
		return nil, cmp.Or(f.checkIdentity(), fmt.Errorf("%w: it backs up another range", ErrOtherSource))
	}
	return f, nil
}

// checkKind rejects a source that has only raw keys, or whose stores reject the client's transactions. Outside
// keyspaces it rejects any raw key in the range, since a raw write into a watched region can stop its store.
func (r *runner) checkKind(ctx context.Context) error {
	has := func(raw bool, keys app.KeyRange) bool { return rangeread.HasKeysAtStart(ctx, r.db, raw, keys) }
	if has(true, r.keys) && (r.keyspace == ports.NullKeyspace || !has(false, r.keys)) ||
		has(true, app.KeyRange{}) && !has(false, app.KeyRange{}) && !has(false, r.keys) {
		return fmt.Errorf("%w: the source has raw keys, which have no continuous backup", dump.ErrKind)
	}
	snapshot, err := r.db.Snapshot(ctx)
	if err == nil {
		_, err = snapshot.Exists(ctx, key.Next(r.keys.Start))
	}
	if errors.Is(err, app.ErrTooOld) { // GC has passed a slow read, which the stores have accepted
		return nil
	}
	return err
}

func (r *runner) openLocked(ctx context.Context) error {
	f, err := r.checkFolder() // another writer may have come and gone
	if err == nil {
		err = r.disk.checkLock()
	}
	if err != nil {
		return err
	}
	if f != nil {
		r.job = f.job
	} else {
		r.job = newID()
		if err := r.publishJSON(identityName, nil); err != nil {
			return err
		}
	}
	r.disk = guardedDisk{r.disk, r.checkOwnership}
	if f != nil {
		return r.resume(ctx, f)
	}
	r.useSettings(settings{})
	r.log.Info("a new backup starts", "job", r.job)
	return r.begin(ctx, entry{})
}

// begin sets the position at the newest file, which is durable, and makes the first report.
func (r *runner) begin(ctx context.Context, newest entry) (err error) {
	r.position = newest.through
	r.barrier = newBarrier(r, newest)
	r.inventory.lastSegment = r.position
	r.lastBase, err = r.survey(ctx, baseAt(r.position), func(*Progress) {})
	return err
}

// resume continues after the newest file.
func (r *runner) resume(ctx context.Context, f *folder) error {
	newest := f.newest()
	if newest.through != 0 {
		err := f.check(ctx, newest, newest.kind == segmentKind)
		if errors.Is(err, ErrDamaged) && f.readErr == nil {
			return cmp.Or(f.checkIdentity(), fmt.Errorf("%w; restore that file from a copy, or remove the file", err))
		} else if err != nil {
			return err
		}
	}
	if err := r.resumeSettings(ctx, f); err != nil {
		return err
	}
	if err := r.resumeRecord(f); err != nil {
		return err
	}
	status, err := f.inspect(ctx, false)
	if err != nil {
		return err
	}
	for _, damage := range status.Damaged {
		r.log.Warn("the backup has a damaged file", "error", damage)
		r.inventory.damaged = append(r.inventory.damaged, damage.entry)
	}
	r.inventory.markers = f.markers
	list, err := fs.ReadDir(r.disk, ".")
	if err != nil {
		return err
	}
	for _, item := range list {
		name, isPartial := strings.CutSuffix(item.Name(), partialSuffix)
		if _, isOwn := parseName(name); isPartial && (isOwn || parseRecordName(name) != 0) {
			discard(r.disk, name)
		}
	}
	// The previous run may have ended before it synced the folder. Sync it now, so that the barrier does not advance
	// past a file that a crash could still lose.
	if err := r.disk.sync(); err != nil {
		return err
	}
	r.recordDamage(status.Damaged...)
	if status.LastDump != 0 {
		r.prune(ctx, status.LastDump) // a lower Keep must make room even if no base fits on the disk
	}
	r.log.Info("the backup resumes", "job", r.job, "position", describe(newest.through), "keep", r.settings.keep)
	return r.begin(ctx, newest)
}
