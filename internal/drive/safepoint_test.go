package drive

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/read"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// fakeSafePoints is a fake PD that responds to each safe point query after one second.
type fakeSafePoints struct {
	*fakePorts
	response ports.Event
	calls    int
}

func (s *fakeSafePoints) SafePoint(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	s.fakePorts.count(&s.calls)
	ev := s.response
	ev.Tok = tok
	time.AfterFunc(time.Second, func() { sink.Post(ev) })
}

// AdministerServiceGC responds like a PD whose etcd is not accessible.
func (s *fakeSafePoints) AdministerServiceGC(_ *ports.AdminRequest, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseUnimplemented}})
}

// readAll runs n concurrent reads at timestamp 5, and counts their failure codes.
func readAll(t *testing.T, d *Driver, n int) map[sm.FailureCode]int {
	pool := NewPool[read.Get](d, key.Codec{Mode: key.Txn})
	results := make(chan sm.FailureCode, n)
	for range n {
		go func() {
			op := pool.Op()
			defer op.Release()
			op.Machine.Init([]byte("k"), 5, read.Options{}, d.Deadline(context.Background(), time.Minute))
			if err := op.Run(context.Background()); err != nil {
				t.Error(err)
			}
			results <- op.Machine.Failure().Code
		}()
	}
	codes := map[sm.FailureCode]int{}
	for range n {
		codes[<-results]++
	}
	return codes
}

// If every read needs a fresh GC safe point, concurrent reads share one query.
func TestSafePointQueriesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakePorts{Timers: &clock{time.Now()}}
		s := &fakeSafePoints{fakePorts: f, response: ports.Event{Kind: ports.EventPlaced, TS: 5, Collected: true}}
		f.submit = func(r request) {
			r.sink.Post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Reply: &ports.GetReply{}})
		}
		d := New(Config{Network: f, Oracle: f, Placement: s, Timers: f, Knobs: sm.DefaultKnobs(), LetPanic: true})
		time.Sleep(2 * time.Second)
		require.Equal(t, map[sm.FailureCode]int{sm.FailNone: 50}, readAll(t, d, 50))
		require.LessOrEqual(t, f.get(&s.calls), 3)
		s.response.TS = 6
		require.Equal(t, map[sm.FailureCode]int{sm.FailTooOld: 50}, readAll(t, d, 50))
		require.LessOrEqual(t, f.get(&s.calls), 5)
		closeDriver(t, d)
	})
}

// If PD provides no GC safe point, all reads succeed and one warning is logged.
func TestMissingSafePointIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakePorts{Timers: &clock{time.Now()}}
		f.submit = func(r request) {
			r.sink.Post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Reply: &ports.GetReply{}})
		}
		s := &fakeSafePoints{fakePorts: f, response: ports.Event{
			Kind: ports.EventRefused, Cause: ports.Cause{Kind: ports.CauseUnimplemented},
		}}
		var text sharedLog
		d := New(Config{
			Network: f, Oracle: f, Placement: s, Timers: f, Knobs: sm.DefaultKnobs(), LetPanic: true,
			Logger: slog.New(slog.NewTextHandler(&text, nil)),
		})
		for range 3 {
			require.Equal(t, map[sm.FailureCode]int{sm.FailNone: 4}, readAll(t, d, 4))
		}
		closeDriver(t, d)
		require.Equal(t, 1, strings.Count(text.String(), "safe point"), text.String())
	})
}
