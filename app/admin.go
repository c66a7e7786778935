package app

import (
	"context"
	"time"
	"unicode/utf8"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Admin has the calls that look after a cluster, and that no application needs for its data. It is part of its client,
// and as safe for concurrent use.
type Admin struct {
	client *Client
	// keys are what keys are in calls; anyKeys if they are what the client serves.
	keys keyKind
	// until is when all calls end, 0 if their contexts alone decide.
	until ports.Instant
}

// within returns an instant, or the end of all calls if that is earlier.
func (a *Admin) within(at ports.Instant) ports.Instant {
	if a.until != 0 {
		return min(at, a.until)
	}
	return at
}

// Admin returns the administration of the client's cluster.
func (c *Client) Admin() *Admin { return &Admin{client: c} }

// Raw returns the administration with raw keys: the keys and ranges that its calls take, and the bounds of the regions
// that they return, are raw keys. Without it they are keys of the kind that the client serves, and transactional ones
// as long as it has served none.
//
// Raw keys have no versions and no locks. Calls that work on those of a key or a range, such as [Admin.DeleteRange],
// [Admin.Flashback] and [Admin.Locks], are [ErrMisuse] and change nothing. Calls that take no keys, such as [Admin.GC]
// and [Admin.LockWaits], are the same for both kinds.
func (a *Admin) Raw() *Admin { return &Admin{client: a.client, keys: rawKeys} }

// kind returns the kind of the keys in calls.
func (a *Admin) kind() keyKind {
	if a.keys != anyKeys {
		return a.keys
	}
	return keyKind(a.client.keyKind.Load())
}

// readyForTxnKeys is [Client.ready] for calls that exist for transactional keys only. The client's own check is not
// enough: in a keyspace it serves both kinds, and the call would hit the transactional keys with the same bytes.
func (a *Admin) readyForTxnKeys(ctx context.Context, op string) error {
	if a.keys == rawKeys {
		return misuse(op, "client", "the call is for transactional keys only, and Admin.Raw has chosen raw keys")
	}
	return a.client.checkCall(ctx, op, txnKeys)
}

// Barrier keeps the garbage collector from passing TS until TTL is over.
type Barrier = ports.Barrier

// Forever is the TTL of a barrier that never expires.
const Forever = ports.Forever

// SetBarrier makes a barrier, or replaces the one that has its name. Names are shared by all users of the cluster.
// Garbage that other barriers keep, and what snapshots at TS and later can see, is not collected while the barrier
// lives. It fails with [ErrTooOld] if the collector has passed TS already. A client of a keyspace with a collector of
// its own sets the barrier for that one, too, and only such a client deletes it there.
//
// On PD 8.5 a barrier is a service safe point, whose name is a path: no part between slashes may be empty, "." or "..".
// A collector that disregards service safe points, as client-go's, passes it; where one has passed TS, the former
// barrier of the name is deleted, too. After TiDB's collector was held back by a barrier that is gone, such a PD can
// refuse a TS that can still be read: set the next barrier before you delete the last one.
//
// Each barrier costs the collector work, and very many of them stop it: a service needs one, at the oldest timestamp
// that any of its parts reads.
func (a *Admin) SetBarrier(ctx context.Context, b Barrier) (err error) {
	const op = "set barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	switch {
	case b.Name == "":
		return misuse(op, "name", "empty")
	case !utf8.ValidString(b.Name): // PD stores it in JSON, and would list another name than that of its key
		return misuse(op, "name", "not UTF-8")
	case b.TTL <= 0:
		return misuse(op, "TTL", "not above 0")
	case !b.TS.Readable() || b.TS == ports.MaxTimestamp:
		return misuse(op, "timestamp", "no snapshot has it")
	}
	_, err = a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminSetBarrier, Name: b.Name, TS: b.TS, TTL: b.TTL})
	return err
}

// DeleteBarrier removes a barrier. It is no error if there is none with the name.
func (a *Admin) DeleteBarrier(ctx context.Context, name string) (err error) {
	const op = "delete barrier"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if name == "" {
		return misuse(op, "name", "empty")
	}
	_, err = a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminDeleteBarrier, Name: name})
	return err
}

// ask sends a request to PD. A refusal is an error.
func (a *Admin) ask(ctx context.Context, op string, r ports.AdminRequest) (*ports.AdminReply, error) {
	reply, unanswered, err := a.request(ctx, op, r)
	if err != nil || reply.Refusal == ports.AdminAccepted {
		return reply, err
	}
	e := refusalError(op, &r, reply.Refusal)
	if unanswered && changes(&r) {
		e.Outcome = Unknown
		e.Text += "; an earlier attempt without an answer may have made the change"
	}
	return nil, e
}

// changes reports whether a request changes something if PD executes it.
func changes(r *ports.AdminRequest) bool {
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

// refusalError returns the error of a request that PD has refused.
func refusalError(op string, r *ports.AdminRequest, why ports.AdminRefusal) *Error {
	e := newError(op, ErrRejected, "", refusalTexts[why])
	switch why {
	case ports.AdminRefusedOther:
		e.Code = ErrUnavailable // PD's own storage has failed, and may have made the change all the same
		if changes(r) {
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

// refusalTexts say why PD did not do what it was asked to.
var refusalTexts = [...]string{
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

	ports.AdminRefusedNoEtcd:   noGCStates,
	ports.AdminRefusedGCStates: "PD's leader has no GC states, but another member has written some; finish the upgrade",
}

// request sends a request to PD and returns its answer, which can be a refusal. unanswered: PD may have executed an
// earlier attempt.
func (a *Admin) request(
	ctx context.Context, op string, r ports.AdminRequest,
) (reply *ports.AdminReply, unanswered bool, err error) {
	if r.Kind != ports.AdminSetKeyspaceState {
		r.Keyspace = ports.NullKeyspace
	}
	reply, unanswered, err = a.send(ctx, op, r)
	if err == nil && reply.Refusal != ports.AdminAccepted && reply.Found {
		// PD has stored a barrier that protects nothing.
		r.Kind = ports.AdminDeleteBarrier
		if _, _, err := a.send(ctx, op, r); err != nil {
			return nil, true, withUnknownOutcome(err)
		}
		return reply, false, nil
	}
	k, barrier := a.client.keyspace, r.Kind == ports.AdminSetBarrier || r.Kind == ports.AdminDeleteBarrier
	if err != nil || reply.Refusal != ports.AdminAccepted || reply.NoGCStates || !barrier || k == nil || !k.OwnGC {
		return reply, unanswered, err
	}
	// Stores drop data by the cluster's safe point, while reads also heed that of a keyspace with its own collector.
	first := *reply
	r.Keyspace = k.ID
	if reply, _, err = a.send(ctx, op, r); err != nil {
		return nil, true, withUnknownOutcome(err)
	}
	first.Refusal = reply.Refusal
	return &first, unanswered || reply.Refusal != ports.AdminAccepted, nil
}

// send is request for the one keyspace that the request names.
func (a *Admin) send(
	ctx context.Context, op string, r ports.AdminRequest,
) (reply *ports.AdminReply, unanswered bool, err error) {
	c := a.client
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
		return nil, false, err
	}
	o := poolsOf(c).pdRequests.Op()
	o.Machine.Init(r, a.within(c.deadline(ctx)))
	o.Endable()
	run := o.Run(ctx)
	reply, unanswered = o.Machine.Reply(), o.Machine.Unanswered()
	failure := *o.Machine.Failure()
	run = closedInstead(ctx, run, &failure)
	o.Release()
	if run != nil || failure.Failed() {
		outcome := NotApplied
		if changes(&r) && (failure.Code != sm.FailRejected || unanswered) {
			outcome = Unknown
		}
		e := opError(ctx, op, outcome, run, &failure)
		if e.Code == ErrUnsupported {
			e.Text = missing(r.Kind)
		}
		return nil, unanswered, e
	}
	return reply, unanswered, nil
}

// closedInstead returns the error of an operation that Close can end: [drive.ErrClosed] if it was cancelled and its
// context has not ended.
func closedInstead(ctx context.Context, run error, f *sm.Failure) error {
	if run == nil && f.Code == sm.FailCancelled && ctx.Err() == nil {
		return drive.ErrClosed
	}
	return run
}

const noGCStates = "PD has no GC states, and its etcd, which takes their place, is not accessible"

// missing says what a PD lacks that does not know a request.
func missing(kind ports.AdminKind) string {
	switch kind {
	case ports.AdminKeyspace, ports.AdminKeyspaceByID, ports.AdminKeyspaces, ports.AdminCreateKeyspace,
		ports.AdminSetKeyspaceState:
		return "PD is too old for keyspaces"
	case ports.AdminExternalTimestamp, ports.AdminSetExternalTimestamp:
		return "PD is too old for external timestamps"
	default:
		return noGCStates
	}
}

// jobPatience is how long one step of a job over a range may take when the cluster does not answer (client-go: 100 s).
const jobPatience = 100 * time.Second

// jobDeadline returns when a job ends, which has no time limit but that of its context.
func (c *Client) jobDeadline(ctx context.Context) ports.Instant {
	if _, ends := ctx.Deadline(); ends {
		return c.deadline(ctx)
	}
	return ports.Never
}
