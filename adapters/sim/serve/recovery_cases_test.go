package serve_test

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/lease"
)

// onSite runs a subtest in virtual time. The site has one region, which store 1 leads.
func onSite(t *testing.T, name string, test func(*testing.T, *site)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, newSite(t, sim.Config{})) })
	})
}

// wrongNames maps each case to a function that begins it.
var wrongNames = map[string]func(*site) (end func()){
	"follower":      func(s *site) func() { return s.misdirect(s.members[1], s.members[0]) },
	"foreign PD":    func(s *site) func() { return s.misdirect(s.other.members[0], s.members...) },
	"not PD":        func(s *site) func() { return s.misdirect(s.service, s.members...) },
	"foreign store": func(s *site) func() { return s.misdirect(s.other.stores[0], s.stores[0]) },
	"not TiKV":      func(s *site) func() { return s.misdirect(s.service, s.stores[0]) },
}

func TestClientLeavesAWrongServer(t *testing.T) {
	for name, begin := range wrongNames {
		onSite(t, name, func(t *testing.T, s *site) {
			db := s.open(t)
			a := startApplication(t, db)
			end := begin(s)
			s.resetAll(s.stores[0])      // the watches then need PD
			time.Sleep(10 * time.Second) // the lease is lost
			end()
			a.requireProgress(15 * time.Second)
			require.NoError(t, a.commit(t.Context(), db))
			require.NoError(t, s.readCollected(t.Context(), db), "the check of the safe point stays on")
		})
	}
}

// Only the connection of the change feeds is dialled while the name is wrong. Requests keep reaching the right store.
func TestFeedLeavesAWrongServer(t *testing.T) {
	for i, name := range []string{"other store", "foreign store", "not TiKV"} {
		onSite(t, name, func(t *testing.T, s *site) {
			a := startApplication(t, s.open(t))
			conns := s.connsOf(s.stores[0])
			require.Len(t, conns, 2, "one for requests, and one for feeds")
			s.redirect(s.stores[0], redirect{to: []*pod{s.stores[1], s.other.stores[0], s.service}[i], dials: 1})
			conns[1].reset()
			a.requireProgress(12 * time.Second)
		})
	}
}

// requireCallsAfter makes every kind of call while the faults happen, and for recoveryTime after faults has returned.
// Each call must then succeed, and the services must advance.
func requireCallsAfter(t *testing.T, faults func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, sim.Config{API: sim.APIV2})
		db := s.open(t, tikvx.WithKeyspace("DEFAULT"))
		a := startApplication(t, db)
		calls := s.callsOf(a)
		stop := keepCalling(t, db, calls, 4*time.Second, time.Second)
		time.Sleep(2 * time.Second)
		faults(s)
		a.requireProgress(recoveryTime)
		stop()
		for _, c := range calls {
			require.NoError(t, c.within(t.Context(), db, callLimit), c.name)
		}
	})
}

// After a GOAWAY the open streams continue, while gRPC dials again for new ones.
func TestWorkingStreamsDoNotHideAStalledRedial(t *testing.T) {
	requireCallsAfter(t, func(s *site) {
		for _, p := range s.stores {
			end := s.redirect(p, redirect{to: p, dials: math.MaxInt, prepare: func(c *podConn) { c.in.silence() }})
			time.AfterFunc(5*time.Second, end)
			for _, c := range s.connsOf(p) {
				c.goAway()
			}
		}
	})
}

// After a GOAWAY the timestamps still arrive from PD's leader, while all other calls go to a server that hangs.
func TestTimestampsDoNotHideAPDConnectionThatHangs(t *testing.T) {
	requireCallsAfter(t, func(s *site) {
		end := s.redirect(s.members[0], redirect{to: s.mute, dials: math.MaxInt})
		for _, c := range s.connsOf(s.members[0]) {
			c.goAway()
		}
		time.Sleep(2 * time.Second)
		end()
	})
}

func TestClientRecoversAfterAllStoresLedToAnotherCluster(t *testing.T) {
	requireCallsAfter(t, func(s *site) {
		var ends []func()
		for i, p := range s.stores {
			ends = append(ends, s.misdirect(s.other.stores[i], p))
		}
		time.Sleep(12 * time.Second)
		inTurn(ends)()
	})
}

// The feeds' socket loses the registrations that follow a split, while the resolved timestamps of another region keep
// arriving. After a GOAWAY, no health check reaches that socket either.
func TestFeedLeavesASocketThatLosesRegistrations(t *testing.T) {
	for name, draining := range map[string]bool{"open": false, "draining": true} {
		onSite(t, name, func(t *testing.T, s *site) {
			db := s.open(t)
			split := func(key string) {
				_, err := db.Admin().SplitRegions(t.Context(), [][]byte{[]byte(key)})
				require.NoError(t, err)
			}
			split(shards[1])
			a := startApplication(t, db)
			conns := s.connsOf(s.stores[0])
			feeds := conns[len(conns)-1]
			time.Sleep(10 * time.Second) // a health check follows the first registrations
			if draining {
				feeds.goAway()
				a.requireProgress(15 * time.Second)
				require.True(t, slices.Contains(s.connsOf(s.stores[0]), feeds), "a GOAWAY alone ends no feed")
			}
			feeds.out.silence()
			split(shards[2])
			time.Sleep(time.Second)
			a.requireProgress(recoveryTime)
		})
	}
}

// A direct call is not retried, so it must not be the first to notice a fault that has ended.
func TestDirectCallSucceedsAfterAnUnnoticedFault(t *testing.T) {
	onSite(t, "move", func(t *testing.T, s *site) {
		db := s.open(t)
		require.NoError(t, callStore(t.Context(), db))
		strike{site: s, target: s.stores[0]}.move()()
		time.Sleep(recoveryTime)
		require.NoError(t, callStore(t.Context(), db))
	})
	onSite(t, "silence", func(t *testing.T, s *site) {
		db := s.open(t)
		require.NoError(t, callStore(t.Context(), db))
		s.connsOf(s.stores[0])[0].in.silence()
		time.Sleep(recoveryTime)
		require.NoError(t, callStore(t.Context(), db))
	})
}

func TestRunningServicesGiveUpAfterAMinute(t *testing.T) {
	for name, want := range map[string]error{
		"foreign PD": tikvx.ErrRejected, "foreign store": tikvx.ErrRejected, "not TiKV": tikvx.ErrUnsupported,
	} {
		onSite(t, name, func(t *testing.T, s *site) {
			var log strings.Builder
			db := s.open(t, tikvx.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
			a := startApplication(t, db)
			wrongNames[name](s)
			s.resetAll(s.stores[0])
			time.Sleep(59 * time.Second)
			a.do(func() { require.Empty(t, a.ended) })
			time.Sleep(25 * time.Second)
			a.do(func() {
				for _, service := range []string{"Watch", "Follow", "Lead"} {
					require.ErrorIs(t, a.ended[service], want, service)
				}
				require.NotErrorIs(t, a.ended["backup"], tikvx.ErrRejected, "rejections only delay a backup")
			})
			a.stop()
			_ = db.Close(t.Context())
			require.Contains(t, log.String(), "a watch waits for the cluster")
			require.Contains(t, log.String(), "a lease cannot be acquired")
		})
	}
}

func TestOtherClusterRejectsCallsAndStartsPromptly(t *testing.T) {
	for _, name := range []string{"foreign PD", "foreign store"} {
		onSite(t, name, func(t *testing.T, s *site) {
			db, ctx := s.open(t), t.Context()
			a := newApplication(t, db)
			wrongNames[name](s)
			for call, run := range map[string]func() error{
				"transaction": func() error { return a.commit(ctx, db) },
				"Watch":       func() error { return a.watch(ctx) },
				"Follow":      func() error { return a.follow(ctx) },
				"backup":      func() error { return backup.Run(ctx, db, a.folder, backup.Options{}) },
				"Lead": func() error {
					return lease.Lead(ctx, db, []byte("k"), func(context.Context, *lease.Lease) error { return nil })
				},
			} {
				began := time.Now()
				require.ErrorIs(t, run(), tikvx.ErrRejected, call)
				require.Less(t, time.Since(began), 3*time.Second, call)
			}
		})
	}
}

func TestSnapshotOfFollowOutlastsAWrongServer(t *testing.T) {
	for _, name := range []string{"foreign PD", "foreign store", "not TiKV"} {
		onSite(t, name, func(t *testing.T, s *site) {
			const pairs = 20
			db, seen := s.open(t), 0
			for i := range pairs {
				require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error {
					return tx.Put(fmt.Append(nil, "d", i), []byte("v"))
				}))
			}
			for batch, err := range db.Follow(t.Context(), dataRange(), 0, tikvx.WatchBuffer(1<<10)) {
				require.NoError(t, err)
				if batch.Reset {
					time.AfterFunc(5*time.Second, wrongNames[name](s))
				}
				seen += len(batch.Changes)
				if batch.Through != 0 {
					break
				}
			}
			require.Equal(t, pairs, seen)
		})
	}
}
