package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// TxnResolver is the root machine that removes the locks of one of this client's transactions whose outcome is unknown.
// It runs in the background; no caller waits for it.
//
//	idle ──Start──▶ checking ──no garbage was collected──▶ resolving ──no lock is left, or failed──▶ finished
//	  │               ▲  └──garbage was collected, or no answer──▶ finished  │
//	  │               └──its locks expire── waiting ◀──may still be committed┘
//	  └──Start, the commit is still running────▲
//
// It resolves the locks as a blocked writer would, so that no writer has to. Once the GC safe point has passed
// start_ts, a committed transaction can look rolled back, because its commit records may be gone. GC has resolved the
// transaction's locks by then, so the machine does nothing. A TxnResolver is not safe for concurrent use.
type TxnResolver struct {
	state          txnResolverState
	params         TxnResolverParams
	safePointCheck gc.Check
	resolver       Resolver
	// gen is the generation of the awaited timer.
	gen uint32
}

// TxnResolverParams identifies the locks to remove. Its memory is borrowed until the machine is Done.
type TxnResolverParams struct {
	StartTS ports.Timestamp
	Primary []byte `fp:"shared"`
	// Keys must be sorted and distinct. If the transaction is committed, each key must have been locked: TiKV rejects the
	// whole request if it commits a key that has neither a lock nor a commit record.
	Keys       [][]byte `fp:"shared"`
	Attributes ports.Attributes
	// CommitBegan is the start of the transaction's commit if that is still running, and otherwise 0. The machine then
	// begins in the waiting state, until the shortest TTL has passed. Earlier checks would only add load to a slow store.
	CommitBegan ports.Instant
	// CommitDeadline, if not 0, caps the TTL of the locks: they count as expired [sm.Knobs].LockTTL after it. It is for a
	// pessimistic primary with the TTL of slow stores, since a prewrite cannot shorten that TTL.
	CommitDeadline ports.Instant
	// Deadline is the time at which the machine stops. Other transactions resolve any remaining locks.
	Deadline ports.Instant
}

type txnResolverState uint8

const (
	txnResolverIdle txnResolverState = iota
	txnResolverChecking
	txnResolverResolving
	txnResolverWaiting
	txnResolverFinished
)

var txnResolverStates = [...]string{
	txnResolverIdle: "idle", txnResolverChecking: "checking", txnResolverResolving: "resolving",
	txnResolverWaiting: "waiting", txnResolverFinished: "finished",
}

// hopResolving is the address of the resolver.
const hopResolving = 1

// Init prepares the machine, and EventStart starts it.
func (t *TxnResolver) Init(p TxnResolverParams) { *t = TxnResolver{params: p} }

// Done implements [sm.Machine].
func (t *TxnResolver) Done() bool { return t.state == txnResolverFinished }

// Step implements [sm.Machine].
func (t *TxnResolver) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.TxnResolver", txnResolverStates[t.state], ev.Kind)
	switch {
	case ev.Kind == ports.EventCancel:
		t.resolver.Cancel(out)
		t.state = txnResolverFinished
	case t.state == txnResolverIdle && ev.Kind == ports.EventStart:
		t.onStart(env, ev.Now, out)
	case t.state == txnResolverWaiting && ev.Kind == ports.EventTimer && ev.Tok.Gen == t.gen:
		t.checkSafePoint(env, ev.Now, out)
	case t.state == txnResolverChecking && env.Hop(ev) == hopSafePoint:
		env.Enter(hopSafePoint)
		t.safePointCheck.Step(env, ev, out)
		env.Leave()
		t.afterCheck(env, ev.Now, out)
	case t.state == txnResolverResolving && env.Hop(ev) == hopResolving:
		env.Enter(hopResolving)
		t.resolver.Step(env, ev, out)
		env.Leave()
		t.afterResolving(env, ev.Now, out)
	}
}

func (t *TxnResolver) onStart(env *sm.Env, now ports.Instant, out *sm.Effects) {
	expiry := t.params.CommitBegan.Add(env.Knobs.LockTTL + minRecheckInterval) // PD's timestamps lag behind its clock
	if t.params.CommitBegan != 0 && now < expiry {
		t.waitUntil(env, expiry, out)
		return
	}
	t.checkSafePoint(env, now, out)
}

// checkSafePoint checks whether the GC safe point has passed the transaction's start_ts.
func (t *TxnResolver) checkSafePoint(env *sm.Env, now ports.Instant, out *sm.Effects) {
	t.state = txnResolverChecking
	env.Enter(hopSafePoint)
	t.safePointCheck.Start(env, now, t.params.StartTS, t.params.Deadline, out)
	env.Leave()
	t.afterCheck(env, now, out)
}

func (t *TxnResolver) afterCheck(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch f := t.safePointCheck.Failure(); {
	case !t.safePointCheck.Done():
	case f.Failed():
		t.state = txnResolverFinished
	default:
		t.resolve(env, now, out)
	}
}

// resolve runs the resolver as if all keys had blocked a writer.
func (t *TxnResolver) resolve(env *sm.Env, now ports.Instant, out *sm.Effects) {
	t.state = txnResolverResolving
	p := &t.params
	locks := make([]ports.Lock, len(p.Keys))
	for i, k := range p.Keys {
		locks[i] = ports.Lock{
			Key: k, Primary: p.Primary, StartTS: p.StartTS, TTL: uint64(env.Knobs.LockTTL / time.Millisecond),
			TxnSize: uint64(len(p.Keys)),
		}
	}
	purpose := Write
	if now >= t.cappedExpiry(env) {
		purpose = Collect
	}
	env.Enter(hopResolving)
	t.resolver.Start(env, now, Spec{
		Purpose: purpose, CallerTS: p.StartTS, Attributes: p.Attributes, Deadline: p.Deadline, Deferrable: true,
	}, locks, out)
	env.Leave()
	t.afterResolving(env, now, out)
}

func (t *TxnResolver) afterResolving(env *sm.Env, now ports.Instant, out *sm.Effects) {
	r := t.resolver.Result()
	switch expiry := min(now.Add(r.Wait), t.cappedExpiry(env)); {
	case !t.resolver.Resolved():
	case r.Failure.Failed(), r.Wait == 0, expiry >= t.params.Deadline:
		t.state = txnResolverFinished
	default:
		t.waitUntil(env, max(expiry, now.Add(minRecheckInterval)), out)
	}
}

// cappedExpiry returns the instant from which the locks count as expired, whatever their TTL is.
func (t *TxnResolver) cappedExpiry(env *sm.Env) ports.Instant {
	if t.params.CommitDeadline == 0 || t.params.CommitDeadline == ports.Never {
		return ports.Never
	}
	return t.params.CommitDeadline.Add(env.Knobs.LockTTL)
}

func (t *TxnResolver) waitUntil(env *sm.Env, at ports.Instant, out *sm.Effects) {
	tok := env.Token()
	t.state, t.gen = txnResolverWaiting, tok.Gen
	out.Arm(tok, at, "")
}

// minRecheckInterval is the minimum time between two status checks.
const minRecheckInterval = 100 * time.Millisecond

// CloneInto implements [sm.Cloneable].
func (t *TxnResolver) CloneInto(dst *TxnResolver) {
	resolver := dst.resolver
	t.resolver.CloneInto(&resolver)
	*dst = *t
	dst.resolver = resolver
}

// Fingerprint implements [sm.Machine].
func (t *TxnResolver) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(t.state))
	h.TS(t.params.StartTS)
	h.Bytes(t.params.Primary)
	h.Keys(t.params.Keys)
	h.Attributes(&t.params.Attributes)
	h.Instant(t.params.CommitBegan)
	h.Instant(t.params.CommitDeadline)
	h.Instant(t.params.Deadline)
	t.safePointCheck.Fingerprint(h)
	t.resolver.Fingerprint(h)
	h.Gen(t.gen)
}

// String implements [sm.Machine].
func (t *TxnResolver) String() string {
	return "lock.TxnResolver " + txnResolverStates[t.state] + ": " + t.resolver.String()
}
