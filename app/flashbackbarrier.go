package app

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// The barrier of a flashback keeps the old values, and says which call works on the job: the one that has set it. A
// call that takes the job over sets a barrier with a name of its own, and deletes the present one. PD tells exactly one
// caller that it has deleted a barrier, so that one of several calls gets the job. When the job is done, its barrier is
// deleted: a call that finds none of the job has nothing left to do, however long it stood still.

// flashbackStart is how long the barrier of a flashback lives that has locked no region yet. Later ones live until the
// job is done: without the old versions it could not be finished.
const flashbackStart = time.Hour

// The names of barriers begin with flashbackPrefix. They end with cancelledSuffix from the time at which a job begins
// to be cancelled: its open regions are not all finished then, so that it must not be resumed.
const (
	flashbackPrefix = "flashback-"
	cancelledSuffix = "-cancelled"
)

// spaceMark stands before the keyspace in the names of all barriers of a job but the first: PD shows them to clients of
// all keyspaces.
const spaceMark = "-in-"

// cancelled reports whether the barriers of a job say that it is given up.
func cancelled(names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, cancelledSuffix) })
}

// spaceTag is what follows spaceMark for the jobs of this client.
func (f *flashback) spaceTag() string {
	if k := f.admin.client.keyspace; k != nil {
		return "keyspace-" + strconv.FormatUint(uint64(k.ID), 10)
	}
	return "no-keyspace"
}

// elsewhere reports whether a barrier is that of a job in another keyspace.
func (f *flashback) elsewhere(name string) bool {
	_, tag, tagged := strings.Cut(strings.TrimSuffix(name, cancelledSuffix), spaceMark)
	return tagged && tag != f.spaceTag()
}

// barrierOf returns the name of a job's first barrier, with which the names of the others begin.
func barrierOf(job *FlashbackJob) string {
	return flashbackPrefix + strconv.FormatUint(uint64(job.StartTS), 10)
}

// barriers returns the names of the job's barriers.
func (f *flashback) barriers(ctx context.Context) (names []string, err error) {
	state, err := f.admin.gcState(ctx, f.op)
	for _, b := range state.Barriers {
		if name := barrierOf(&f.job); b.Name == name || strings.HasPrefix(b.Name, name+"-") {
			names = append(names, b.Name)
			f.job.To = cmp.Or(f.job.To, b.TS) // it is not known if the job is lost
		}
	}
	return names, err
}

// hold sets a barrier.
func (f *flashback) hold(ctx context.Context, name string, life time.Duration) error {
	_, err := f.admin.ask(ctx, f.op, ports.AdminRequest{Kind: ports.AdminSetBarrier, Name: name, TS: f.job.To, TTL: life})
	return err
}

// release deletes a barrier, and reports whether it was there.
func (f *flashback) release(ctx context.Context, name string) (deleted bool, err error) {
	r := ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Name: name}
	reply, unanswered, err := f.admin.request(ctx, f.op, r)
	switch {
	case err != nil:
		return false, err
	case reply.Refusal != ports.AdminAccepted:
		return false, refusalError(f.op, &r, reply.Refusal)
	}
	return reply.Found || unanswered, nil // an attempt without an answer may have deleted it
}

// takeOver makes the call the one that works on a job that was stored. done: there is nothing left to do.
func (f *flashback) takeOver(ctx context.Context) (done bool, err error) {
	names, err := f.barriers(ctx)
	switch {
	case err != nil:
		return false, err
	case len(names) == 0 && f.job.Phase == FlashbackFinishing && len(f.job.Rest)+len(f.job.Unsure) == 0:
		return true, nil
	case len(names) == 0:
		return false, refused(f.op, ErrRejected, "", "another process has finished the flashback; "+
			"if its barrier was deleted or has expired, see CancelFlashback")
	case cancelled(names):
		return false, refused(f.op, ErrRejected, "", "the flashback is cancelled; CancelFlashback completes that")
	case f.job.Phase == FlashbackBegun:
		return false, f.replace(ctx, names, flashbackStart)
	}
	return false, f.replace(ctx, names, ports.Forever)
}

// replace sets a new barrier instead of others. It fails if none of them is there any more.
func (f *flashback) replace(ctx context.Context, names []string, life time.Duration) error {
	ts, err := f.admin.client.timestamp(ctx, f.op, f.admin.client.deadline(ctx))
	if err != nil {
		return err
	}
	own := barrierOf(&f.job) + "-" + strconv.FormatUint(uint64(ts), 10) + spaceMark + f.spaceTag()
	if f.cancels {
		own += cancelledSuffix
	}
	if err := f.hold(ctx, own, life); err != nil {
		return err
	}
	replaced := false
	for _, name := range names {
		deleted, err := f.release(ctx, name)
		if err != nil {
			return err
		}
		replaced = replaced || deleted
	}
	if !replaced {
		_, err := f.release(ctx, own)
		return cmp.Or(err, f.lost())
	}
	f.barrier = own
	return nil
}

// finish ends the job: it has no barrier any more. Others than that of the call are left of calls that died, or will
// not get the job.
func (f *flashback) finish(ctx context.Context) error {
	deleted, err := f.release(ctx, f.barrier)
	if err == nil && !deleted {
		err = f.lost()
	}
	if err != nil {
		return err
	}
	names, err := f.barriers(ctx)
	for _, name := range names {
		if _, failed := f.release(ctx, name); err == nil {
			err = failed
		}
	}
	return err
}

// lost returns the error of a call that does not work on the job any more.
func (f *flashback) lost() error {
	return refused(f.op, ErrRejected, "", "another process has finished the flashback, or goes on with it")
}

// owned fails if the call does not work on the job any more.
func (f *flashback) owned(ctx context.Context) error {
	names, err := f.barriers(ctx)
	if err == nil && !slices.Contains(names, f.barrier) {
		err = f.lost()
	}
	return err
}

// withdraw ends a call if it does not work on the job any more. Regions of a range that it has locked after the end of
// the job are opened: no other call knows of them.
func (f *flashback) withdraw(ctx context.Context, r KeyRange) (lost bool, err error) {
	names, err := f.barriers(ctx)
	if err != nil || slices.Contains(names, f.barrier) {
		return false, nil // the next step needs PD, too
	}
	if (len(names) == 0 || cancelled(names)) && f.job.Phase == FlashbackPreparing {
		if err := f.reopen(ctx, r); err != nil {
			return true, err
		}
	}
	return true, f.lost()
}
