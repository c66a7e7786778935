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

// Lock is a lock that a transaction has left on a key, dead or alive.
type Lock = ports.Lock

// lockPage is the number of locks that are read at a time.
const lockPage = 1024

// Locks returns the locks in a range of transactions that began at maxTS or before, in the order of their keys, for a
// range loop. [ports.MaxTimestamp] stands for all of them. Locks of a commit that is under way are among them: only
// those that stay have lost their client. It changes nothing; [Admin.ResolveLocks] removes what dead clients have left.
// The loop gets at most one error, as its last element.
func (a *Admin) Locks(ctx context.Context, r KeyRange, maxTS ports.Timestamp) iter.Seq2[Lock, error] {
	const op = "locks"
	return observeSeq(a.client, ctx, op, nil, func(ctx context.Context, yield func(Lock, error) bool) {
		if err := a.checkLocks(ctx, op, r, maxTS); err != nil {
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
	spec := admin.InspectSpec{Verb: ports.VerbScanLock, Range: r, MaxTS: maxTS, Limit: lockPage}
	for more := !r.Empty(); more; {
		var locks []Lock
		err := a.inspect(ctx, op, spec, func(m *admin.Inspect) {
			if locks = m.Locks(); len(locks) == 1 && len(locks[0].Shared) >= spec.Limit {
				locks, spec.Limit = nil, 2*spec.Limit // no page can begin among the transactions that share a lock
				return
			}
			spec.Range, more = m.Rest()
			spec.Limit = lockPage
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

func (a *Admin) checkLocks(ctx context.Context, op string, r KeyRange, maxTS ports.Timestamp) error {
	if err := a.readyForTxnKeys(ctx, op); err != nil {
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

// inspect reads something in one region, and lets a function take it.
func (a *Admin) inspect(ctx context.Context, op string, spec admin.InspectSpec, take func(*admin.Inspect)) error {
	c := a.client
	if err := a.readyForTxnKeys(ctx, op); err != nil {
		return err
	}
	spec.Deadline = c.deadline(ctx)
	o := poolsOf(c).inspects.Op()
	o.Machine.Init(spec)
	o.Endable()
	run := o.Run(ctx)
	failure := *o.Machine.Failure()
	if run == nil && !failure.Failed() {
		take(&o.Machine)
	}
	run = closedInstead(ctx, run, &failure)
	o.Release()
	if run != nil || failure.Failed() {
		return opError(ctx, op, NotApplied, run, &failure)
	}
	return nil
}

// Versions returns the versions of a key that the stores still have, the newest first: when each was committed, and
// whether it deleted the key. It does not wait for locks, and sees what snapshots cannot see any more, as long as no
// store has dropped it.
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
		default: // it has only locked the key, or was rolled back
			continue
		}
		versions = append(versions, v)
	}
	return versions, nil
}

// waitsTime is how long a store may take to say who waits for locks.
const waitsTime = 10 * time.Second

// LockWaits returns which transactions wait for locks of which others, all over the cluster. What stores have answered
// is returned together with an error if another store has not. Holder is 0 for a transaction that waits behind shared
// locks, of which TiKV names none; [Admin.Locks] lists them.
func (a *Admin) LockWaits(ctx context.Context) (_ []Wait, err error) {
	const op = "lock waits"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	var waits []Wait
	err = a.onStores(ctx, op, admin.StoresSpec{Verb: ports.VerbLockWaitInfo}, waitsTime, func(m *admin.Stores) {
		for _, w := range m.Waits() {
			waits = append(waits, Wait{Waiter: w.Txn, Holder: w.WaitForTxn, Key: w.Key})
		}
	})
	slices.SortFunc(waits, func(x, y Wait) int { return bytes.Compare(x.Key, y.Key) })
	return waits, err
}

// rowStores returns the stores that have keys.
func (a *Admin) rowStores(ctx context.Context, op string) ([]ports.Store, error) {
	stores, err := a.stores(ctx, op)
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
		return nil, newError(op, ErrUnavailable, "", "PD returns no stores") // as if it had just begun
	}
	return rows, nil
}

// onStores sends one request to each store that has keys, and lets a function look at what came of it.
func (a *Admin) onStores(
	ctx context.Context, op string, spec admin.StoresSpec, patience time.Duration, look func(*admin.Stores),
) error {
	stores, err := a.rowStores(ctx, op)
	if err != nil {
		return err
	}
	return a.on(ctx, op, stores, spec, patience, look)
}

// on sends one request to each of some stores.
func (a *Admin) on(
	ctx context.Context, op string, stores []ports.Store, spec admin.StoresSpec, patience time.Duration,
	look func(*admin.Stores),
) error {
	c := a.client
	for i := range stores {
		spec.Stores = append(spec.Stores, ports.Endpoint{Store: stores[i].ID, Address: stores[i].Address})
	}
	spec.Deadline = min(c.jobDeadline(ctx), c.driver.Now().Add(patience))
	o := poolsOf(c).storeJobs.Op()
	o.Machine.Init(spec)
	o.Endable()
	run := o.Run(ctx)
	if run == nil {
		look(&o.Machine)
	}
	_, why := o.Machine.Failed()
	failure, outcome := *why, NotApplied
	if spec.Verb.Command().Effect != ports.EffectNone && (run != nil || o.Machine.Changed()) {
		outcome = Unknown
	}
	run = closedInstead(ctx, run, &failure)
	o.Release()
	if run == nil && !failure.Failed() {
		return nil
	}
	e := opError(ctx, op, outcome, run, &failure)
	if e.Code == ErrUnavailable && run == nil {
		e.Text = "not all stores have answered"
	}
	return e
}
