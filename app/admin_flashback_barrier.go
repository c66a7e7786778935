package app

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/watch"
	"github.com/tikvx/tikvx/ports"
)

// A flashback's GC barrier protects the old versions, and also identifies the call that owns the job. To take a job
// over, a call sets a barrier with a new name and deletes the current barrier. PD reports a successful deletion to
// exactly one caller, so only one of several competing calls gets the job. A finished job has no barrier, so a call
// that finds no barrier must stop, however long the call was suspended.

// flashbackStartTTL is the TTL of a flashback's barrier before any region is closed. Later barriers never expire,
// because the job cannot finish without the old versions.
const flashbackStartTTL = time.Hour

// Barrier names start with flashbackPrefix. They end with cancelledSuffix once cancellation has begun: an open region
// is then not necessarily restored, so the job must not be resumed.
const (
	flashbackPrefix = watch.FlashbackJobPrefix
	cancelledSuffix = "-cancelled"
)

// keyspaceMark precedes the keyspace tag in the names of all but the first barrier of a job. The tag is needed because
// PD shows barriers to clients of all keyspaces.
const keyspaceMark = "-in-"

// isCancelled reports whether a job's barrier names mark it as cancelled.
func isCancelled(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, cancelledSuffix) })
}

// keyspaceTag identifies the client's keyspace in barrier names.
func (f *flashback) keyspaceTag() string {
	if k := f.admin.client.keyspace; k != nil {
		return "keyspace-" + strconv.FormatUint(uint64(k.ID), 10)
	}
	return "no-keyspace"
}

// inOtherKeyspace reports whether the named barrier belongs to a job in another keyspace.
func (f *flashback) inOtherKeyspace(name string) bool {
	_, tag, tagged := strings.Cut(strings.TrimSuffix(name, cancelledSuffix), keyspaceMark)
	return tagged && tag != f.keyspaceTag()
}

// barrierOf returns the name of a job's first barrier, which is a prefix of the names of its later barriers.
func barrierOf(job *FlashbackJob) string {
	return flashbackPrefix + strconv.FormatUint(uint64(job.StartTS), 10)
}

// barriers returns the names of the job's barriers.
func (f *flashback) barriers(ctx context.Context) (names []string, err error) {
	state, err := f.admin.gcState(ctx, f.op)
	for _, b := range state.Barriers {
		if name := barrierOf(&f.job); b.Name == name || strings.HasPrefix(b.Name, name+"-") {
			names = append(names, b.Name)
			f.job.To = cmp.Or(f.job.To, b.TS) // CancelFlashback does not know To
		}
	}
	return names, err
}

// setBarrier sets a GC barrier at the job's target timestamp.
func (f *flashback) setBarrier(ctx context.Context, name string, ttl time.Duration) error {
	r := ports.AdminRequest{Kind: ports.AdminSetBarrier, Name: name, TS: f.job.To, TTL: ttl}
	_, err := f.admin.callPD(ctx, f.op, r)
	return err
}

// deleteBarrier deletes a GC barrier, and reports whether it existed.
func (f *flashback) deleteBarrier(ctx context.Context, name string) (deleted bool, err error) {
	r := ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Name: name}
	reply, mayBeApplied, err := f.admin.requestPD(ctx, f.op, r)
	switch {
	case err != nil:
		return false, err
	case reply.Refusal != ports.AdminAccepted:
		return false, rejectionError(f.op, &r, reply.Refusal)
	}
	return reply.Found || mayBeApplied, nil // an attempt whose response was lost may have deleted it
}

// takeOver makes this call the owner of a saved job. done reports that the job is already complete.
func (f *flashback) takeOver(ctx context.Context) (done bool, err error) {
	names, err := f.barriers(ctx)
	switch {
	case err != nil:
		return false, err
	case len(names) == 0 && f.job.Phase == FlashbackFinishing && len(f.job.Rest)+len(f.job.Unsure) == 0:
		return true, nil
	case len(names) == 0:
		return false, newError(f.op, ErrRejected, "", "another process has finished the flashback; "+
			"if its barrier was deleted or has expired, see CancelFlashback")
	case isCancelled(names):
		return false, newError(f.op, ErrRejected, "", "the flashback is cancelled and cannot be resumed; "+
			"use CancelFlashback to reopen its range")
	case f.job.Phase == FlashbackBegun:
		return false, f.replaceBarriers(ctx, names, flashbackStartTTL)
	}
	return false, f.replaceBarriers(ctx, names, ports.Forever)
}

// replaceBarriers sets a new barrier for this call, and deletes the named barriers. If none of them existed, this call
// has lost the job: it deletes its new barrier and fails.
func (f *flashback) replaceBarriers(ctx context.Context, names []string, ttl time.Duration) error {
	ts, err := f.admin.client.timestamp(ctx, f.op, f.admin.client.deadline(ctx))
	if err != nil {
		return err
	}
	own := barrierOf(&f.job) + "-" + strconv.FormatUint(uint64(ts), 10) + keyspaceMark + f.keyspaceTag()
	if f.cancelling {
		own += cancelledSuffix
	}
	if err := f.setBarrier(ctx, own, ttl); err != nil {
		return err
	}
	replaced := false
	for _, name := range names {
		deleted, err := f.deleteBarrier(ctx, name)
		if err != nil {
			return err
		}
		replaced = replaced || deleted
	}
	if !replaced {
		_, err := f.deleteBarrier(ctx, own)
		return cmp.Or(err, f.notOwnerError())
	}
	f.barrier = own
	return nil
}

// finish deletes all GC barriers of the job, also those of calls that crashed or failed to take it over.
func (f *flashback) finish(ctx context.Context) error {
	deleted, err := f.deleteBarrier(ctx, f.barrier)
	if err == nil && !deleted {
		err = f.notOwnerError()
	}
	if err != nil {
		return err
	}
	names, err := f.barriers(ctx)
	for _, name := range names {
		if _, deleteErr := f.deleteBarrier(ctx, name); err == nil {
			err = deleteErr
		}
	}
	return err
}

// notOwnerError returns the error for a call that no longer owns the job.
func (f *flashback) notOwnerError() error {
	return newError(f.op, ErrRejected, "",
		"another process has finished the flashback, or has resumed it; leave the job to that process")
}

// checkOwner returns an error if this call no longer owns the job.
func (f *flashback) checkOwner(ctx context.Context) error {
	names, err := f.barriers(ctx)
	if err == nil && !slices.Contains(names, f.barrier) {
		err = f.notOwnerError()
	}
	return err
}

// stopIfNotOwner checks ownership after a step over r. If the job has ended or was cancelled meanwhile, stopIfNotOwner
// reopens the regions that the step has closed, since no other call knows of them.
func (f *flashback) stopIfNotOwner(ctx context.Context, r KeyRange) (lost bool, err error) {
	names, err := f.barriers(ctx)
	if err != nil || slices.Contains(names, f.barrier) {
		return false, nil // ignore a PD error: the next step checks again
	}
	if (len(names) == 0 || isCancelled(names)) && f.job.Phase == FlashbackPreparing {
		if err := f.reopen(ctx, r); err != nil {
			return true, err
		}
	}
	return true, f.notOwnerError()
}
