package scenarios_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

func TestOverloadIsNotAssumedForOtherTrouble(t *testing.T) {
	busy := func(text string) func(*sim.Exchange) {
		return func(x *sim.Exchange) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: text})
		}
	}
	delay := func(d time.Duration) func(*sim.Exchange) { return func(x *sim.Exchange) { x.Delay(d) } }
	for name, c := range map[string]struct {
		regions string
		timeout time.Duration
		trouble func(*sim.Exchange)
	}{
		"distant store":      {"0123456789", time.Second, delay(400 * time.Millisecond)},
		"absurd deadline":    {"0123456789", 15 * time.Millisecond, delay(40 * time.Millisecond)},
		"one region rejects": {"3", time.Second, busy("scheduler is busy")},
		"full mailboxes":     {"345", time.Second, busy("raftstore is busy")},
		"stuck regions":      {"345", time.Second, delay(time.Minute)},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			s := newLoadedStore(t, sim.Config{})
			intercept(s.w, "c0", ports.VerbGet, func(x *sim.Exchange) {
				if s.w.Now() > atSecond(0.5) && strings.IndexByte(c.regions, x.Request.(*ports.GetRequest).Key[0]) >= 0 {
					c.trouble(x)
				} else {
					x.Delay(10 * time.Millisecond)
				}
			})
			l := s.load(s.clients("c", 1, app.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))), loadGet)
			var logged string
			s.w.After(atSecond(5), func() { logged = log.String() })
			l.offer(500, 0, 5).timeout = c.timeout
			s.finish()
			require.NotContains(t, logged, "overloaded")
		})
	}
}

// finishWithWindow runs the load, and reports whether the client has had a window in the first five seconds.
func (s *loadedStore) finishWithWindow(db *app.Client) (seen bool) {
	for at := 0.5; at < 5; at += 0.25 {
		s.w.After(atSecond(at), func() {
			for _, h := range db.Health().Stores {
				seen = seen || h.Reads.Window+h.Writes.Window > 0
			}
		})
	}
	s.finish()
	return seen
}

func loadGetWith(opts ...app.SnapshotOption) loadCall {
	return func(ctx context.Context, db *app.Client, n int) error {
		snap, err := db.Snapshot(ctx, opts...)
		if err != nil {
			return err
		}
		return absentIsFine(snap.Get(ctx, loadKey(n, 0)))
	}
}

func loadLock(ctx context.Context, db *app.Client, n int) error {
	return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		return absentIsFine(tx.GetForUpdate(ctx, loadKey(n, 0)))
	}, app.Pessimistic())
}

func loadScan(ctx context.Context, db *app.Client, n int) error {
	snap, err := db.Snapshot(ctx)
	if err == nil {
		_, err = collect(snap.Scan(ctx, app.Prefix(loadKey(n, 0))))
	}
	return err
}

func loadPlan(ctx context.Context, db *app.Client, n int) error {
	snap, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	plan := query.Plan{Kind: query.PlanDAG, Data: b(sim.PlanAscending)}
	return loopError(query.Coprocess(ctx, snap, plan, []ports.KeyRange{app.PrefixRange(loadKey(n, 0))}))
}

// The same growing delay is a signal for gets, but not for requests that may take any time.
func TestOverloadIsAssumedOnlyForBriefRequests(t *testing.T) {
	for verb, call := range map[ports.Verb]loadCall{
		ports.VerbGet: loadGet, ports.VerbPessimisticLock: loadLock, ports.VerbScan: loadScan,
		ports.VerbCoprocessor: loadPlan,
	} {
		s := newLoadedStore(t, sim.Config{})
		intercept(s.w, "c0", verb, func(x *sim.Exchange) { x.Delay(s.w.Now().Sub(atSecond(0)) / 2) })
		l := s.load(s.clients("c", 1), call).offer(100, 0, 4)
		l.timeout = 500 * time.Millisecond
		require.Equal(t, verb == ports.VerbGet, s.finishWithWindow(l.clients[0]), verb)
		require.Positive(t, l.goodput(0, 3), verb)
	}
}

func TestOverloadIsNotAssumedForALimitOfTheCaller(t *testing.T) {
	slow := func(x *sim.Exchange) { x.Delay(60 * time.Millisecond) }
	busy := func(x *sim.Exchange) {
		if x.Header.BusyThreshold > 0 {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Wait: time.Second})
		}
	}
	for name, c := range map[string]struct {
		call    loadCall
		timeout time.Duration
		trouble func(*sim.Exchange)
	}{
		"deadline":       {loadGet, 25 * time.Millisecond, slow},
		"AttemptTimeout": {loadGetWith(app.AttemptTimeout(25 * time.Millisecond)), time.Second, slow},
		"BusyThreshold":  {loadGetWith(app.BusyThreshold(time.Millisecond)), time.Second, busy},
	} {
		s := newLoadedStore(t, sim.Config{})
		intercept(s.w, "c0", ports.VerbGet, func(x *sim.Exchange) {
			if s.w.Now() > atSecond(0.5) {
				c.trouble(x)
			}
		})
		clients := s.clients("c", 1)
		s.load(clients, c.call).offer(500, 0, 3.5).timeout = c.timeout
		others := s.load(clients, loadGet).offer(100, 0, 3.5)
		require.False(t, s.finishWithWindow(clients[0]), name)
		require.Zero(t, others.failures(0), name)
	}
}
