package feed_test

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/feedmodel"
)

// The tests share their feed with the model.
var (
	orders, orderKey = feedmodel.Orders, feedmodel.OrderKey
	feedKey, runFor  = feedmodel.FeedKey, feedmodel.RunFor
	number           = feedmodel.Number

	countKey  = []byte("count")
	errBroken = errors.New("broken")
)

func add(ctx context.Context, tx *app.Txn, key []byte, delta int) error {
	n, err := number(ctx, tx, key)
	if err != nil {
		return err
	}
	return tx.Put(key, []byte(strconv.Itoa(n+delta)))
}

// service is a feed that counts the changes of the orders.
type service struct {
	*simtest.World
	db   *app.Client
	opts feed.Options
	// before, if not nil, runs first in each step.
	before func([]app.Change) error

	mu  sync.Mutex
	log strings.Builder
}

// simulate runs a test once, without random faults.
func simulate(t *testing.T, cfg sim.Config, test func(*service), opts ...app.ClientOption) {
	t.Helper()
	result := simtest.Try(t, cfg, 1, func(w *simtest.World, _ *app.Client) {
		s := &service{World: w}
		s.db = w.Client("service", append(opts, app.WithLogger(slog.New(slog.NewTextHandler(s, nil))))...)
		test(s)
	})
	for _, f := range result.Failures {
		t.Fatalf("%s\n%s", f, f.Trace)
	}
}

// Write collects the log.
func (s *service) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *service) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func (s *service) apply(ctx context.Context, tx *app.Txn, changes []app.Change) error {
	if s.before != nil {
		if err := s.before(changes); err != nil {
			return err
		}
	}
	return add(ctx, tx, countKey, len(changes))
}

func (s *service) runFor(d time.Duration) error { return runFor(s.Context(), s.db, s.apply, s.opts, d) }

// create runs the feed just long enough to store its record.
func (s *service) create() { s.NoErr(s.runFor(time.Second)) }

func (s *service) snapshot() *app.Snapshot {
	snapshot, err := s.db.Snapshot(s.Context())
	s.NoErr(err)
	return snapshot
}

func (s *service) applied() int {
	n, err := number(s.Context(), s.snapshot(), countKey)
	s.NoErr(err)
	return n
}

func (s *service) requireApplies(want int, within time.Duration) {
	s.NoErr(s.runFor(within))
	require.Equal(s, want, s.applied())
}

func (s *service) put(key, value []byte) {
	s.NoErr(s.db.Update(s.Context(), func(_ context.Context, tx *app.Txn) error { return tx.Put(key, value) }))
}

// write commits the orders from one number up to another in one transaction.
func (s *service) write(from, to int) {
	s.NoErr(s.db.Update(s.Context(), func(_ context.Context, tx *app.Txn) (err error) {
		for i := from; i < to; i++ {
			err = errors.Join(err, tx.Put(orderKey(i), []byte("x")))
		}
		return err
	}))
}

func (s *service) writeEach(n int) {
	for i := range n {
		s.write(i, i+1)
	}
}

// slowDown makes each change take d.
func (s *service) slowDown(d time.Duration) {
	s.before = func(changes []app.Change) error {
		time.Sleep(d * time.Duration(len(changes)))
		return nil
	}
}

func (s *service) position() ports.Timestamp {
	position, err := feed.Position(s.Context(), s.snapshot(), feedKey)
	s.NoErr(err)
	return position
}

func (s *service) barriers() []app.Barrier {
	state, err := s.db.Admin().GCState(s.Context())
	s.NoErr(err)
	return state.Barriers
}

// collect runs a round of GC with a life time of ten minutes.
func (s *service) collect() {
	_, err := s.db.Admin().GC(s.Context(), 10*time.Minute)
	s.NoErr(err)
}
