package run

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// lockScenario runs administrative jobs on ranges that hold every kind of lock, of running transactions and of crashed
// clients. As the manual demands, no transaction takes a lock or commits while a job sends requests. The cluster has no
// faults, so every job must succeed, no store may crash, and the safe timestamp must not stay behind a removed lock.
// No job may change a key outside its range; see [outsideWrite].
type lockScenario struct {
	*trial
	task *sim.Task
	db   *app.Client

	// prefix is the common prefix of the current job's keys. holding has the job's open transactions, and sharing is set
	// if one of them has a shared lock.
	prefix  string
	holding []*app.Txn
	sharing bool
	clients int
	outside []*outsideWrite
}

const (
	lockJobs = 4
	// lockJobTime is the usual time of a job. Some wait for GC.
	lockJobTime = 20 * time.Minute
	// lockExpiry exceeds the TTL of a crashed client's locks.
	lockExpiry = 30 * time.Second
)

// holderKind is the way in which a transaction comes to hold locks.
type holderKind uint8

const (
	holdShared holderKind = iota
	holdExclusive
	holdFlushed
	// holdCommitting crashes at some point of its commit.
	holdCommitting
	holderKinds
)

func runAdminLocks(t *trial) {
	t.start(setup{Chooser: sim.NewSwarm(t.random.Uint64(), 0), twoPhase: true}) // each client draws its commit modes
	r := &lockScenario{trial: t}
	r.db, _ = r.openNext()
	t.do("admin", lockJobs*lockJobTime, func(task *sim.Task) {
		r.task = task
		for i := range lockJobs {
			r.prefix = fmt.Sprintf("job%d/", i)
			t.must("the job on "+r.prefix, lockJobTime, r.runJob)
		}
	})
}

func (r *lockScenario) openNext(opts ...app.ClientOption) (*app.Client, *sim.Client) {
	r.clients++
	return r.open(fmt.Sprint("client", r.clients), opts...)
}

func (r *lockScenario) key(name string) []byte { return []byte(r.prefix + name) }

func (r *lockScenario) keys() app.KeyRange { return app.PrefixRange([]byte(r.prefix)) }

// runJob fills a new range of two regions, lets transactions lock it, and runs a job on it.
func (r *lockScenario) runJob(ctx context.Context) error {
	admin := r.db.Admin()
	before, err := r.db.Timestamp(ctx)
	if err != nil {
		return err
	}
	err = r.db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
		return errors.Join(tx.Put(r.key("a"), []byte("v")), tx.Put(r.key("parent"), []byte("v")))
	})
	bounds := [][]byte{r.key(""), r.key("m"), []byte("zone")}[r.choose(2):]
	if err := errors.Join(err, errorOf(admin.SplitRegions(ctx, bounds)), r.writeOutside(ctx)); err != nil {
		return err
	}
	r.lockRange(ctx, holderKinds)
	switch r.choose(6) {
	case 0:
		err = errorOf(admin.ResolveLocks(ctx, r.keys(), ports.MaxTimestamp))
	case 1:
		err = r.destroy(ctx, before)
	case 2, 3:
		err = errorOf(admin.DeleteRange(ctx, r.keys()))
	default:
		err = r.flashback(ctx, before)
	}
	r.release(ctx)
	r.checkOutside(ctx)
	r.checkSafeTS(ctx)
	return err
}

func errorOf[T any](_ T, err error) error { return err }

// lockRange starts up to four transactions of the kinds below limit. Their requests have arrived when it returns.
func (r *lockScenario) lockRange(ctx context.Context, limit holderKind) {
	for range r.choose(5) {
		if err := r.hold(ctx, holderKind(r.choose(int(limit)))); err != nil {
			r.failf(verdict.Liveness, "a transaction could not take its locks: %v", err)
		}
	}
	r.task.Sleep(draw(r.world, time.Second, time.Second, lockExpiry))
}

// hold lets a new client lock keys of the range. The primary key lies in the range or outside it.
func (r *lockScenario) hold(ctx context.Context, kind holderKind) error {
	db, process := r.openNext([]app.ClientOption{app.FastCommits()}[:r.choose(2)]...)
	primary := fmt.Append([]byte(draw(r.world, r.prefix+"b", "child")), r.clients)
	own := fmt.Append(r.key("n"), r.clients)
	var opts []app.TxnOption
	shares := kind == holdShared || kind == holdCommitting && r.choose(2) == 0
	switch {
	case shares || kind == holdExclusive:
		opts = append(opts, app.Pessimistic())
	case kind == holdFlushed:
		opts = append(opts, app.Pipelined())
	}
	tx, err := db.Begin(ctx, opts...)
	if err != nil {
		return err
	}
	err = errors.Join(tx.Put(primary, []byte("v")), tx.Put(own, []byte("v")))
	switch {
	case err != nil:
	case shares:
		err = errorOf(tx.Lock(ctx, [][]byte{primary}))
		err = errors.Join(err, errorOf(tx.Lock(ctx, [][]byte{r.key("parent")}, app.Shared())))
	case kind == holdExclusive:
		err = errorOf(tx.Lock(ctx, [][]byte{primary, own}))
	case kind == holdFlushed:
		err = tx.Flush(ctx)
	}
	switch {
	case kind == holdCommitting:
		after := time.Duration(1+r.choose(16)) * time.Millisecond / 4
		r.crashDuring(process, after, func() { _, _ = tx.Commit(ctx) }) // any outcome will do
	case r.choose(2) == 0:
		process.Crash()
	default:
		r.holding, r.sharing = append(r.holding, tx), r.sharing || shares
	}
	return err
}

// release rolls back the running transactions. The job may have done so already, or may have closed their regions.
func (r *lockScenario) release(ctx context.Context) {
	for _, tx := range r.holding {
		_ = tx.Rollback(ctx)
	}
	r.holding, r.sharing = nil, false
	r.task.Sleep(lockExpiry)
}

// destroy lets GC resolve the range's locks and pass the timestamp since, locks the range again, and destroys it.
func (r *lockScenario) destroy(ctx context.Context, since ports.Timestamp) error {
	r.release(ctx)
	r.checkOutside(ctx)
	r.task.Sleep(longGCLifeTime)
	if _, err := r.db.Admin().GC(ctx, longGCLifeTime); err != nil {
		return err
	}
	if err := r.writeOutside(ctx); err != nil {
		return err
	}
	r.lockRange(ctx, holderKinds)
	return r.db.Admin().DestroyRange(ctx, r.keys(), app.UnusedSince(since))
}

// flashback restores the range. Transactions take more shared locks while the job pauses before its first region. The
// job must be blocked while one of their holders runs, and must finish once they have all ended or expired.
func (r *lockScenario) flashback(ctx context.Context, to ports.Timestamp) error {
	var job app.FlashbackJob
	save := func(j app.FlashbackJob) error {
		if j.Phase == app.FlashbackPreparing && job.Phase == app.FlashbackBegun {
			r.lockRange(ctx, holdShared+1)
		}
		job = j
		return nil
	}
	admin, parallel := r.db.Admin(), app.Parallel(1+r.choose(2))
	for attempt := 1; ; attempt++ {
		var err error
		if job.StartTS == 0 {
			_, err = admin.Flashback(ctx, r.keys(), to, save, parallel)
		} else {
			_, err = admin.ResumeFlashback(ctx, job, app.SaveFlashback(save), parallel)
		}
		if err == nil && r.sharing {
			return errors.New("a flashback has succeeded beside a running transaction's shared lock")
		}
		if !errors.Is(err, app.ErrBlocked) || attempt == 3 {
			return err
		}
		r.release(ctx)
	}
}

// checkSafeTS resolves the range's remaining locks, which have expired. Nothing may hold back its safe timestamp then.
func (r *lockScenario) checkSafeTS(ctx context.Context) {
	keys := r.keys()
	if _, err := r.db.Admin().ResolveLocks(ctx, keys, ports.MaxTimestamp); err != nil {
		r.failf(verdict.Liveness, "%v", err)
	}
	extent := mvcc.Extent{Start: mvcc.AppendEncoded(nil, keys.Start), End: mvcc.AppendEncoded(nil, keys.End)}
	running := func(start ports.Timestamp) (ports.Timestamp, bool) { return start + 1, true }
	if oldest := r.world.Engine().Oldest(extent, running); oldest != ports.MaxTimestamp {
		r.failf(verdict.DeleteRange, "the safe timestamp stays behind a lock of %d that no call can resolve", oldest)
	}
}
