package txn

import (
	"math"
	"time"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// terms are what all requests of one commit have in common.
type terms struct {
	start ports.Timestamp
	// began is the instant at which the oracle gave start, 0 when it came from
	// elsewhere.
	began    ports.Instant
	deadline ports.Instant
	// leaves is when the caller leaves; see [route.Spec].
	leaves  ports.Instant
	primary []byte `fp:"shared"`
	// size is the bytes of all keys and values.
	size       int
	attributes ports.Attributes
	// floor is what every commit timestamp exceeds, at least start. ceiling is the greatest one that a store may
	// choose.
	floor, ceiling ports.Timestamp
	// forUpdate is the greatest timestamp at which a key was locked before the commit, 0 if the transaction is
	// optimistic.
	forUpdate ports.Timestamp
	// lateLocks: a request for such a lock may still arrive.
	lateLocks bool
	// failOnLock: the lock of a transaction that is alive is a conflict.
	failOnLock bool
	// blind is that of [Locks].
	blind bool
	// pipelined: the keys were locked by flushes, while the transaction grew.
	pipelined bool
	// patient: the time in which flushes wait for tokens of the resource group is added to the deadline.
	patient bool
	// timeout is that of [Generation].
	timeout time.Duration
	// fastUntil is until when requests are sent that can commit the transaction with its prewrites.
	fastUntil ports.Instant
	// pace is the number of requests under way with which the next machine begins; see [fanout.Engine.SetPace].
	pace int
}

// pessimistic reports whether the transaction has locks on the stores from before its commit.
func (t *terms) pessimistic() bool { return t.forUpdate != 0 }

// age returns how long ago the transaction began. Lives of locks are counted from
// the start timestamp, so the oracle's time is what matters; the local clock alone
// would give a transaction with an old start timestamp locks that are born
// expired.
func (t *terms) age(env *sm.Env, now ports.Instant) time.Duration {
	age := time.Duration(0)
	if t.began != 0 {
		age = now.Sub(t.began)
	}
	if env.Clock.TS != 0 {
		age = max(age, ts.Sub(env.Clock.TS, t.start)+max(now.Sub(env.Clock.At), 0))
	}
	return max(age, 0)
}

// lifePerRootMiB is the life that a transaction's size adds to its locks, for each square root of a MiB (client-go:
// txnLockTTL).
const lifePerRootMiB = 6 * time.Second

// life returns how long locks live after they are written.
func (t *terms) life(env *sm.Env) time.Duration {
	if t.pipelined {
		return max(env.Knobs.LockTTL, env.Knobs.MaxLockTTL)
	}
	earned := time.Duration(float64(lifePerRootMiB) * math.Sqrt(float64(t.size)/(1<<20)))
	return max(env.Knobs.LockTTL, min(earned, env.Knobs.MaxLockTTL))
}

// lifetime returns the age at which the locks of a transaction that is not being committed are given up.
func (t *terms) lifetime(env *sm.Env) time.Duration {
	if t.pipelined {
		return env.Knobs.MaxCommitAge
	}
	return env.Knobs.MaxTxnLife
}

// ttl returns the milliseconds after the start timestamp at which a lock that is
// written now and lives for so long expires.
func (t *terms) ttl(env *sm.Env, now ports.Instant, life time.Duration) uint64 {
	return uint64((t.age(env, now) + life).Milliseconds())
}

// rules are those of requests that write the transaction's keys.
func (t *terms) rules(env *sm.Env, verb ports.Verb) fanout.Rules {
	rules := fanout.Rules{
		Call:  route.Spec{Verb: verb, Deadline: t.deadline, Leaves: t.leaves, Attributes: t.attributes},
		Bytes: env.Knobs.CommitBatchBytes,
		// How long a store takes to lock a key says nothing: it may let the request wait.
		Paced: verb != ports.VerbPessimisticLock,
	}
	if verb == ports.VerbPrewrite || verb == ports.VerbPessimisticLock || verb == ports.VerbFlush {
		rules.Keys = max(primaryBytesFactor*rules.Bytes/max(len(t.primary), 1), 1)
	}
	return rules
}

// primaryBytesFactor bounds the copies of the primary key in the locks of one batch, as a multiple of the batch size:
// 1 MiB by default. A store writes the primary into each lock, and all locks of a request into one Raft entry.
const primaryBytesFactor = 64

func (t *terms) fingerprint(h *sm.Hash) {
	h.TS(t.start)
	h.Instant(t.began)
	h.Instant(t.deadline)
	h.Instant(t.leaves)
	h.Bytes(t.primary)
	h.Int(t.size)
	h.Attributes(&t.attributes)
	h.TS(t.floor)
	h.TS(t.ceiling)
	h.TS(t.forUpdate)
	h.Bool(t.lateLocks)
	h.Bool(t.failOnLock)
	h.Bool(t.blind)
	h.Instant(t.fastUntil)
	h.Int(t.pace)
	h.Bool(t.pipelined)
	h.Bool(t.patient)
	h.Int(int(t.timeout))
}
