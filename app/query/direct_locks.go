package query

import (
	"context"
	"slices"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
	"github.com/tikvx/tikvx/core/direct"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Resolution is the result of [Direct.Resolve].
type Resolution struct {
	// Wait is 0 if the request can be sent again at once. Otherwise a transaction is alive, and Wait is the time until the
	// first lock expires. The transaction may end much sooner, so back off for at most that long.
	Wait time.Duration
	// Resolved lists the transactions whose locks the reader may ignore. Committed lists those whose values the reader may
	// take from their locks. Add them to resolved_locks and committed_locks in the context of the reader's requests. They
	// are valid only for this read timestamp.
	Resolved, Committed []ports.Timestamp
}

// Resolve checks the transactions of locks that a request has met, and rolls back those that have expired. The keys of
// the locks must not have the keyspace's prefix.
//
// reader is the timestamp of the blocked read. A live transaction is then made to commit after that timestamp, if it
// allows this, and the locks of finished transactions are removed in the background. With a reader of 0, as for a
// write, Resolve removes the locks of finished transactions before it returns, and the result has no lists.
//
// Resolving locks changes no committed data, so the outcome of an error is NotApplied, as for a read. Some of the
// transactions may be rolled back nevertheless. The call can be repeated.
//
// A lock without a key, a primary or a start timestamp, a reader that PD has not reached, and raw keys are ErrMisuse.
func (d *Direct) Resolve(ctx context.Context, reader ports.Timestamp, locks []app.Lock) (r Resolution, err error) {
	const op = "resolve"
	err = d.access.Observe(ctx, op, func(ctx context.Context) error {
		if err := d.checkResolve(ctx, op, reader, locks); err != nil || len(locks) == 0 {
			return err
		}
		o := poolOf[direct.Resolve](d.access, key.Txn).Op()
		defer o.Release()
		o.Machine.Init(reader, locks, d.access.ReadOptions().Attributes, d.access.Deadline(ctx))
		runErr := o.Run(ctx)
		resolver := o.Machine.Resolver()
		result := resolver.Result()
		if err := d.readError(ctx, op, runErr, &result.Failure); err != nil {
			return err
		}
		r = Resolution{
			Wait:     result.Wait,
			Resolved: slices.Clone(resolver.ResolvedLocks()), Committed: slices.Clone(resolver.CommittedLocks()),
		}
		return nil
	})
	return r, err
}

func (d *Direct) checkResolve(ctx context.Context, op string, reader ports.Timestamp, locks []app.Lock) error {
	switch {
	case d.mode == key.Raw:
		return callerr.Misuse(op, "client", "raw keys have no locks; call Resolve without Raw")
	case slices.ContainsFunc(locks, incomplete):
		return callerr.Misuse(op, "locks", "a lock lacks its key, its primary or its start timestamp")
	case reader == 0:
		return d.access.CheckKeys(ctx, op, key.Txn)
	}
	return app.AccessOf(d.access.Client().SnapshotAt(reader)).CheckRead(ctx, op)
}

// incomplete reports whether a lock does not identify its transaction and its key.
func incomplete(l app.Lock) bool {
	if len(l.Shared) > 0 {
		return slices.ContainsFunc(l.Shared, incomplete)
	}
	return len(l.Key) == 0 || len(l.Primary) == 0 || l.StartTS == 0
}
