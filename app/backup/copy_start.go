package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/internal/errscope"
)

// This file checks a store at the first start with it, and starts and stops the copier.

// destinationName is the folder's record of the store that has accepted an upload.
const destinationName = "copy.json"

// destination is the content of copy.json.
type destination struct {
	name        string
	isEncrypted bool
}

func (o *CopyOptions) destination() destination { return destination{o.Name, o.Encrypt != nil} }

// members returns the destination as members for [identity.encode].
func (d destination) members() []byte {
	name, _ := json.Marshal(d.name) // a string has an encoding
	return fmt.Appendf(nil, `,"store":%s,"encrypted":%t`, name, d.isEncrypted)
}

// readDestination reads copy.json. isRecorded is false if that fails, and the next upload then writes it again.
func readDestination(dir fs.FS) (d destination, isRecorded bool) {
	err := readJSON(dir, destinationName, func(_ identity, o dumpfile.Object) error {
		d.isEncrypted = string(o["encrypted"]) == "true"
		return json.Unmarshal(o["store"], &d.name)
	})
	return d, err == nil
}

// checkCopy validates the options of the copy. Unless the folder has recorded an upload with them, it also lists the
// store. f is nil for a new backup.
func (r *runner) checkCopy(ctx context.Context, f *folder) error {
	o := r.opts.Copy
	recorded, isRecorded := readDestination(r.disk)
	if isRecorded && (o == nil || o.Name != recorded.name) {
		r.log.Warn("the backup is no longer uploaded to the bucket recorded in "+destinationName, "store", recorded.name)
	}
	switch {
	case o == nil:
		return nil
	case o.Store == nil:
		return callerr.Misuse("backup", "Copy.Store", "must not be nil")
	case o.Encrypt == nil && len(o.Recipients) > 0:
		return callerr.Misuse("backup", "Copy.Encrypt", "must be set if there are recipients")
	}
	switch {
	case isRecorded && recorded == o.destination():
		return nil
	case recorded.name == o.Name && recorded.isEncrypted:
		return ErrEncrypted
	}
	list, err := o.Store.List(ctx, "")
	if err != nil {
		return storeError(ctx, err)
	}
	folders := groupObjects(list)
	var job string
	if f != nil {
		own, err := readSubfolder(r.disk, f.job)
		if err != nil {
			return err
		}
		job = own.lastUsed(folders, f.job)
	}
	if len(folders[""]) > 0 && (job == "" || len(folders[job]) == 0) {
		return errTopLevel
	}
	return o.checkEncryption(folders, job)
}

// errTopLevel refuses a store that is itself the folder of a backup. Readers name that backup by the store alone, which
// a job's subfolder would make ambiguous.
var errTopLevel = errscope.New("the bucket has backup files directly under this prefix; choose another prefix")

// checkEncryption returns [ErrEncrypted] if a job's uploads would be plain by mistake. A job that already has a plain
// copy is not affected by other jobs.
func (o *CopyOptions) checkEncryption(folders map[string]objectSet, job string) error {
	if o.Encrypt != nil {
		return nil
	}
	for folder, objects := range folders {
		if encrypted, _ := objects.count(); encrypted > 0 && (folder == job || len(folders[job]) == 0) {
			return ErrEncrypted
		}
	}
	return nil
}

// storeError wraps an error of a store.
func storeError(ctx context.Context, err error) error {
	if err := callerr.ContextError(ctx, "backup"); err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	return fmt.Errorf("%w: %w", ErrStore, err)
}

// startCopier starts the copier, if there is a store. The returned context also ends if the store refuses the first
// upload, and finish then returns that error. Otherwise, if ctx has ended, finish waits for the last uploads until work
// ends.
func (r *runner) startCopier(ctx, work context.Context) (_ context.Context, finish func() error) {
	if r.opts.Copy == nil {
		return ctx, func() error { return nil }
	}
	running, stopRun := context.WithCancel(ctx)
	work, abort := context.WithCancel(work)
	c, last, done := newCopier(r), make(chan struct{}), make(chan error, 1)
	go func() {
		err := c.run(work, last)
		stopRun()
		done <- err
	}()
	return running, func() error {
		defer abort()
		if ctx.Err() == nil {
			abort()
		}
		close(last)
		return <-done
	}
}

// notifyCopier makes the copier, if there is one, look at the folder.
func (r *runner) notifyCopier() {
	select {
	case r.published <- struct{}{}:
	default:
	}
}

// isRefusal reports whether an error of the copier is one that waiting does not cure.
func isRefusal(err error) bool {
	return errors.Is(err, ErrEncrypted) || errors.Is(err, ErrStore) && errors.Is(err, fs.ErrPermission)
}
