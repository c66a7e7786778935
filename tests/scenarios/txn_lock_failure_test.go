package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// lockModes has the options of a lock call for each kind of lock.
var lockModes = map[string]app.LockOption{"exclusive": nil, "shared": app.Shared()}

// lockIn locks keys in an open transaction, and returns the error.
func (c *cluster) lockIn(tx *app.Txn, keys []string, opts ...app.LockOption) (err error) {
	c.t.Helper()
	c.do(func(ctx context.Context) { _, err = tx.Lock(ctx, keyList(keys...), opts...) })
	return err
}

// holds reports whether a transaction has a lock of any kind on a key.
func (c *cluster) holds(tx *app.Txn, key string) bool {
	l := c.w.Lock(b(key))
	if l == nil {
		return false
	}
	for _, holder := range l.Shared() {
		if holder.StartTS == tx.StartTS() {
			return true
		}
	}
	return l.StartTS == tx.StartTS()
}

// The release is retried after the call has returned, its context has ended, and the caller has reused its keys.
func TestReleaseAfterAFailedLockCallOutlivesTheCall(t *testing.T) {
	t.Parallel()
	for name, mode := range lockModes {
		c := newCluster(t, "m")
		other, _ := c.client("other")
		c.beginAndLock(other, "z")
		tx, rejected := c.beginAndLock(c.db, "primary"), true
		c.w.Intercept(ports.VerbPessimisticRollback, func(x *sim.Exchange) {
			if rejected {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
			}
		})
		c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, 500*time.Millisecond)
			defer cancel()
			keys := keyList("a", "z")
			require.ErrorIs(t, errorOf(tx.Lock(ctx, keys, mode, app.NoWait())), app.ErrLocked, name)
			keys[0][0], keys[1][0] = '?', '?'
		})
		c.idle(100 * time.Millisecond)
		require.True(t, c.holds(tx, "a"), name)
		rejected = false
		c.awaitCondition(2*time.Second, func() bool { return !c.holds(tx, "a") }, name)
	}
}

// The last response proves that its own request has locked nothing, but says nothing about the earlier attempt.
func TestLockCallThatFailsAfterARetryReleasesItsKeys(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		mode app.LockOption
		kind ports.KeyErrorKind
		want error
	}{
		"conflict": {nil, ports.KeyWriteConflict, app.ErrConflict},
		"insert":   {nil, ports.KeyAlreadyExists, app.ErrKeyExists},
		"shared":   {app.Shared(), ports.KeyAbort, app.ErrRejected},
	} {
		for _, lost := range []bool{true, false} {
			c := newCluster(t)
			tx, requests := c.beginAndLock(c.db, "primary"), 0
			if name == "insert" {
				require.NoError(t, tx.Insert(b("k"), b("v")))
			}
			c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				if requests++; requests == 1 {
					x.OnReply(func(ports.Reply) {
						if lost {
							x.Fail(ports.CauseConnection)
						} else {
							x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
						}
					})
					return
				}
				req := x.Request.(*ports.PessimisticLockRequest)
				x.Answer(&ports.PessimisticLockReply{Errors: []ports.KeyError{{
					Kind: k.kind, Key: b("k"), StartTS: req.StartTS, ConflictCommitTS: req.ForUpdateTS + 1,
				}}})
			})
			require.ErrorIs(t, c.lockIn(tx, []string{"k"}, k.mode, app.LockAt(c.now())), k.want, name)
			require.Equal(t, 2, requests, name)
			c.idle(time.Second)
			require.False(t, c.holds(tx, "k"), name)
			require.True(t, c.holds(tx, "primary"), name)
		}
	}
}

// The region has split, so the call's one request becomes two. The first locks its key, and the second conflicts.
func TestConflictAfterASplitReleasesTheOtherRegion(t *testing.T) {
	t.Parallel()
	for name, mode := range lockModes {
		c := newCluster(t)
		tx, at := c.beginAndLock(c.db, "primary"), c.now()
		other, _ := c.client("other")
		c.must(func(ctx context.Context) error { return update(ctx, other, "z=1") })
		require.True(t, c.w.Split(regionKey("m")))
		locked := false
		c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { locked = locked || c.holds(tx, "a") })
		})
		require.ErrorIs(t, c.lockIn(tx, []string{"a", "z"}, mode, app.LockAt(at)), app.ErrConflict, name)
		c.idle(time.Second)
		require.True(t, locked, name)
		require.False(t, c.holds(tx, "a") || c.holds(tx, "z"), name)
	}
}

// A failed call's release is delayed until the transaction has locked the key again. The release spares the new lock,
// or else the transaction cannot commit: a rival's write in between must not go unnoticed.
func TestLateReleaseNeverLetsARivalPassUnnoticed(t *testing.T) {
	t.Parallel()
	for firstName, first := range lockModes {
		for secondName, second := range lockModes {
			name := fmt.Sprint(firstName, ", then ", secondName)
			c := newCluster(t, "m")
			c.put("a=0")
			other, _ := c.client("other")
			c.beginAndLock(other, "z")
			tx := c.beginAndLock(c.db, "primary")
			intercept(c.w, "client", ports.VerbPessimisticRollback, func(x *sim.Exchange) {
				x.IgnoreDeadline()
				x.Delay(2 * time.Second)
			})
			require.ErrorIs(t, c.lockIn(tx, []string{"a", "z"}, first, app.NoWait()), app.ErrLocked, name)
			require.NoError(t, c.lockIn(tx, []string{"a"}, second), name)
			c.idle(5 * time.Second)
			kept := c.holds(tx, "a")
			if !kept {
				c.must(func(ctx context.Context) error { return update(ctx, other, "a=rival") })
			}
			require.NoError(t, putPairs(tx, "primary=1"))
			_, err := c.commit(tx)
			require.Equal(t, kept, err == nil, "%s: %v", name, err)
			require.True(t, kept || second != nil, "%s: the release has removed an exclusive lock", name)
		}
	}
}

// The release of a failed call's locks gets no response. That limits neither the call nor the commit of other keys.
func TestCommitDoesNotWaitForTheReleaseOfOtherKeys(t *testing.T) {
	t.Parallel()
	for name, mode := range lockModes {
		c := newCluster(t, "m")
		other, _ := c.client("other")
		c.beginAndLock(other, "z")
		tx := c.beginAndLock(c.db, "primary")
		c.w.Intercept(ports.VerbPessimisticRollback, func(x *sim.Exchange) { x.Drop() })
		took := c.must(func(context.Context) error {
			ctx, cancel := embed.Context(c.w, 5*time.Second)
			defer cancel()
			require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("a", "z"), mode, app.NoWait())), app.ErrLocked, name)
			require.NoError(t, putPairs(tx, "primary=1"))
			return errorOf(tx.Commit(ctx))
		})
		require.Less(t, took, time.Second, name)
		require.Equal(t, "primary=1", c.get("primary", "a"), name)
	}
}

// A deadlock in one region ends the call although its request to another region still waits, and although the release
// of its locks gets no response.
func TestDeadlockEndsALockCallWhoseOtherRequestsWait(t *testing.T) {
	t.Parallel()
	for name, mode := range lockModes {
		c := newCluster(t, "m")
		other, _ := c.client("other")
		holder := c.beginAndLock(other, "a")
		tx := c.beginAndLock(c.db, "primary")
		intercept(c.w, "client", ports.VerbPessimisticRollback, func(x *sim.Exchange) { x.Delay(2 * time.Second) })
		intercept(c.w, "client", ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if key := x.Request.(*ports.PessimisticLockRequest).Mutations[0].Key; string(key) == "z" {
				x.Answer(&ports.PessimisticLockReply{Errors: []ports.KeyError{{Kind: ports.KeyDeadlock, Key: key}}})
			}
		})
		began := c.w.Now()
		require.ErrorIs(t, c.lockIn(tx, []string{"a", "z"}, mode), app.ErrDeadlock, name)
		require.Less(t, c.w.Now().Sub(began), 1500*time.Millisecond, name)
		c.must(holder.Rollback)
		c.must(tx.Rollback)
		c.awaitUnlocked(10 * time.Second)
	}
}

// The only request's response proves that nothing is locked.
func TestLockCallThatHasLockedNothingSendsNoRelease(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	other, _ := c.client("other")
	tx, before := c.beginAndLock(c.db, "primary"), c.now()
	c.must(func(ctx context.Context) error { return update(ctx, other, "changed=1") })
	c.beginAndLock(other, "held")
	sent := countRequests(c.w, "client")
	require.ErrorIs(t, c.lockIn(tx, []string{"a", "changed"}, app.LockAt(before)), app.ErrConflict)
	require.ErrorIs(t, c.lockIn(tx, []string{"held"}, app.NoWait()), app.ErrLocked)
	require.ErrorIs(t, c.lockIn(tx, []string{"held"}, app.NoWait(), app.Shared()), app.ErrLocked)
	c.idle(time.Second)
	require.Zero(t, sent.count(ports.VerbPessimisticRollback))
}

// A call that does not wait removes the locks of crashed clients, and fails if any live holder remains.
func TestNoWaitFailsOnlyForALiveHolder(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		mode       app.LockOption
		dead, live bool
	}{
		"live": {nil, false, true}, "expired": {nil, true, false},
		"expired shared lock": {app.Shared(), true, false}, "expired and live shared locks": {app.Shared(), true, true},
	} {
		c := newCluster(t)
		if k.dead {
			db, process := c.client("dead")
			require.NoError(t, c.lockIn(c.beginAndLock(db, "dead"), []string{"k"}, k.mode))
			process.Crash()
			c.idle(time.Minute)
		}
		var want error
		if k.live {
			db, _ := c.client("live")
			require.NoError(t, c.lockIn(c.beginAndLock(db, "live"), []string{"k"}, k.mode))
			want = app.ErrLocked
		}
		took, err := c.tryLock(c.db, []string{"k"}, app.NoWait())
		require.ErrorIs(t, err, want, name)
		require.Less(t, took, 100*time.Millisecond, name)
	}
}

// A call waits in the client's queue for one of its keys, and is cancelled before, at or after the release of that key.
// Neither key stays taken, in the queue or at the store.
func TestCancelledWaitInTheClientsQueueFreesAllKeys(t *testing.T) {
	t.Parallel()
	results := map[bool]bool{}
	for offset := -2 * time.Millisecond; offset <= 30*time.Millisecond; offset += time.Millisecond {
		c := newCluster(t)
		holder, first, queued := c.beginAndLock(c.db, "b"), c.beginAndLock(c.db), c.beginAndLock(c.db)
		release := c.w.Now().Add(100 * time.Millisecond)
		ahead := c.start(func(ctx context.Context) {
			require.NoError(t, lock(ctx, first, "b"))
			require.NoError(t, first.Rollback(ctx))
		})
		c.idle(10 * time.Millisecond)
		c.w.After(release, func() { c.start(func(ctx context.Context) { require.NoError(t, holder.Rollback(ctx)) }) })
		c.must(func(context.Context) error {
			ctx, cancel := embed.Context(c.w, time.Minute)
			defer cancel()
			c.w.After(release.Add(offset), cancel)
			err := lock(ctx, queued, "a", "b")
			results[err == nil] = true
			if err == nil {
				return queued.Rollback(ctx)
			}
			require.ErrorIs(t, err, app.ErrCancelled)
			return nil
		})
		c.await(ahead)
		took, err := c.tryLock(c.db, []string{"a", "b"})
		require.NoError(t, err, offset)
		require.Less(t, took, 200*time.Millisecond, offset)
	}
	require.Len(t, results, 2, "the cancellations lie on both sides of the release")
}
