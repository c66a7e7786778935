package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/lease"
)

// Two workers lead in turn, and each writes its report within a short deadline.
func TestWriteReportStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		var tokens [2]tikvx.Timestamp
		names, outcomes := []string{"", "\xff"}, []tikvx.Outcome{tikvx.Aborted, tikvx.Aborted}
		for i, name := range names {
			w.Go(fmt.Sprint("worker-", i), func(ctx context.Context) error {
				l, err := lease.Acquire(ctx, db, []byte(leaderKey), lease.TTL(ttl))
				if err != nil {
					return nil // the worker writes nothing
				}
				call, cancel := context.WithTimeout(ctx, time.Duration(1+w.Choose(2000))*time.Millisecond)
				defer cancel()
				tokens[i], outcomes[i] = l.Token(), tikvx.OutcomeOf(writeReport(call, l, name))
				_ = l.Release(ctx) // after a failure the lease expires
				return nil
			})
		}
		w.Wait()
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		report, err := s.Get(w.Context(), []byte(reportKey))
		if !errors.Is(err, tikvx.ErrNotFound) {
			w.NoErr(err)
		}
		for i, name := range names {
			overwritten := tokens[1-i] > tokens[i] && string(report) == "written by "+names[1-i]
			if outcomes[i] != tikvx.Unknown && !overwritten {
				require.Equal(w, outcomes[i] == tikvx.Committed, string(report) == "written by "+name)
			}
		}
	})
}

func TestWriteReportRemembersAnUnknownAttempt(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, _ *tikvx.Client) {
		db := w.Client("ada", tikvx.WithDefaultTimeout(time.Second))
		l, err := lease.Acquire(w.Context(), db, []byte(leaderKey))
		w.NoErr(err)
		w.Script("lose-reply verb=Commit times=1000")
		time.AfterFunc(500*time.Millisecond, func() { w.Script("lose-request verb=Prewrite times=1000") })
		ctx, cancel := context.WithCancel(w.Context())
		time.AfterFunc(1500*time.Millisecond, cancel)
		require.Equal(w, tikvx.Unknown, tikvx.OutcomeOf(writeReport(ctx, l, "ada")))
		w.Do(func(world *sim.World) { world.Heal() })
		report, err := db.Get(w.Context(), []byte(reportKey))
		w.NoErr(err)
		require.Equal(w, "written by ada", string(report))
		w.NoErr(l.Release(w.Context()))
	})
	require.False(t, result.Failed(), "%v", result.Failures)
}
