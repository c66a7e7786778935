package app

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Admin provides the calls for operating a cluster, which applications do not need for their data. It belongs to a
// client, and is safe for concurrent use.
type Admin struct {
	client *Client
	// keyKind is the kind of the keys that calls take and return. anyKeys means the kind that the client serves.
	keyKind keyKind
	// deadline, if not 0, is an additional deadline for PD requests and splits.
	deadline ports.Instant
}

// capDeadline returns the earlier of at and the Admin's own deadline, if it has one.
func (a *Admin) capDeadline(at ports.Instant) ports.Instant {
	if a.deadline != 0 {
		return min(at, a.deadline)
	}
	return at
}

// Admin returns the administrative interface to the client's cluster.
func (c *Client) Admin() *Admin { return &Admin{client: c} }

// Raw returns an Admin for raw keys: the keys and ranges that its calls take, and the region bounds that they return,
// are raw keys. By default they are of the kind that the client serves, or transactional if it has served none yet.
//
// Raw keys have no versions and no locks. Calls on the versions or locks of a key or range, such as
// [Admin.DeleteRange], [Admin.Flashback] and [Admin.Locks], fail with [ErrMisuse] and change nothing. Calls that take
// no keys, such as [Admin.GC] and [Admin.LockWaits], are unaffected.
func (a *Admin) Raw() *Admin { return &Admin{client: a.client, keyKind: rawKeys} }

// kind returns the kind of the keys that calls take and return.
func (a *Admin) kind() keyKind {
	if a.keyKind != anyKeys {
		return a.keyKind
	}
	return keyKind(a.client.keyKind.Load())
}

// checkTxnCall checks the preconditions of a call that exists only for transactional keys. [Client.checkCall] is not
// enough: in a keyspace the client serves both kinds, so a call meant for raw keys would affect the transactional keys
// with the same bytes.
func (a *Admin) checkTxnCall(ctx context.Context, op string) error {
	if a.keyKind == rawKeys {
		return misuse(op, "client", "the call is for transactional keys only, and Admin.Raw has chosen raw keys")
	}
	return a.client.checkCall(ctx, op, txnKeys)
}

// Barrier is a GC barrier: it keeps the GC safe point from passing TS until TTL expires.
type Barrier = ports.Barrier

// Forever is the TTL of a barrier that never expires.
const Forever = ports.Forever

// SetBarrier creates a GC barrier, or replaces the barrier with the same name. Names are shared by all users of the
// cluster. Until the barrier expires, GC keeps all versions that snapshots at TS or later can see. The call fails with
// [ErrTooOld] if GC has already passed TS. If the client's keyspace has keyspace-level GC, the barrier is also set for
// the keyspace, and only a client of that keyspace can delete it there.
//
// On PD 8.5 a barrier is a service safe point. Its name is a path: no part between slashes may be empty, "." or "..". A
// collector that ignores service safe points, such as client-go's, can pass the barrier. If it has already passed TS,
// the call also deletes the previous barrier with this name. After a barrier that held back TiDB's GC is deleted, such
// a PD can reject a TS that is still readable, so set the next barrier before you delete the previous one.
//
// Each barrier adds work to GC, and very many barriers stop it. A service needs only one, at its oldest read timestamp.
func (a *Admin) SetBarrier(ctx context.Context, b Barrier) (err error) {
	const op = "set barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	switch {
	case b.Name == "":
		return misuse(op, "name", "empty")
	case !utf8.ValidString(b.Name): // PD stores the name as JSON, and would list an altered name
		return misuse(op, "name", "not UTF-8")
	case b.TTL <= 0:
		return misuse(op, "TTL", "not above 0")
	case !b.TS.Readable() || b.TS == ports.MaxTimestamp:
		return misuse(op, "timestamp", "no snapshot has it")
	}
	_, err = a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminSetBarrier, Name: b.Name, TS: b.TS, TTL: b.TTL})
	return err
}

// DeleteBarrier removes a GC barrier. It succeeds if no barrier has this name.
func (a *Admin) DeleteBarrier(ctx context.Context, name string) (err error) {
	const op = "delete barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if name == "" {
		return misuse(op, "name", "empty")
	}
	_, err = a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Name: name})
	return err
}

// callPD is like requestPD, but returns a rejection as an error.
func (a *Admin) callPD(ctx context.Context, op string, r ports.AdminRequest) (*ports.AdminReply, error) {
	reply, mayBeApplied, err := a.requestPD(ctx, op, r)
	if err != nil || reply.Refusal == ports.AdminAccepted {
		return reply, err
	}
	e := rejectionError(op, &r, reply.Refusal)
	if mayBeApplied && isMutating(&r) {
		e.Outcome = Unknown
		e.Text += "; an earlier attempt without an answer may have made the change"
	}
	return nil, e
}

// isMutating reports whether a request changes PD's state.
func isMutating(r *ports.AdminRequest) bool {
	switch r.Kind {
	case ports.AdminAdvanceTxnSafePoint, ports.AdminAdvanceGCSafePoint, ports.AdminSetBarrier, ports.AdminDeleteBarrier,
		ports.AdminSetGlobalBarrier, ports.AdminDeleteGlobalBarrier, ports.AdminScatter,
		ports.AdminCreateKeyspace, ports.AdminSetKeyspaceState, ports.AdminSetExternalTimestamp, ports.AdminAcquireTokens,
		ports.AdminUpdateGCSafePoint, ports.AdminUpdateService, ports.AdminDeleteService, ports.AdminPublishSafePoint:
		return true
	case ports.AdminGCState, ports.AdminKeyspace, ports.AdminKeyspaceByID, ports.AdminScattering, ports.AdminFindTiDB,
		ports.AdminKeyspaces, ports.AdminExternalTimestamp, ports.AdminResourceGroup, ports.AdminStoreSpace,
		ports.AdminGetGCSafePoint, ports.AdminServices, ports.AdminSavedSafePoint, ports.AdminTiDBMinStartTS:
	}
	return false
}

// rejectionError returns the error for a request that PD has rejected.
func rejectionError(op string, r *ports.AdminRequest, why ports.AdminRefusal) *Error {
	e := newError(op, ErrRejected, "", rejectionTexts[why])
	switch why {
	case ports.AdminRefusedOther:
		e.Code = ErrUnavailable // PD's storage failed, but the change may have been applied
		if isMutating(r) {
			e.Outcome = Unknown
		}
	case ports.AdminRefusedArgument, ports.AdminRefusedReserved, ports.AdminRefusedFuture:
		e.Code = ErrMisuse
	case ports.AdminRefusedBehindTxn:
		e.Code = ErrTooOld
	case ports.AdminRefusedNoEtcd, ports.AdminRefusedGCStates:
		e.Code, e.Cause = ErrUnsupported, ports.CauseUnimplemented
	case ports.AdminRefusedDecreasing:
		if r.Kind == ports.AdminSetExternalTimestamp {
			e.Text = "the external timestamp is already greater"
		}
	default:
	}
	return e
}

// rejectionTexts holds the error text for each of PD's rejections.
var rejectionTexts = [...]string{
	ports.AdminRefusedOther:      "PD refused",
	ports.AdminRefusedArgument:   "a name or TTL is invalid for PD",
	ports.AdminRefusedReserved:   "the name belongs to PD",
	ports.AdminRefusedDecreasing: "the safe point is already greater",
	ports.AdminRefusedBeyondTxn:  "the GC safe point would pass the txn safe point",
	ports.AdminRefusedBehindTxn:  "garbage before a later timestamp is being collected already",
	ports.AdminRefusedSharedGC:   "the keyspace has no garbage collection of its own",
	ports.AdminRefusedNoKeyspace: "there is no such keyspace",
	ports.AdminRefusedNoRegion:   "there is no such region",

	ports.AdminRefusedKeyspaceExists: "there is a keyspace with the name",
	ports.AdminRefusedKeyspaceState:  "the keyspace cannot go from its present state to that one",
	ports.AdminRefusedNoGroup:        "there is no such resource group",
	ports.AdminRefusedFuture:         "PD has not reached the timestamp yet",

	ports.AdminRefusedNoEtcd:   noGCStatesText,
	ports.AdminRefusedGCStates: "PD's leader has no GC states, but another member has written some; finish the upgrade",
}

// requestPD sends a request to PD and returns the reply, which may be a rejection. It repeats a barrier request for a
// keyspace with keyspace-level GC. mayBeApplied reports that PD may have executed an attempt whose response was lost.
func (a *Admin) requestPD(
	ctx context.Context, op string, r ports.AdminRequest,
) (reply *ports.AdminReply, mayBeApplied bool, err error) {
	if r.Kind != ports.AdminSetKeyspaceState {
		r.Keyspace = ports.NullKeyspace
	}
	reply, mayBeApplied, err = a.sendToPD(ctx, op, r)
	if err == nil && reply.Refusal != ports.AdminAccepted && reply.Found {
		// PD rejected the barrier but stored it anyway. It protects nothing, so delete it.
		r.Kind = ports.AdminDeleteBarrier
		if _, _, err := a.sendToPD(ctx, op, r); err != nil {
			return nil, true, withUnknownOutcome(err)
		}
		return reply, false, nil
	}
	k, barrier := a.client.keyspace, r.Kind == ports.AdminSetBarrier || r.Kind == ports.AdminDeleteBarrier
	if err != nil || reply.Refusal != ports.AdminAccepted || reply.NoGCStates || !barrier || k == nil || !k.OwnGC {
		return reply, mayBeApplied, err
	}
	// Stores drop versions by the cluster's safe point, but reads also check the keyspace's, so both need the barrier.
	first := *reply
	r.Keyspace = k.ID
	if reply, _, err = a.sendToPD(ctx, op, r); err != nil {
		return nil, true, withUnknownOutcome(err)
	}
	first.Refusal = reply.Refusal
	return &first, mayBeApplied || reply.Refusal != ports.AdminAccepted, nil
}

// sendToPD runs one PD request, with retries, for the keyspace that r names.
func (a *Admin) sendToPD(
	ctx context.Context, op string, r ports.AdminRequest,
) (reply *ports.AdminReply, mayBeApplied bool, err error) {
	c := a.client
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
		return nil, false, err
	}
	o := poolsOf(c).pdRequests.Op()
	o.Machine.Init(r, a.capDeadline(c.deadline(ctx)))
	o.Endable()
	runErr := o.Run(ctx)
	reply, mayBeApplied = o.Machine.Reply(), o.Machine.Unanswered()
	failure := *o.Machine.Failure()
	runErr = closedIfCancelled(ctx, runErr, &failure)
	o.Release()
	if runErr != nil || failure.Failed() {
		outcome := NotApplied
		if isMutating(&r) && (failure.Code != sm.FailRejected || mayBeApplied) {
			outcome = Unknown
		}
		e := opError(ctx, op, outcome, runErr, &failure)
		if e.Code == ErrUnsupported {
			e.Text = unsupportedText(r.Kind)
		}
		return nil, mayBeApplied, e
	}
	return reply, mayBeApplied, nil
}

// closedIfCancelled returns [drive.ErrClosed] if an operation was cancelled although ctx is not done, which means that
// Close cancelled it. Otherwise it returns runErr.
func closedIfCancelled(ctx context.Context, runErr error, f *sm.Failure) error {
	if runErr == nil && f.Code == sm.FailCancelled && ctx.Err() == nil {
		return drive.ErrClosed
	}
	return runErr
}

const noGCStatesText = "PD has no GC states, and its etcd, which takes their place, is not accessible"

// unsupportedText returns the error text for a request that PD does not implement.
func unsupportedText(kind ports.AdminKind) string {
	switch kind {
	case ports.AdminKeyspace, ports.AdminKeyspaceByID, ports.AdminKeyspaces, ports.AdminCreateKeyspace,
		ports.AdminSetKeyspaceState:
		return "PD is too old for keyspaces"
	case ports.AdminExternalTimestamp, ports.AdminSetExternalTimestamp:
		return "PD is too old for external timestamps"
	default:
		return noGCStatesText
	}
}

// jobStepTimeout is how long one step of a range job retries while the cluster is unresponsive (client-go: 100 s).
const jobStepTimeout = 100 * time.Second

// jobDeadline returns the deadline of ctx, or ports.Never: the default timeout does not apply to range jobs.
func (c *Client) jobDeadline(ctx context.Context) ports.Instant {
	if _, hasDeadline := ctx.Deadline(); hasDeadline {
		return c.deadline(ctx)
	}
	return ports.Never
}
