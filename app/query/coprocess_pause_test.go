package query_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// The first region is late, and the loop is slow. The stores must not get further ahead than the memory limit and one
// response for each task.
func TestReceivedBytesStayWithinUnreadInEveryMode(t *testing.T) {
	t.Parallel()
	const tasks, unread, row = 4, 8 << 10, 1 << 10
	for name, mode := range map[string]struct {
		opts []query.PlanOption
		// regions divide the 200 rows, and response is the size of a full response.
		regions, response int
	}{
		"ordered pages":   {[]query.PlanOption{query.InOrder(), query.Pages(1, 1)}, 5, row},
		"ordered streams": {[]query.PlanOption{query.InOrder(), query.Streamed()}, 5, 2 * row},
		"streams":         {[]query.PlanOption{query.Streamed()}, 5, 2 * row},
		"batches":         {[]query.PlanOption{query.ByStore(2)}, 100, 4 * row},
	} {
		withTable(t, regionsOf(mode.regions, 200/mode.regions), 0, func(w *planWorld) {
			for i := range 200 {
				w.rows = append(w.rows, string(rowKey(i)))
			}
			w.put(string(make([]byte, row)), w.rows...)
			w.QueueReads(w.leaderStore(), time.Second)
			var cost app.Cost
			s, read := w.snapshot().With(app.ReportCost(&cost)), 0
			opts := append(mode.opts, query.Tasks(tasks), query.Unread(unread))
			for p, err := range query.Coprocess(w.ctx, s, ascending, everything, opts...) {
				require.NoError(t, err)
				w.sleep(time.Minute)
				if read += len(p.Data); read > 30*row {
					break
				}
			}
			ahead := cost.Requests*mode.response - read
			require.Positive(t, ahead, name)
			require.LessOrEqual(t, ahead, unread+tasks*mode.response, name)
		})
	}
}

// pauseAfterFirst reads a whole query, and calls pause in the body of the loop for the first part.
func (w *planWorld) pauseAfterFirst(s *app.Snapshot, pause func(), opts ...query.PlanOption) {
	var parts []query.Part
	for p, err := range query.Coprocess(w.ctx, s, ascending, everything, opts...) {
		require.NoError(w.t, err)
		if parts = append(parts, p); len(parts) == 1 {
			pause()
		}
	}
	w.requireTable(parts)
}

func TestResolutionOfALockGetsANewTimeoutAfterALongPause(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 1), 2, func(w *planWorld) {
		w.abandonWrite(false, 1)
		w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
			if x.Header.Region.ID == w.region(0).ID {
				x.Delay(100 * time.Millisecond)
			}
		})
		restore := w.Intercept(ports.VerbCheckTxnStatus, func(x *sim.Exchange) { x.Drop() })
		w.pauseAfterFirst(w.snapshot(), func() {
			w.sleep(time.Hour)
			restore()
		})
	})
}

// The second region is located during the pause. Its call then needs tokens, which another call has used up.
func TestWaitForTokensGetsANewTimeoutAfterALongPause(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 1), 2, func(w *planWorld) {
		w.SetResourceGroup(ports.ResourceGroup{Name: "reports", FillRate: 1, BurstLimit: 1})
		w.put(string(make([]byte, 1<<20)), "large")
		s := w.snapshot(app.ResourceGroup("reports"))
		w.rows = append([]string{"large"}, w.rows...)
		second := app.Region{RegionVersion: w.region(1).RegionVersion, Range: app.KeyRange{Start: rowKey(1)}}
		require.NoError(t, query.NewDirect(w.db).Forget(w.ctx, second))
		w.InterceptPD(func(x *sim.PDExchange) {
			if x.Query != nil {
				x.Delay(time.Second)
			}
		})
		w.pauseAfterFirst(s, func() {
			w.sleep(time.Minute)
			for began := w.Now(); w.Now().Sub(began) < time.Second; {
				require.NoError(t, errorOf(s.Get(w.ctx, []byte("large"))))
			}
		})
	})
}

// PD stays silent until the cached safe point has expired, and for longer than the timeout of its check.
func TestCheckOfTheSafePointGetsANewTimeoutAfterALongPause(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(2, 1), 2, func(w *planWorld) {
		s := w.snapshot()
		w.parts(query.Coprocess(w.ctx, s, ascending, everything))
		w.watch(func(x *sim.Exchange, _ *ports.CoprocessorRequest) {
			if len(w.sent) == 2 {
				x.Delay(time.Second)
			}
		})
		w.pauseAfterFirst(s, func() {
			w.SilencePD(3 * time.Minute)
			w.sleep(3*time.Minute - time.Second)
		})

		w.SilencePD(time.Hour)
		w.sleep(3 * time.Minute)
		e := w.failure(query.Coprocess(w.ctx, s, ascending, everything))
		require.ErrorIs(t, e, app.ErrUnavailable)
		require.ErrorContains(t, e, "safe point")
	})
}
