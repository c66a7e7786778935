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

// events keeps what a client reports.
type events struct {
	mu       sync.Mutex
	calls    map[string]CallEnd // the last of each name
	commits  []CommitEnd
	requests []ports.RequestEnd
	pauses   []ports.Pause
}

func (e *events) note(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
}

func (e *events) OnCallStart(context.Context, CallStart) context.Context { return nil }

func (e *events) OnCallEnd(_ context.Context, c CallEnd) {
	e.note(func() {
		if e.calls == nil {
			e.calls = map[string]CallEnd{}
		}
		e.calls[c.Op] = c
	})
}

func (e *events) OnCommitEnd(_ context.Context, c CommitEnd) {
	e.note(func() { e.commits = append(e.commits, c) })
}

func (e *events) OnRequestStart(context.Context, ports.RequestStart) context.Context { return nil }

func (e *events) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	e.note(func() { e.requests = append(e.requests, r) })
}

func (e *events) OnPause(_ context.Context, p ports.Pause) {
	e.note(func() { e.pauses = append(e.pauses, p) })
}

// The store hangs while it commits. The events name the request that was not answered.
func TestRecorderNamesUnansweredRequest(t *testing.T) {
	dump := ""
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbCommit, hung)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := db.Update(ctx, func(_ context.Context, tx *Txn) error { return tx.Put(b("k"), b("v")) })
		require.Equal(t, Unknown, OutcomeOf(err))
		c.all(served)
		require.Contains(t, dump, "request Commit")
	}, WithFlightRecorder(100, func(r io.Reader) {
		text, _ := io.ReadAll(r)
		dump += string(text)
	}))
}

// A commit and a lock that wait for a store that hangs have cost a request, and the time for it.
func TestCostOfUnansweredRequests(t *testing.T) {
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
			c.all(served)
		})
		if cost.Requests == 0 || cost.Network < 900*time.Millisecond {
			t.Errorf("%s: %+v", verb.Command().Name, cost)
		}
	}
}

// A cancelled call does not blame the store.
func TestCancelledIsNoTimeout(t *testing.T) {
	seen := &events{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		put(t, db, "k=v") // the region is known from then on
		s, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		seen.requests = nil
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(latency/2, cancel) // the store would answer in time
		_, err = s.Get(ctx, b("k"))
		require.ErrorIs(t, err, context.Canceled)
		require.Len(t, seen.requests, 1)
		require.NotEqual(t, "timeout", seen.requests[0].Attempt.Failure())
		require.Zero(t, seen.calls["get"].Cost.Retries)
	}, WithHooks(seen))
}

// Close ends a call that waits for a store. That has not served the request.
func TestClosedIsNotServed(t *testing.T) {
	seen := &events{}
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

// A function that panics has not succeeded.
func TestHooksSeeWhatPanics(t *testing.T) {
	seen := &events{}
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		require.Panics(t, func() {
			_ = db.Update(t.Context(), func(context.Context, *Txn) error { panic("broken") })
		})
		require.Error(t, seen.calls["update"].Err)
	}, WithHooks(seen))
}

// Update pauses before it runs a transaction again.
func TestPausesOfReruns(t *testing.T) {
	seen := &events{}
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

// What a transaction has cost does not depend on who else watches.
func TestCostWithAndWithoutHooks(t *testing.T) {
	var costs [2]Cost
	for i, opts := range [][]ClientOption{nil, {WithHooks(&events{})}} {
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

// Each way to read and write has a cost.
func TestCostsThatAreMissing(t *testing.T) {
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
			t.Error("of two reports the first one stays empty; ReportCommit serves both")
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

// A pessimistic commit that fails to lock what it has written is a commit.
func TestCommitHookOfPessimistic(t *testing.T) {
	seen := &events{}
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		tx, err := db.Begin(t.Context(), Pessimistic())
		require.NoError(t, err)
		put(t, db, "a=other")
		_, err = tx.Lock(t.Context(), [][]byte{b("a")}) // moves the reads on
		require.NoError(t, err)
		require.NoError(t, tx.Put(b("z"), b("v")))
		c.on(ports.VerbPessimisticLock, busy)
		seen.commits = nil
		_, err = tx.Commit(t.Context())
		require.Error(t, err)
		c.all(served)
		require.Len(t, seen.commits, 1)
	}, WithHooks(seen), WithDefaultTimeout(time.Second))
}

// A size that no memory has is refused.
func TestRecorderOfAnySize(t *testing.T) {
	require.NotPanics(t, func() {
		_, err := New(newCluster().ports(), WithFlightRecorder(math.MaxInt, nil))
		require.ErrorIs(t, err, ErrMisuse)
	})
}

// The newest timestamp that PD has given to the client.
func TestHealthHasNewestTimestamp(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		_, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		ts, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		require.Equal(t, ts, db.Health().Timestamp)
	})
}
