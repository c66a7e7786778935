package simtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// A payer is killed while its write is slow. It starts again, finds no payment, and pays again.
func TestWaitOutlastsADelayedWrite(t *testing.T) {
	cfg := sim.Config{RawKeys: true, Faults: sim.FaultsOf(sim.FaultSlow)}
	b := sim.Bounds{AllOrders: true, Reduce: true, Kills: 1, Sites: []sim.Site{sim.SiteSlow}, Depth: -1, Most: 1}
	got := searchFor(t, cfg, b, func(w *World, db *app.Client) string {
		starts := 0
		w.Process("payer", func(ctx context.Context, db *app.Client) error {
			starts++
			if scanned(db.Raw().Scan(ctx)) != "" {
				return nil
			}
			return errorOf(db.Raw(app.Atomic()).PutIfAbsent(ctx, fmt.Append(nil, starts), []byte("$")))
		})
		w.Wait()
		return scanned(db.Raw().Scan(w.Context()))
	})
	require.Empty(t, got.failure)
	require.Equal(t, []string{"$", "$$"}, got.outcomes)
}

// The request is lost, and its duplicate arrives after the call has failed.
func TestWaitOutlastsALateDuplicate(t *testing.T) {
	cfg := sim.Config{RawKeys: true, Faults: sim.FaultsOf(sim.FaultLateDuplicate, sim.FaultRequestLost)}
	b := sim.Bounds{Sites: []sim.Site{sim.SiteDuplicate, sim.SiteRequestLost}, Depth: -1, Most: 2}
	got := withAndWithoutReduce(t, cfg, b, func(w *World, db *app.Client) string {
		result := scene{w.Context(), w, db}.run(func(s scene) string { return rawPutWithin(s, db, time.Second/2) })
		return result + scanned(db.Raw().Scan(w.Context()))
	})
	require.Equal(t, []string{"+v", "-", "-v"}, got.outcomes)
}

// The depth just reaches the reply to the commit, after whose loss the deposit is repeated.
func TestFaultsAtRequestsLeaveTheDepthToOthers(t *testing.T) {
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost, sim.FaultCrash)}
	b := sim.Bounds{Sites: []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost, sim.SiteDisturb}, Depth: 8, Most: 1}
	got := searchFor(t, cfg, b, func(w *World, db *app.Client) string {
		w.NoErr(scene{w.Context(), w, db}.putBoth(oldValue))
		w.Go("ada", func(ctx context.Context) error {
			for {
				call, cancel := context.WithTimeout(ctx, time.Second)
				err := db.Update(call, func(ctx context.Context, tx *app.Txn) error {
					old, err := tx.Get(ctx, keyX)
					if err != nil {
						return err
					}
					return tx.Put(keyX, append(old, '$'))
				})
				cancel()
				if err == nil || ctx.Err() != nil {
					return err
				}
			}
		})
		w.Wait()
		return shown(db.Get(w.Context(), keyX))
	})
	require.Equal(t, []string{"1$", "1$$"}, got.outcomes)
}

// The reader has its snapshot, and is held before its read until the writer has timed out.
func TestOneLostMessageCanMakeTwoCallsTimeOut(t *testing.T) {
	writer := func(ctx context.Context, w *World, _ *app.Client) string {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return app.OutcomeOf(w.Client("raw").Raw(app.Atomic()).Put(ctx, keyZ, newValue)).String() + "/"
	}
	reader := func(ctx context.Context, _ *World, db *app.Client) (seen string) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { // seen shows how far it gets
			seen = shown(s.Get(ctx, keyX))
			return nil
		})
		return seen
	}
	got := withAndWithoutReduce(t, lostReplies, oneLoss, tasksOf(writer, reader))
	require.Contains(t, got.outcomes, "unknown/unavailable")
}

// Each program leaves a trace in memory inside a call, so kills before and after the call differ.
func TestMergedKillsKeepWhatTheProcessHasSeen(t *testing.T) {
	for name, program := range map[string]func(s scene, seen *string){
		"scan": func(s scene, seen *string) {
			for range s.snapshot().Scan(s, app.Limit(1)) {
				*seen += "o"
			}
		},
		"Update": func(s scene, seen *string) {
			_ = s.db.Update(s, func(context.Context, *app.Txn) error {
				*seen += "o"
				return nil
			})
		},
		"ReportCommit": func(s scene, seen *string) {
			var commit app.Commit
			defer func() { *seen += fmt.Sprint(commit.TS != 0) }()
			s.tryPut(keyY, app.ReportCommit(&commit))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutReduce(t, sim.Config{}, sim.Bounds{Kills: 1}, func(w *World, db *app.Client) (seen string) {
				s := scene{w.Context(), w, db}
				txnData(s)
				restarted := false
				w.Process("p", func(ctx context.Context, db *app.Client) error {
					if restarted { // the decisions after the kill must be tried for each trace
						seen += readX(scene{ctx, w, db}) + fmt.Sprint(w.Choose(3))
						return nil
					}
					restarted = true
					program(scene{ctx, w, db}, &seen)
					return nil
				})
				w.Wait()
				return seen
			})
		})
	}
}
