package app

import (
	"context"
	"io"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// eventLog is a hook that records the events that it receives.
type eventLog struct {
	mu       sync.Mutex
	calls    map[string]CallEnd // the last call for each Op
	commits  []CommitEnd
	requests []ports.RequestEnd
	pauses   []ports.Pause
}

func (e *eventLog) withLock(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *eventLog) OnCallStart(context.Context, CallStart) context.Context { return nil }

func (e *eventLog) OnCallEnd(_ context.Context, c CallEnd) {
	e.withLock(func() {
		if e.calls == nil {
			e.calls = map[string]CallEnd{}
		}
		e.calls[c.Op] = c
	})
}

func (e *eventLog) OnCommitEnd(_ context.Context, c CommitEnd) {
	e.withLock(func() { e.commits = append(e.commits, c) })
}

func (e *eventLog) OnRequestStart(context.Context, ports.RequestStart) context.Context { return nil }

func (e *eventLog) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	e.withLock(func() { e.requests = append(e.requests, r) })
}

func (e *eventLog) OnPause(_ context.Context, p ports.Pause) {
	e.withLock(func() { e.pauses = append(e.pauses, p) })
}

// The store hangs on the Commit request. The flight recorder's dump must name that request.
func TestRecorderNamesUnansweredRequest(t *testing.T) {
	dump := ""
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbCommit, hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := db.Update(ctx, func(_ context.Context, tx *Txn) error { return tx.Put(b("k"), b("v")) })
		require.Equal(t, Unknown, OutcomeOf(err))
		c.onAll(served)
		require.Contains(t, dump, "request Commit")
	}, WithFlightRecorder(100, func(r io.Reader) {
		text, _ := io.ReadAll(r)
		dump += string(text)
	}))
}

// A prewrite or lock request that hangs counts in Requests, and its duration counts in Network.
func TestCostCountsUnansweredRequests(t *testing.T) {
	for _, verb := range []ports.Verb{ports.VerbPrewrite, ports.VerbPessimisticLock} {
		var cost Cost
		withCluster(t, func(t *testing.T, c *cluster, db *Client) {
			c.on(verb, hung)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			opts := []TxnOption{ReportCost(&cost)}
			if verb == ports.VerbPessimisticLock {
				opts = append(opts, Pessimistic())
			}
			require.ErrorIs(t, db.Update(ctx, func(ctx context.Context, tx *Txn) error {
				if _, err := tx.Lock(ctx, [][]byte{b("k")}); err != nil {
					return err
				}
				return tx.Put(b("k"), b("v"))
			}, opts...), ErrUnavailable)
			c.onAll(served)
		})
		if cost.Requests == 0 || cost.Network < 900*time.Millisecond {
			t.Errorf("%s: %+v", verb.Command().Name, cost)
		}
	}
}

// A request that is abandoned by a cancelled call is not reported as a timeout or a retry.
func TestCancelledIsNoTimeout(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v") // fills the region cache
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		seen.requests = nil
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(latency/2, cancel) // before the store's response
		_, err = s.Get(ctx, b("k"))
		require.ErrorIs(t, err, context.Canceled)
		require.Len(t, seen.requests, 1)
		require.NotEqual(t, "timeout", seen.requests[0].Attempt.Failure())
		require.Zero(t, seen.calls["get"].Cost.Retries)
	}, WithHooks(seen))
}

// Close interrupts a lock request that hangs. Hooks must not see that request as served.
func TestRequestEndedByCloseIsNotServed(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v")
		c.on(ports.VerbPessimisticLock, hung)
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		failed := make(chan error)
		go func() {
			_, err := tx.Lock(context.Background(), [][]byte{b("k")})
			failed <- err
		}()
		time.Sleep(100 * time.Millisecond)
		closed := make(chan error)
		go func() { closed <- db.Close(context.Background()) }()
		require.ErrorIs(t, <-failed, ErrClosed)
		require.NoError(t, <-closed)
		for _, r := range seen.requests {
			if r.Attempt.Verb == ports.VerbPessimisticLock {
				require.NotEmpty(t, r.Attempt.Failure(), "the store has never answered")
			}
		}
	}, WithHooks(seen))
}

// If the function of Update panics, OnCallEnd receives an error.
func TestHooksSeePanicAsError(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		require.Panics(t, func() {
			_ = db.Update(t.Context(), func(context.Context, *Txn) error { panic("broken") })
		})
		require.Error(t, seen.calls["update"].Err)
	}, WithHooks(seen))
}

// The backoffs between the runs of Update are reported to hooks and count in Cost.
func TestUpdateReportsItsBackoffs(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		var cost Cost
		runs := 0
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			if runs++; runs < 6 {
				put(t, db, "k=other")
			}
			return tx.Put(b("k"), b("v"))
		}, ReportCost(&cost)))
		require.NotEmpty(t, seen.pauses)
		require.NotZero(t, cost.Paused, "%+v", cost)
	}, WithHooks(seen))
}

func TestCostDoesNotDependOnHooks(t *testing.T) {
	var costs [2]Cost
	for i, opts := range [][]ClientOption{nil, {WithHooks(&eventLog{})}} {
		withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
			put(t, db, "k=v")
			require.NoError(t, db.Update(t.Context(), func(ctx context.Context, _ *Txn) error {
				return db.View(ctx, func(ctx context.Context, s *Snapshot) error {
					_, err := s.Get(ctx, b("k"))
					return err
				})
			}, ReportCost(&costs[i])))
		}, opts...)
	}
	require.Equal(t, costs[0].Requests, costs[1].Requests)
}

// ReportCost works as a transaction default, when it is given twice, and for iterators.
func TestEveryCostTargetIsFilled(t *testing.T) {
	var defaults Cost
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v")
		if defaults.Requests == 0 {
			t.Error("WithTxnDefaults(ReportCost(…)) has no cost of Update")
		}
		var first, second Cost
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			return tx.Put(b("k"), b("v"))
		}, ReportCost(&first), ReportCost(&second)))
		if first != second {
			t.Error("two ReportCost options got different costs")
		}
		var walked Cost
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		before := c.count()
		it := s.With(ReportCost(&walked)).Iterator(t.Context())
		require.True(t, it.Next())
		if sent := c.count() - before; walked.Requests != sent {
			t.Errorf("an iterator has sent %d requests, and reports %d", sent, walked.Requests)
		}
	}, WithTxnDefaults(ReportCost(&defaults)))
}

// The commit hook is also called if a pessimistic commit fails to lock its written keys.
func TestCommitHookSeesFailedLocking(t *testing.T) {
	seen := &eventLog{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		put(t, db, "a=other")
		_, err = tx.Lock(t.Context(), [][]byte{b("a")}) // advances the read timestamp
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("z"), b("v")))
		c.on(ports.VerbPessimisticLock, busy)
		seen.commits = nil
		_, err = tx.Commit(t.Context())
		require.Error(t, err)
		c.onAll(served)
		require.Len(t, seen.commits, 1)
	}, WithHooks(seen), WithDefaultTimeout(time.Second))
}

func TestHugeFlightRecorderIsRejected(t *testing.T) {
	require.NotPanics(t, func() {
		_, err := New(newCluster().ports(), WithFlightRecorder(math.MaxInt, nil))
		require.ErrorIs(t, err, ErrMisuse)
	})
}

func TestHealthHasNewestTimestamp(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		_, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		ts, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		require.Equal(t, ts, db.Health().Timestamp)
	})
}
