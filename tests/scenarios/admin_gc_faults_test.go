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

// foreignClient sends requests directly to stores, to imitate another client library.
type foreignClient struct {
	t     *testing.T
	world *sim.World
	task  *sim.Task
	*sim.Client
}

// call sends a request to the leader of a key's region and returns the reply.
func (o *foreignClient) call(key string, req ports.Request) ports.Reply {
	for _, r := range o.world.Regions() {
		if !r.Range.Contains([]byte(key)) {
			continue
		}
		leader, _ := r.Peer(r.Leader)
		to := ports.Endpoint{Store: leader.Store, Address: o.world.Stores()[leader.Store-1].Address}
		var reply ports.Reply
		o.Submit(to, &ports.Header{Region: r.RegionVersion, Peer: leader}, req, ports.Never, ports.Tok{},
			sinkFunc(func(ev ports.Event) { reply = ev.Reply }))
		for reply == nil {
			o.task.Sleep(time.Millisecond)
		}
		return reply
	}
	panic("no region")
}

// lockShared takes an exclusive lock on primary and shared locks on keys. It never releases them.
func (o *foreignClient) lockShared(primary string, keys ...string) {
	start := o.world.Reserve(1)
	lock := func(kind ports.LockKind, keys ...string) {
		req := &ports.PessimisticLockRequest{
			Primary: []byte(primary), StartTS: start, ForUpdateTS: start, TTL: 3000, WaitTimeout: -1,
		}
		for _, k := range keys {
			req.Mutations = append(req.Mutations, ports.Mutation{Kind: kind, Key: []byte(k)})
		}
		require.Empty(o.t, o.call(keys[0], req).(*ports.PessimisticLockReply).Errors)
	}
	lock(ports.KindPessimisticLock, primary)
	lock(ports.KindSharedPessimisticLock, keys...)
}

// commitPrimary prewrites two keys and commits only the primary, so the secondary stays locked.
func (o *foreignClient) commitPrimary(primary, secondary string) {
	start := o.world.Reserve(1)
	prewrite := o.call(primary, &ports.PrewriteRequest{
		Mutations: []ports.Mutation{
			{Key: []byte(primary), Value: []byte("new")}, {Key: []byte(secondary), Value: []byte("new")},
		},
		Primary: []byte(primary), StartTS: start, TTL: 3000, TxnSize: 2,
	}).(*ports.PrewriteReply)
	require.Empty(o.t, prewrite.Errors)
	commit := o.call(primary, &ports.CommitRequest{
		Keys: [][]byte{[]byte(primary)}, Primary: []byte(primary), StartTS: start, CommitTS: o.world.Reserve(1),
		IsPrimary: true,
	}).(*ports.CommitReply)
	require.Nil(o.t, commit.Err)
}

// TiKV's limit for a page of ScanLock counts each holder of a shared lock. GC must also resolve the locks on later
// pages. It must do so before the commit records of those locks' primaries are dropped.
func TestGCResolvesSharedLocks(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		o := &foreignClient{t, w, task, w.Client("other")}
		keys := make([]string, 600)
		for i := range keys {
			keys[i] = fmt.Sprintf("m%03d", i)
		}
		o.lockShared("p1", keys...)
		o.lockShared("p2", keys...)
		o.commitPrimary("a", "z")
		require.NoError(t, put(ctx, db, "a", "newer"))
		task.Sleep(time.Hour)
		_, err := db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		require.Empty(t, w.Locks())
		w.Compact()
		require.Equal(t, "new", valueText(ctx, db.SnapshotAt(ports.MaxTimestamp), "z"))
	})
}

// The primary lock is an async commit lock, but a secondary in another region has fallen back to two-phase commit. GC
// must roll the transaction back.
func TestGCRollsBackAsyncCommitThatFellBack(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Splits: keyList("m")}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		o := &foreignClient{t, w, task, w.Client("other")}
		start := w.Reserve(1)
		for _, key := range []string{"a", "z"} {
			req := &ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Key: []byte(key), Value: []byte("v")}}, Primary: []byte("a"), StartTS: start,
				TTL: 3000, TxnSize: 2,
			}
			if key == "a" {
				req.UseAsyncCommit, req.Secondaries, req.MinCommitTS = true, keyList("z"), start+1
			}
			require.Empty(t, o.call(key, req).(*ports.PrewriteReply).Errors)
		}
		require.True(t, w.Locks()[0].UseAsyncCommit)
		task.Sleep(time.Hour)
		_, err := db.Admin().GC(ctx, 10*time.Minute)
		require.NoError(t, err)
		require.Empty(t, w.Locks())
		s, err := db.Snapshot(ctx)
		require.NoError(t, err)
		text, err := contents(ctx, s)
		require.NoError(t, err)
		require.Empty(t, text)
	})
}

// TiKV does not report a transaction's status while other transactions have a shared lock on its primary key. The
// client must resolve the shared locks first.
func TestSharedLocksOnThePrimaryAreResolvedFirst(t *testing.T) {
	t.Parallel()
	for name, do := range map[string]func(ctx context.Context, db *app.Client) error{
		"GC": func(ctx context.Context, db *app.Client) error {
			_, err := db.Admin().GC(ctx, 10*time.Minute)
			return err
		},
		"get": func(ctx context.Context, db *app.Client) error {
			s, err := db.Snapshot(ctx)
			if err == nil {
				_, err = s.Get(ctx, []byte("a"))
			}
			return err
		},
		"put": func(ctx context.Context, db *app.Client) error { return put(ctx, db, "a", "new") },
	} {
		t.Run(name, func(t *testing.T) {
			runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				o := &foreignClient{t, w, task, w.Client("other")}
				o.commitPrimary("z", "a")
				o.lockShared("p", "z")
				task.Sleep(time.Hour)
				require.NoError(t, do(ctx, db))
				require.Equal(t, "new", valueText(ctx, db.SnapshotAt(ports.MaxTimestamp), "a"))
			})
		})
	}
}

// If PD cannot report whether a TiDB runs GC, GC requires the option BesideTiDB.
func TestGCIsBlockedIfTiDBLookupFails(t *testing.T) {
	t.Parallel()
	for _, kind := range []ports.CauseKind{ports.CauseUnimplemented, ports.CauseRejected} {
		runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			onAdminReply(w, func(x *sim.PDExchange, _ *ports.AdminReply) {
				if x.Admin.Kind == ports.AdminFindTiDB {
					x.Fail(kind)
				}
			})
			ctx, cancel := embed.Context(w, 24*time.Hour)
			defer cancel()
			task.Sleep(time.Hour)
			_, err := db.Admin().GC(ctx, 10*time.Minute)
			require.ErrorIs(t, err, app.ErrBlocked)
			require.ErrorIs(t, db.Admin().ServeGC(ctx, 10*time.Minute), app.ErrBlocked)
			require.Zero(t, w.GCStates()[0].TxnSafePoint)
			_, err = db.Admin().GC(ctx, 10*time.Minute, app.BesideTiDB())
			require.NoError(t, err)
			require.NotZero(t, w.GCStates()[0].GCSafePoint)
		})
	}
}

// A change to a GC barrier may have been applied although PD's reply was lost. A request that PD rejects because PD's
// own storage was slow is retried.
func TestBarrierChangeWithLostReplyIsUnknown(t *testing.T) {
	t.Parallel()
	refusals := 0
	runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		onAdminReply(w, func(x *sim.PDExchange, reply *ports.AdminReply) {
			switch {
			case x.Admin.Name == "lost":
				x.Fail(ports.CauseTimeout)
			case x.Admin.Name == "refused" && refusals < 2:
				refusals++
				*reply = ports.AdminReply{Refusal: ports.AdminRefusedOther}
			case x.Admin.Name == "never":
				*reply = ports.AdminReply{Refusal: ports.AdminRefusedOther}
			}
		})
		for name, want := range map[string]app.Outcome{
			"lost": app.Unknown, "refused": app.Committed, "never": app.Unknown,
		} {
			for _, change := range []func(context.Context) error{
				func(ctx context.Context) error {
					return db.Admin().SetBarrier(ctx, app.Barrier{Name: name, TS: w.Reserve(1), TTL: app.Forever})
				},
				func(ctx context.Context) error { return db.Admin().DeleteBarrier(ctx, name) },
			} {
				ctx, cancel := embed.Context(w, 10*time.Second)
				err := change(ctx)
				cancel()
				require.Equal(t, want, app.OutcomeOf(err), "%s: %v", name, err)
				refusals = 0
			}
		}
	})
}

// Once ServeGC has started, only its caller can stop it. ServeGC does not flood a PD that rejects its requests.
func TestServeGCSurvivesPDErrors(t *testing.T) {
	t.Parallel()
	outage := sized(10*time.Hour, 150*time.Minute)
	for name, inject := range map[string]func(*sim.PDExchange, *ports.AdminReply){
		"denied":  func(x *sim.PDExchange, _ *ports.AdminReply) { x.Fail(ports.CauseRejected) },
		"refused": func(_ *sim.PDExchange, r *ports.AdminReply) { *r = ports.AdminReply{Refusal: ports.AdminRefusedOther} },
		"TiDB there": func(_ *sim.PDExchange, r *ports.AdminReply) {
			*r = ports.AdminReply{Found: true, Refusal: r.Refusal, GC: r.GC}
		},
	} {
		t.Run(name, func(t *testing.T) {
			runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
				failing, requests := false, 0
				onAdminReply(w, func(x *sim.PDExchange, reply *ports.AdminReply) {
					if requests++; failing {
						inject(x, reply)
					}
				})
				w.After(w.Now().Add(outage/5), func() { failing = true })
				w.After(w.Now().Add(outage/5+outage), func() { failing = false })
				ctx, cancel := embed.Context(w, 2*(outage/5+outage))
				defer cancel()
				err := db.Admin().ServeGC(ctx, 10*time.Minute)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Less(t, safePointAge(w), time.Hour)
				require.Less(t, requests, int(outage/(10*time.Second)))
			})
		})
	}
}

// ServeGC retries a failed round before the next interval.
func TestFailedGCRoundIsRetriedSoon(t *testing.T) {
	t.Parallel()
	refused := false
	runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		onAdminReply(w, func(x *sim.PDExchange, reply *ports.AdminReply) {
			if x.Admin.Kind == ports.AdminAdvanceTxnSafePoint && !refused {
				*reply, refused = ports.AdminReply{Refusal: ports.AdminRefusedOther}, true
			}
		})
		ctx, cancel := embed.Context(w, 3*time.Minute)
		defer cancel()
		require.ErrorIs(t, db.Admin().ServeGC(ctx, 10*time.Minute), context.DeadlineExceeded)
		require.True(t, refused)
		require.Less(t, safePointAge(w), 15*time.Minute)
	})
}

// safePointAge returns the age of the GC safe point.
func safePointAge(w *sim.World) time.Duration {
	return time.Duration(w.Allocated().Physical()-w.GCStates()[0].GCSafePoint.Physical()) * time.Millisecond
}

// Each process lives for only one GC interval, and must still start the round that is due.
func TestServeGCAdvancesInShortLivedProcesses(t *testing.T) {
	t.Parallel()
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	ended := false
	w.Go("service", func(*sim.Task) {
		for i := range sized(5, 3) {
			db, _, err := embed.Tasks(w, fmt.Sprint("service", i), uint64(i))
			require.NoError(t, err)
			ctx, cancel := embed.Context(w, 24*time.Hour)
			require.ErrorIs(t, db.Admin().ServeGC(ctx, 10*time.Minute, app.Every(24*time.Hour)), context.DeadlineExceeded)
			cancel()
			ctx, cancel = embed.Context(w, time.Minute)
			require.NoError(t, db.Close(ctx))
			cancel()
		}
		ended = true
	})
	w.Run(w.Now().Add(6*24*time.Hour), func() bool { return ended })
	require.True(t, ended)
	require.Less(t, safePointAge(w), 32*time.Hour)
}

// Close waits neither for the next GC round nor for the end of the current one.
func TestCloseEndsServeGC(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{time.Minute, time.Hour} {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		db, _, err := embed.Tasks(w, "service", 1)
		require.NoError(t, err)
		ended := 0
		w.Go("service", func(*sim.Task) {
			ctx, cancel := embed.Context(w, 100*time.Hour)
			defer cancel()
			require.ErrorIs(t, db.Admin().ServeGC(ctx, time.Hour, app.Every(6*time.Hour)), app.ErrClosed)
			ended++
		})
		w.Go("close", func(task *sim.Task) {
			task.Sleep(after)
			ctx, cancel := embed.Context(w, time.Second)
			defer cancel()
			require.NoError(t, db.Close(ctx))
			ended++
		})
		w.Run(w.Now().Add(2*time.Hour), func() bool { return ended == 2 })
		require.Equal(t, 2, ended)
		w.Close()
	}
}
