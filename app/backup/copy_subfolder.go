package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

// This file keeps a second history out of a copy. If a cluster and its folder return from a disk snapshot, the run
// records the lost hours again, without their writes. The copy has the only true record of those hours, so the run
// leaves it alone, and uploads to a new subfolder.

// subfolderName is the folder's record of such a move.
const subfolderName = "subfolder.json"

var errAwaitingBase = errscope.New("uploads to the new subfolder begin with the next full snapshot")

// subfolder is the part of the store that a job writes to.
type subfolder struct {
	// name is the job's ID until the first move.
	name string
	// since is the timestamp of the last move, or 0. Files that begin earlier are not uploaded.
	since ports.Timestamp
	// hasRecord is set if the move was entered in the record of defects, so that a folder without one has lost it.
	hasRecord bool
}

// members returns the subfolder as members for [identity.encode].
func (s subfolder) members() []byte {
	return fmt.Appendf(nil, `,"subfolder":"%s","since":"%d","recorded":%t`, s.name, uint64(s.since), s.hasRecord)
}

// readSubfolder returns the subfolder of a job. A damaged record counts as absent, which at worst causes another move.
func readSubfolder(dir fs.FS, job string) (s subfolder, _ error) {
	err := readJSON(dir, subfolderName, func(id identity, o dumpfile.Object) (err error) {
		if id.job != job || json.Unmarshal(o["subfolder"], &s.name) != nil || !isID(s.name) {
			return errForeign
		}
		s.hasRecord = string(o["recorded"]) == "true"
		s.since, err = o.Timestamp("since")
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrDamaged) {
		return subfolder{name: job}, nil
	}
	return s, err
}

// lastUsed returns the subfolder that shows how a job has uploaded so far: s, or the job's first one while s is empty.
func (s subfolder) lastUsed(folders map[string]objectSet, job string) string {
	if len(folders[s.name]) == 0 {
		return job
	}
	return s.name
}

// filter removes from a catalog the files that do not belong in the subfolder.
func (s subfolder) filter(c catalog) catalog {
	for _, files := range []*[]entry{&c.bases, &c.segments, &c.markers, &c.notes} {
		*files = slices.DeleteFunc(*files, func(e entry) bool { return e.after < s.since })
	}
	return c
}

// isRolledBack reports whether the newest segment of a copy belongs to a history that the folder lacks. resumed is the
// folder's position at the start of the run. That position alone does not decide: an earlier run may have advanced it
// past the copy during an outage of the store. The folder then has other files for the segment's time.
func isRolledBack(local catalog, resumed ports.Timestamp, newest entry) bool {
	return newest.through > resumed ||
		!slices.Contains(local.segments, newest) && slices.ContainsFunc(local.inOrder(), newest.overlaps)
}

// chooseSubfolder sets the subfolder from the folder's record and the first listing, before any upload or deletion.
func (c *copier) chooseSubfolder(ctx context.Context, folders map[string]objectSet) (err error) {
	if c.subfolder, err = readSubfolder(c.r.disk, c.r.job); err != nil {
		return err
	}
	if err := c.checkEncryption(folders, c.subfolder.lastUsed(folders, c.r.job)); err != nil {
		return err
	}
	if err := c.moveIfRolledBack(ctx, folders[c.subfolder.name]); err != nil {
		return err
	}
	c.queueRollbacks(folders)
	c.r.copySince.Store(uint64(c.subfolder.since))
	return nil
}

// moveIfRolledBack chooses and records a new subfolder if the objects in the current one have another history.
func (c *copier) moveIfRolledBack(ctx context.Context, objects objectSet) error {
	local, err := c.listFolder()
	newest := catalog{segments: objects.catalog().segments}.newest()
	if err != nil || !isRolledBack(local, c.resumed, newest) {
		return err
	}
	now, err := c.r.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	if err := c.recordRollback(local, objects, newest, now); err != nil {
		return err
	}
	moved := subfolder{name: newID(), since: now, hasRecord: true}
	if err := c.r.publishJSON(subfolderName, moved.members()); err != nil {
		return err
	}
	c.log.Warn("the bucket has changes that the folder lacks, perhaps because the disk was restored from a snapshot; "+
		"they stay restorable from the old subfolder, and uploads continue in a new one",
		"old", c.subfolder.name, "through", describe(newest.through), "new", moved.name)
	c.subfolder = moved
	return nil
}

// isBaseAwaited reports whether the copy's subfolder needs a base, and would accept one at the position.
func (r *runner) isBaseAwaited() bool {
	since := ports.Timestamp(r.copySince.Load())
	return r.lastBase < since && since <= r.position
}
