package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// sharers holds a range whose flashback meets shared locks. A request that would crash a store makes the world panic.
type sharers struct {
	*cluster
	to  ports.Timestamp
	job app.FlashbackJob
	// holders is the client of txns, which hold shared locks on "p/z".
	holders *app.Client
	crash   func()
	txns    []*app.Txn
}

// newSharers returns a cluster in which the keys of the prefix "p/" lie in two regions, and have changed after to.
func newSharers(t *testing.T, opts ...app.ClientOption) *sharers {
	s := &sharers{cluster: newCluster(t, "p/m")}
	s.db, s.process = s.client("admin", opts...)
	db, process := s.client("holders")
	s.holders, s.crash = db, process.Crash
	s.put("p/z=old")
	s.to = s.now()
	s.put("p/z=new")
	return s
}

// share lets two transactions, whose primary keys begin with primary, take shared locks.
func (s *sharers) share(ctx context.Context, primary string) {
	for i := range 2 {
		tx, err := beginAndLock(ctx, s.holders, fmt.Sprint(primary, i))
		require.NoError(s.t, err)
		require.NoError(s.t, errorOf(tx.Lock(ctx, keyList("p/z"), app.Shared())))
		s.txns = append(s.txns, tx)
	}
}

// flashback starts or resumes the job, one region at a time. It calls beforeClosing, if that is not nil, when the job
// is about to close its first region.
func (s *sharers) flashback(beforeClosing func(context.Context)) (err error) {
	s.do(func(ctx context.Context) {
		save := func(j app.FlashbackJob) error {
			if j.Phase == app.FlashbackPreparing && s.job.Phase == app.FlashbackBegun && beforeClosing != nil {
				beforeClosing(ctx)
			}
			s.job = j
			return nil
		}
		if s.job.StartTS == 0 {
			_, err = s.db.Admin().Flashback(ctx, app.PrefixRange(b("p/")), s.to, save, app.Parallel(1))
		} else {
			_, err = s.db.Admin().ResumeFlashback(ctx, s.job, app.SaveFlashback(save), app.Parallel(1))
		}
	})
	return err
}

func (s *sharers) requireRestored() {
	require.NoError(s.t, s.flashback(nil))
	require.Equal(s.t, s.getAt(s.to, "p/z"), s.get("p/z"))
}

func TestFlashbackBesideSharedLocksChangesNothing(t *testing.T) {
	s := newSharers(t)
	s.do(func(ctx context.Context) { s.share(ctx, "child") })
	err := s.flashback(nil)
	require.ErrorIs(t, err, app.ErrBlocked)
	require.Equal(t, app.NotApplied, app.OutcomeOf(err))
	require.Zero(t, s.job)
	s.must(func(ctx context.Context) error { return errorOf(s.txns[0].Commit(ctx)) })
	s.crash()
	s.idle(time.Minute)
	s.requireRestored()
}

// The locks are taken after the flashback has resolved the range's locks. A primary key in the range lies in a region
// that is closed when the job is resumed.
func TestFlashbackLooksForSharedLocksBeforeEachRegion(t *testing.T) {
	for _, primary := range []string{"child", "p/a"} {
		s := newSharers(t, app.WithStoreLimit(1))
		require.ErrorIs(t, s.flashback(func(ctx context.Context) { s.share(ctx, primary) }), app.ErrBlocked)
		if primary == "child" {
			require.ErrorIs(t, s.flashback(nil), app.ErrBlocked, "the holders still run")
		}
		s.crash()
		s.idle(time.Minute)
		s.requireRestored()
	}
}

func TestFlashbackLooksForSharedLocksBeforeEachAttempt(t *testing.T) {
	s := newSharers(t)
	attempts := 0
	intercept(s.w, "admin", ports.VerbPrepareFlashbackToVersion, func(x *sim.Exchange) {
		if attempts++; attempts != 2 {
			return
		}
		s.start(func(ctx context.Context) { s.share(ctx, "child") })
		holdFor(s.w, x, time.Second, func() { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy}) })
	})
	require.ErrorIs(t, s.flashback(nil), app.ErrBlocked)
	require.Equal(t, 2, attempts)
}

func TestFlashbackFindsASharedLockAfterAPageOfOtherLocks(t *testing.T) {
	s := newSharers(t)
	require.ErrorIs(t, s.flashback(func(ctx context.Context) {
		s.share(ctx, "child")
		locks := &ports.PrewriteRequest{Primary: b("p/n0"), StartTS: s.w.Reserve(1), TTL: 60_000}
		for i := range 1100 {
			locks.Mutations = append(locks.Mutations, ports.Mutation{Key: fmt.Append(b("p/n"), i), Value: b("v")})
		}
		s.w.Engine().Prewrite(locks, &ports.PrewriteReply{})
	}), app.ErrBlocked)
}

// A store's safe timestamp stays behind a lock that is deleted instead of being resolved, until the region splits.
func TestDeletingALockedRangeDoesNotStopStaleTimestamp(t *testing.T) {
	c := newCluster(t)
	staleTimestamp := func() (ts ports.Timestamp) {
		c.idle(time.Minute)
		c.must(func(ctx context.Context) (err error) {
			ts, err = c.db.StaleTimestamp(ctx)
			return err
		})
		return ts
	}
	start, _ := c.plantLocks(leftover{primary: "b", value: "1", ttl: time.Hour})
	c.must(func(ctx context.Context) error { return errorOf(c.db.Admin().DeleteRange(ctx, keyRange("b", "c"))) })
	require.Greater(t, staleTimestamp(), start)

	start, _ = c.plantLocks(leftover{primary: "b", value: "1", ttl: time.Hour})
	c.deleteWithLocks(keyRange("b", "c"))
	require.Equal(t, start, staleTimestamp())
	c.must(func(ctx context.Context) error { return errorOf(c.db.Admin().SplitRegions(ctx, keyList("x"))) })
	require.Greater(t, staleTimestamp(), start)
}

// deleteWithLocks deletes a range like a client that does not resolve its locks first.
func (c *cluster) deleteWithLocks(r app.KeyRange) { c.w.Engine().DeleteRange(r, mvcc.Extent{}) }
