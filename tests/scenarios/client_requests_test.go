package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// requestLog provides a client's ports, and lists its requests to the stores and to PD.
type requestLog struct {
	*sim.WallClient
	mu   sync.Mutex
	sent []string
}

func (l *requestLog) add(request string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent = append(l.sent, request)
}

// take waits for the client's background work, and returns the requests since the last call.
func (l *requestLog) take() string {
	time.Sleep(100 * time.Millisecond)
	l.mu.Lock()
	defer l.mu.Unlock()
	text := strings.Join(l.sent, ", ")
	l.sent = nil
	return text
}

func (l *requestLog) Submit(
	e ports.Endpoint, h *ports.Header, r ports.Request, at ports.Instant, tok ports.Tok, to ports.Sink,
) {
	name := r.Verb().String()
	if p, ok := r.(*ports.PrewriteRequest); ok && p.TryOnePC {
		name += " (one-phase)"
	} else if ok && p.UseAsyncCommit {
		name += " (async)"
	}
	l.add(name)
	l.WallClient.Submit(e, h, r, at, tok, to)
}

func (l *requestLog) Timestamp(at ports.Instant, tok ports.Tok, to ports.Sink) {
	l.add("timestamp")
	l.WallClient.Timestamp(at, tok, to)
}

func (l *requestLog) SafePoint(at ports.Instant, tok ports.Tok, to ports.Sink) {
	l.add("safe point")
	l.WallClient.SafePoint(at, tok, to)
}

func (l *requestLog) Ask(q *ports.Query, at ports.Instant, tok ports.Tok, to ports.Sink) {
	l.add("lookup")
	l.WallClient.Ask(q, at, tok, to)
}

func (l *requestLog) AdministerServiceGC(q *ports.AdminRequest, at ports.Instant, tok ports.Tok, to ports.Sink) {
	l.add("etcd")
	l.WallClient.AdministerServiceGC(q, at, tok, to)
}

// The common calls of a client with the options of tikvx.Open send these requests and no others, whether or not GC has
// run.
func TestRequestsOfGetViewAndUpdate(t *testing.T) {
	t.Parallel()
	for _, noGCStates := range []bool{false, true} {
		for _, collected := range []bool{false, true} {
			t.Run(fmt.Sprint("PD 8.5 ", noGCStates, ", GC ", collected), func(t *testing.T) {
				cfg := sim.Config{NoGCStates: noGCStates, Splits: keyList("m"), Chooser: sim.Boring{}}
				runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, other *app.Client) {
					if collected {
						time.Sleep(10 * time.Minute)
						require.NoError(t, errorOf(other.Admin().GC(t.Context(), 10*time.Minute)))
					}
					requireCommonRequests(t, &requestLog{WallClient: wall.Client("logged")})
				})
			})
		}
	}
}

func requireCommonRequests(t *testing.T, l *requestLog) {
	ctx := t.Context()
	db, err := app.New(app.Ports{Network: l, Oracle: l, Placement: l, Timers: l, Close: l.Close}, app.FastCommits())
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(ctx)) }()
	require.NoError(t, put(ctx, db, "a", "1", "z", "1"))
	l.take()

	require.NoError(t, errorOf(db.Get(ctx, b("a"))))
	require.Equal(t, "Get", l.take())

	require.NoError(t, db.View(ctx, func(ctx context.Context, s *app.Snapshot) error {
		return errorOf(s.Get(ctx, b("a")))
	}))
	require.Equal(t, "timestamp, Get", l.take())

	require.NoError(t, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
		require.NoError(t, errorOf(tx.Get(ctx, b("a"))))
		return tx.Put(b("a"), b("2"))
	}))
	require.Equal(t, "timestamp, Get, timestamp, Prewrite (one-phase)", l.take())

	require.NoError(t, put(ctx, db, "a", "3", "z", "3"))
	require.Equal(t, "timestamp, timestamp, Prewrite (async), Prewrite (async), Commit, Commit", l.take())
}
