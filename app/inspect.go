package app

import (
	"bytes"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/ports"
)

// Lock is a transaction's lock on a key. The transaction may or may not still be running.
type Lock = ports.Lock

// lockPageSize is the number of locks per ScanLock request.
const lockPageSize = 1024

// Locks iterates, in key order, over the locks in a range whose transactions began at or before maxTS. Pass
// [ports.MaxTimestamp] for all locks. Locks of commits in progress are included; only locks that persist were abandoned
// by their client. The call changes nothing; [Admin.ResolveLocks] removes abandoned locks. An error ends the loop.
func (a *Admin) Locks(ctx context.Context, r KeyRange, maxTS ports.Timestamp) iter.Seq2[Lock, error] {
	const op = "locks"
	return observeSeq(a.client, ctx, op, nil, func(ctx context.Context, yield func(Lock, error) bool) {
		if err := a.checkLockScan(ctx, op, r, maxTS); err != nil {
			yield(Lock{}, err)
			return
		}
		a.scanLocks(ctx, op, r, maxTS, yield)
	})
}

// scanLocks yields the locks of a range page by page, and at most one error as its last element.
func (a *Admin) scanLocks(
	ctx context.Context, op string, r KeyRange, maxTS ports.Timestamp, yield func(Lock, error) bool,
) {
	spec := admin.InspectSpec{Verb: ports.VerbScanLock, Range: r, MaxTS: maxTS, Limit: lockPageSize}
	for more := !r.Empty(); more; {
		var locks []Lock
		err := a.inspect(ctx, op, spec, func(m *admin.Inspect) {
			if locks = m.Locks(); len(locks) == 1 && len(locks[0].Shared) >= spec.Limit {
				locks, spec.Limit = nil, 2*spec.Limit // a page cannot start within a shared lock's holders
				return
			}
			spec.Range, more = m.Rest()
			spec.Limit = lockPageSize
		})
		if err != nil {
			yield(Lock{}, err)
			return
		}
		for i := range locks {
			if !yield(locks[i], nil) {
				return
			}
		}
	}
}

func (a *Admin) checkLockScan(ctx context.Context, op string, r KeyRange, maxTS ports.Timestamp) error {
	if err := a.checkTxnCall(ctx, op); err != nil {
		return err
	}
	switch {
	case len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0:
		return misuse(op, "range", "end before start")
	case !maxTS.Readable():
		return misuse(op, "timestamp", "no transaction begins at it")
	}
	return a.client.checkNotFuture(ctx, op, maxTS, a.client.deadline(ctx))
}

// inspect sends a read-only command to one region. On success it calls collect, before the state machine is released.
func (a *Admin) inspect(ctx context.Context, op string, spec admin.InspectSpec, collect func(*admin.Inspect)) error {
	c := a.client
	if err := a.checkTxnCall(ctx, op); err != nil {
		return err
	}
	spec.Deadline = c.deadline(ctx)
	o := poolsOf(c).inspects.Op()
	o.Machine.Init(spec)
	o.Endable()
	runErr := o.Run(ctx)
	failure := *o.Machine.Failure()
	if runErr == nil && !failure.Failed() {
		collect(&o.Machine)
	}
	runErr = closedIfCancelled(ctx, runErr, &failure)
	o.Release()
	if runErr != nil || failure.Failed() {
		return opError(ctx, op, NotApplied, runErr, &failure)
	}
	return nil
}

// Versions returns the committed MVCC versions of a key, newest first, including deletions. It does not wait for locks.
// It also returns versions below the GC safe point that the stores have not dropped yet.
func (a *Admin) Versions(ctx context.Context, k []byte) (_ []Version, err error) {
	const op = "versions"
	c := a.client
	defer c.observe(&ctx, &err, op, 1, nil).end(&err)
	if err := c.checkKey(op, k); err != nil {
		return nil, err
	}
	var info ports.MvccInfo
	spec := admin.InspectSpec{Verb: ports.VerbMvccGetByKey, Range: KeyRange{Start: k, End: key.Next(k)}}
	if err := a.inspect(ctx, op, spec, func(m *admin.Inspect) { info = m.Info() }); err != nil {
		return nil, err
	}
	var versions []Version
	for i := range info.Writes {
		w := &info.Writes[i]
		v := Version{Key: bytes.Clone(k), Value: w.ShortValue, TS: w.CommitTS, StartTS: w.StartTS}
		switch w.Kind {
		case ports.KindPut:
			long := slices.IndexFunc(info.Values, func(l ports.MvccValue) bool { return l.StartTS == w.StartTS })
			if len(v.Value) == 0 && long >= 0 {
				v.Value = info.Values[long].Value
			}
			if v.Value == nil {
				v.Value = []byte{}
			}
		case ports.KindDelete:
			v.Value, v.Deleted = nil, true
		default: // a lock or rollback record
			continue
		}
		versions = append(versions, v)
	}
	return versions, nil
}

// lockWaitsTimeout is how long a store may take to report its lock waits.
const lockWaitsTimeout = 10 * time.Second

// LockWaits returns the cluster's current lock waits: which transaction waits for which. If some stores do not respond,
// it returns the other stores' results together with an error. Holder is 0 for a transaction that waits for shared
// locks, whose holders TiKV does not report; [Admin.Locks] lists them.
func (a *Admin) LockWaits(ctx context.Context) (_ []Wait, err error) {
	const op = "lock waits"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	var waits []Wait
	spec := admin.StoresSpec{Verb: ports.VerbLockWaitInfo}
	err = a.sendToAllStores(ctx, op, spec, lockWaitsTimeout, func(m *admin.Stores) {
		for _, w := range m.Waits() {
			waits = append(waits, Wait{Waiter: w.Txn, Holder: w.WaitForTxn, Key: w.Key})
		}
	})
	slices.SortFunc(waits, func(x, y Wait) int { return bytes.Compare(x.Key, y.Key) })
	return waits, err
}

// rowStores returns the TiKV stores, without tombstones and columnar (TiFlash) stores.
func (a *Admin) rowStores(ctx context.Context, op string) ([]ports.Store, error) {
	stores, err := a.queryStores(ctx, op)
	if err != nil {
		return nil, err
	}
	var rows []ports.Store
	for _, s := range stores {
		if s.State != ports.StoreTombstone && !slices.ContainsFunc(s.Labels, route.Columnar) {
			rows = append(rows, s)
		}
	}
	if len(rows) == 0 {
		return nil, newError(op, ErrUnavailable, "", "PD returns no stores") // as during bootstrap
	}
	return rows, nil
}

// sendToAllStores is sendToStores for all TiKV stores.
func (a *Admin) sendToAllStores(
	ctx context.Context, op string, spec admin.StoresSpec, timeout time.Duration, collect func(*admin.Stores),
) error {
	stores, err := a.rowStores(ctx, op)
	if err != nil {
		return err
	}
	return a.sendToStores(ctx, op, stores, spec, timeout, collect)
}

// sendToStores sends one request to each store. It passes the results to collect, even if some stores have failed.
func (a *Admin) sendToStores(
	ctx context.Context, op string, stores []ports.Store, spec admin.StoresSpec, timeout time.Duration,
	collect func(*admin.Stores),
) error {
	c := a.client
	for i := range stores {
		spec.Stores = append(spec.Stores, ports.Endpoint{Store: stores[i].ID, Address: stores[i].Address})
	}
	spec.Deadline = min(c.jobDeadline(ctx), c.driver.Now().Add(timeout))
	o := poolsOf(c).storeJobs.Op()
	o.Machine.Init(spec)
	o.Endable()
	runErr := o.Run(ctx)
	if runErr == nil {
		collect(&o.Machine)
	}
	_, why := o.Machine.Failed()
	failure, outcome := *why, NotApplied
	if spec.Verb.Command().Effect != ports.EffectNone && (runErr != nil || o.Machine.Changed()) {
		outcome = Unknown
	}
	runErr = closedIfCancelled(ctx, runErr, &failure)
	o.Release()
	if runErr == nil && !failure.Failed() {
		return nil
	}
	e := opError(ctx, op, outcome, runErr, &failure)
	if e.Code == ErrUnavailable && runErr == nil {
		e.Text = "not all stores have answered"
	}
	return e
}
